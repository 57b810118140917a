"""Scripts and the rollout lock, with an `ssh` and a `sudo` that run their command locally."""

import os
from pathlib import Path

import pytest
from external_tools import require_tool

from petcd.tools import ToolError
from petcd.tools.apply import ssh
from petcd.tools.apply.ssh import Login, LoginDenied, SudoDenied, Unreachable

PROGRAMS = {
    "ssh": """while [ "$1" != -- ]; do shift; done
[ "$2" != down ] || { echo "ssh: No route to host" >&2; exit 255; }
printf 'a greeting\\nof the login shell'
exec sh -c "exec $3" """,
    "sudo": 'shift; exec "$@"',
}


@pytest.fixture(autouse=True)
def local_ssh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    require_tool("bash")
    for name, script in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setattr(ssh, "LOCK_PATH", str(tmp_path / "lock"))


def test_large_input_and_output_pass_without_the_login_shell_s_output() -> None:
    assert Login("h").run("cat", b"it's $x\n" * 50_000) == ("it's $x\n" * 50_000).rstrip()


def test_a_failed_command_differs_from_a_failed_connection() -> None:
    with pytest.raises(ToolError, match=r"^h: refused$"):
        Login("h").run("echo 'Error: refused' >&2; false; true", b"unread" * 100_000)
    with pytest.raises(Unreachable, match="cannot reach down: ssh: No route"):
        Login("down").run("true")
    with pytest.raises(LoginDenied):
        Login("h").run("echo 'me@h: Permission denied (publickey).' >&2; exit 255")
    with pytest.raises(SudoDenied):
        Login("h").run("echo 'sudo: a password is required' >&2; false")


def test_the_lock_refuses_a_second_rollout_until_its_connection_ends() -> None:
    require_tool("flock")
    for _ in range(2):
        with Login("h").locked() as is_held:
            with pytest.raises(ToolError, match="another petcd apply"), Login("h").locked():
                pass
            assert is_held()
        assert not is_held()
