"""The settings with which OpenSSH would connect. No test opens a connection."""

from pathlib import Path

import pytest

from petcd.doctor import hosts
from petcd.tools import ToolError
from petcd.tools.apply.ssh import Login, can_prompt
from tests.support.harness.external_tools import require_tool
from tests.support.tools.local_ssh import Programs

CONFIG = """Host h
HostName 127.0.0.1
User ann
Port 2222
ProxyJump jump.invalid
ConnectTimeout 90
ServerAliveInterval 45
ServerAliveCountMax 2
"""


class Ssh:
    """An `ssh` that records its settings, and then fails."""

    def __init__(self, programs: Programs, real: str) -> None:
        self.config = programs.directory / "config"
        self._settings = programs.directory / "settings"
        show = f'{real} -F {self.config} -G "$@"'
        programs.write("ssh", f'[ "$1" != -G ] || exec {show}\n{show} >{self._settings}; exit 255')

    def settings(self) -> set[str]:
        return set(self._settings.read_text().splitlines())

    def of_lock(self, login: Login, config: str) -> set[str]:
        self.config.write_text(config)
        with pytest.raises(ToolError), login.locked():
            pass
        return self.settings()


@pytest.fixture
def ssh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Ssh:
    real = require_tool("ssh")
    return Ssh(Programs(tmp_path, monkeypatch), real)


@pytest.mark.parametrize("may_prompt", [False, True])
def test_the_user_s_configuration_wins(ssh: Ssh, may_prompt: bool) -> None:
    expected = set(CONFIG.lower().splitlines()[1:])
    assert expected <= ssh.of_lock(Login("h", may_prompt=may_prompt), CONFIG)
    assert expected <= ssh.of_lock(Login("other", address="h", may_prompt=may_prompt), CONFIG)


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ("", {"connecttimeout 10", "serveraliveinterval 5", "serveralivecountmax 6"}),
        ("ServerAliveCountMax 20", {"serveraliveinterval 5", "serveralivecountmax 20"}),
        ("ProxyJump jump.invalid", {"connecttimeout 60"}),
        ("Match user bob\nConnectTimeout 3", {"connecttimeout 3"}),
    ],
)
def test_petcd_sets_only_the_timeouts_that_the_user_has_not_set(
    ssh: Ssh, config: str, expected: set[str]
) -> None:
    assert expected <= ssh.of_lock(Login("h", "bob"), config)


def test_the_user_of_an_address_precedes_the_flag_and_the_configuration(ssh: Ssh) -> None:
    assert "user bob" in ssh.of_lock(Login("h", "bob"), CONFIG)
    assert "user eve" in ssh.of_lock(Login("h", "bob", address="eve@h"), CONFIG)


def test_a_terminal_a_command_and_forwarding_are_always_off(ssh: Ssh) -> None:
    config = "RequestTTY force\nRemoteCommand tmux\nForwardAgent yes\nLocalForward 1 127.0.0.1:2"
    settings = ssh.of_lock(Login("h"), config)
    assert {"requesttty false", "forwardagent no", "batchmode yes"} <= settings
    assert not any(line.startswith(("localforward", "remotecommand tmux")) for line in settings)


def test_an_askpass_program_can_prompt_without_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSH_ASKPASS_REQUIRE", "never")
    assert can_prompt(has_terminal=True) and not can_prompt(has_terminal=False)
    monkeypatch.setenv("SSH_ASKPASS_REQUIRE", "force")
    assert can_prompt(has_terminal=False)


def test_doctor_uses_the_configuration_too(ssh: Ssh) -> None:
    ssh.config.write_text(CONFIG + "RemoteCommand tmux\n")
    hosts._run("ann", "h")
    assert set(CONFIG.lower().splitlines()[1:]) <= ssh.settings()
