"""Without a chosen user, `petcd apply` tries root after a denial."""

import contextlib
from collections.abc import Callable

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import ssh
from petcd.tools.apply.ssh import CommandDenied, Login, LoginDenied, SudoDenied
from tests.integration.tools.apply.conftest import Hosts


def deny(monkeypatch: pytest.MonkeyPatch, as_root: ToolError | None) -> list[Login]:
    """Make sudo ask for a password, on a terminal. Return the list of attempts."""
    attempts = []

    def locked(login: Login) -> contextlib.nullcontext[Callable[[], bool]]:
        attempts.append(login)
        if login.chosen_user != "root":
            raise SudoDenied("sudo: a password is required")
        if as_root:
            raise as_root
        return contextlib.nullcontext(lambda: True)

    monkeypatch.setattr(Login, "locked", locked)
    monkeypatch.setattr(ssh, "can_prompt", lambda has_terminal: True)
    return attempts


def test_the_attempt_as_root_never_prompts(new: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    attempts = deny(monkeypatch, LoginDenied("root: Permission denied"))
    output = new.run("apply --yes", 1)
    assert "a password is required" in output and "Permission denied" not in output
    assert [(login.user, login.may_prompt) for login in attempts] == [("", True), ("root", False)]


def test_root_s_key_is_enough(new: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    deny(monkeypatch, None)
    new.run("apply --yes")
    assert len(new.voters) == 3


def test_root_s_forced_command_is_shown(new: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    deny(monkeypatch, CommandDenied("Log in as debian"))
    assert "a password is required\nAs root: Log in as debian" in new.run("apply --yes", 1)


def test_a_chosen_user_has_no_fallback(new: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    attempts = deny(monkeypatch, None)
    new.run("apply --yes --ssh ann", 1)
    new.run("init --ssh m1=bob@etcd1")
    new.run("apply --yes", 1)
    assert [login.chosen_user for login in attempts] == ["ann", "bob"]
