"""Scripts, errors and the rollout lock, with an `ssh` and a `sudo` that run locally."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from petcd.tools import ToolError
from petcd.tools.apply import ssh
from petcd.tools.apply.ssh import CommandDenied, Login, LoginDenied, SudoDenied, Unreachable
from testkit.polling import wait_until
from tests.support.harness.external_tools import require_tool
from tests.support.tools.local_ssh import Programs


@pytest.fixture(autouse=True)
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Programs:
    monkeypatch.setattr(ssh, "LOCK_PATH", str(tmp_path / "lock"))
    return Programs(tmp_path, monkeypatch)


def failure(login: Login) -> ToolError:
    with pytest.raises(ToolError) as raised:
        login.run("true")
    return raised.value


def test_large_input_and_output_pass_without_the_login_shell_s_output() -> None:
    assert Login("h").run("cat", b"it's $x\n" * 50_000) == ("it's $x\n" * 50_000).rstrip()


def test_a_second_signal_during_the_cleanup_does_not_delay_the_exit() -> None:
    code = """import sys, threading
from petcd.tools.apply import ssh
def interrupt(self):
    raise KeyboardInterrupt
threading.Timer.cancel = interrupt
try:
    ssh.Login("h").run("true")
except KeyboardInterrupt:
    sys.exit(130)
"""
    assert subprocess.run([sys.executable, "-c", code], timeout=60, check=False).returncode == 130


@pytest.mark.parametrize("shell", ["sh", "bash", "zsh", "fish", "tcsh"])
def test_every_login_shell_passes_the_script_unchanged(
    shell: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LOGIN_SHELL", require_tool(shell))
    monkeypatch.setenv("HOME", str(tmp_path))
    text = "".join(map(chr, range(1, 128))) + "\n\n\\\\ \\' \\c \\0101 !! '1 %s é ✓ \\\n" * 300
    script = f"printf %s {shlex.quote(text)}; cat"
    assert Login("h").run(script, b"input") == text + "input"


def test_root_needs_no_sudo(programs: Programs) -> None:
    login = Login("h")
    login.run("true")
    assert login.as_typed("a && b") == "sudo a && sudo b"
    programs.write("id", "echo 0")
    programs.write("sudo", "exit 1")
    assert login.run("echo ran") == "ran"
    assert login.as_typed("a && b") == "a && b"


def test_a_failed_command_differs_from_a_failed_connection() -> None:
    with pytest.raises(ToolError, match=r"^h: refused$"):
        Login("h").run("echo 'Error: refused' >&2; false; true", b"unread" * 100_000)
    with pytest.raises(Unreachable, match="cannot reach down: ssh: No route"):
        Login("down").run("true")


@pytest.mark.parametrize(
    ("errors", "kind", "advice"),
    [
        ("me@h: Permission denied (publickey)", LoginDenied, "--ssh USER"),
        ("jump: Permission denied (publickey).\nConnection closed by UNKNOWN", Unreachable, ""),
        ("HOST IDENTIFICATION HAS CHANGED!\nHost key verification failed", Unreachable, "`ssh h`"),
    ],
)
def test_an_error_of_ssh_is_shown_in_full(
    programs: Programs, errors: str, kind: type[ToolError], advice: str
) -> None:
    programs.write("ssh", f"echo '{errors}' >&2; exit 255")
    error = failure(Login("h"))
    assert type(error) is kind
    assert errors in str(error) and advice in str(error)


@pytest.mark.parametrize("code", [0, 142])
def test_a_forced_command_fails_with_its_output(programs: Programs, code: int) -> None:
    programs.write("ssh", f"echo 'Log in as debian'; exit {code}")
    with pytest.raises(CommandDenied, match="Log in as debian"):
        Login("h").run("true")
    with pytest.raises(CommandDenied, match="Log in as debian"), Login("h").locked():
        pass


@pytest.mark.parametrize(
    ("message", "advice"),
    [
        ("sudo: a password is required", "may run sudo without a password"),
        ("ann is not allowed to run sudo on h", "may run sudo without a password"),
        ("sudo: sorry, you must have a tty to run sudo", "`Defaults:ann !requiretty`"),
    ],
)
def test_an_error_of_sudo_is_shown_with_the_advice_for_its_cause(
    programs: Programs, message: str, advice: str
) -> None:
    programs.write("sudo", f"echo '{message}' >&2; exit 1")
    error = failure(Login("h", "ann"))
    assert isinstance(error, SudoDenied)
    assert str(error).startswith(f"h: {message}; ") and advice in str(error)


def test_the_lock_refuses_a_second_rollout_until_its_connection_ends() -> None:
    require_tool("flock")
    for _ in range(2):
        with Login("h").locked() as is_held:
            with pytest.raises(ToolError, match="another petcd apply"), Login("h").locked():
                pass
            assert is_held()
        assert not is_held()


def test_the_lock_is_not_trusted_while_the_host_is_silent(
    programs: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    require_tool("flock")
    monkeypatch.setattr(ssh, "_HEARTBEAT_S", 0.02)
    monkeypatch.setattr(ssh, "_LOCK_SILENCE_S_MAX", 0.2)
    resume = programs.directory / "resume"
    stalled = f"until [ -e {resume} ]; do sleep 0.02; done; cat"
    programs.write("sudo", f'shift; ({stalled}) | "$@"')
    with Login("h").locked() as is_held:
        try:
            wait_until(lambda: not is_held())
        finally:
            resume.touch()
        wait_until(is_held)


def test_a_shared_connection_to_a_lost_host_is_given_up(
    programs: Programs, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Like ssh's master process, the background shell keeps all pipes open."""
    resume = programs.directory / "resume"
    programs.write(
        "ssh",
        '[ "$1" != -G ] || { echo controlpath /socket; echo connecttimeout 0; exit; }\n'
        f'exec 3<&0; while [ -e "$0" ] && [ ! -e {resume} ]; do sleep 0.1; done & wait',
    )
    monkeypatch.setattr(ssh, "_LOGIN_S", 0.2)
    try:
        with pytest.raises(ssh.Unreachable, match="no response"):
            Login("h").run("true", bytes(1 << 20))
        with pytest.raises(ssh.Unreachable, match="no response"), Login("h").locked():
            pass
    finally:
        resume.touch()
