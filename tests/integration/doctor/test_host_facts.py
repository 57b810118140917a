"""The summary of a unit's state and journal. `faults.incidents` uses a real systemd and SSH."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from petcd.doctor import hosts
from petcd.doctor.hosts import describe_unit, differences, read_script
from testkit.polling import wait_until
from tests.support.tools.local_ssh import Programs

SETUP_SCRIPT = read_script("host_setup.sh")

START = "Starting etcd.service - Etcd Server..."
KILLED = "etcd.service: Main process exited, code=killed, status=9/KILL"


def describe(state: str, *journal: str, restarts: int = 0) -> str:
    properties = f"LoadState=loaded\nActiveState=any\nSubState={state}\nNRestarts={restarts}\n"
    properties += "ExecStart={ path=/bin/etcd ; argv[]=/bin/etcd --initial-root-password=s3cret }\n"
    return describe_unit("\n".join([properties, *journal]))


@pytest.mark.parametrize("start", [START, "Started etcd.service."])
@pytest.mark.parametrize(
    ("state", "restarts", "is_shown"),
    [("dead", 1, False), ("running", 0, False), ("start", 1, True)],
)
def test_an_earlier_exit_is_shown_only_after_an_automatic_restart(start, state, restarts, is_shown):
    assert ("KILL" in describe(state, start, KILLED, start, restarts=restarts)) == is_shown


def test_routine_lines_and_secrets_are_left_out() -> None:
    text = describe(
        "failed",
        START,
        "Invalid environment assignment, ignoring: s3cret",
        "Ignoring invalid environment assignment 'export AWS_SECRET_ACCESS_KEY=s3cret'",
        '{"level": "info", "msg": "routine"}',
        '{"level": "fatal", "msg": "cannot start", "error": "https://ann:s3cret@host"}',
        "[]",
        KILLED,
    )
    assert "s3cret" not in text and "routine" not in text
    assert "Ignoring" in text and "cannot start: https:" in text and "/bin/etcd" in text
    hook = '{"level": "warn", "msg": "the backup hook command failed", "error": "s3cret"}'
    assert "hook command failed; " in describe("running", START, hook)


@pytest.mark.parametrize(
    "style",
    [
        '{"ts": "%s", "level": "warn", "msg": "%s", "error": "s3cret"}',
        '%s\twarn\tbackup/hook.py:1\t%s\t{"error": "s3cret"}',
    ],
)
def test_old_warnings_and_the_status_of_a_healthy_member_are_left_out(style: str) -> None:
    lines = style % ("1970-01-02T08:00:00+0900", "old"), style % ("1970-01-01T20:00:00-0500", "new")
    text = describe("running\nStatusText=serving clients\nSince=86400", START, *lines)
    assert "warned: new;" in text and "serving" not in text
    assert "s3cret" not in describe("failed", START, *lines)


@pytest.mark.parametrize(
    "ssh",
    [
        "echo the cause; exit 142",
        "printf '%s\\n' 'the cause' 'kex_exchange_identification' 'closed' >&2; exit 255",
    ],
)
def test_the_error_of_a_forced_command_or_a_jump_host_is_shown(tmp_path, monkeypatch, ssh) -> None:
    Programs(tmp_path, monkeypatch).write("ssh", ssh)
    assert hosts._run("root", "h").startswith("the cause")


@pytest.mark.parametrize(
    ("user", "sudo", "reader"),
    [(1000, "echo sudo $1", "sudo -n"), (1000, "exit 1", "own"), (0, "echo sudo", "own")],
)
def test_the_journal_is_read_with_sudo_if_possible(tmp_path, monkeypatch, user, sudo, reader):
    programs = Programs(tmp_path, monkeypatch)
    for name, script in ("id", f"echo {user}"), ("sudo", sudo), ("journalctl", "echo own"):
        programs.write(name, script)
    output = subprocess.check_output(["sh", "-c", hosts._PRINT_JOURNAL], text=True)
    assert output == f"\n{reader}\n"


def test_an_unreadable_journal_and_a_masked_unit_are_named() -> None:
    assert "may not read" in describe("failed")
    assert "masked" in describe_unit("LoadState=masked\nActiveState=inactive\n")


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        (["routes: a"] * 2, "routes: b"),
        ([""] * 4, "routes: a, b"),
        (["routes: a\nroutes: b"] * 2, ""),
        (["routes: c", "routes: d"], ""),  # Each host has its own value.
        (["routes: a"], ""),
        (["routes: a\nroutes: b\nLimitNOFILE: 9"] * 2, "only the others have LimitNOFILE: 9"),
    ],
)
def test_a_value_is_shown_only_if_the_other_hosts_agree(others, expected) -> None:
    assert differences("StatusText=a: b\nroutes: a\nroutes: b\n\njournal: line", others) == expected


@pytest.mark.skipif(sys.platform != "linux", reason="the script is for systemd hosts")
def test_the_setup_has_the_limits_of_a_unit_but_no_commands_or_variables() -> None:
    unit = "Environment=A=s3cret \\\nPrivateKey=s3cret\nExecStart=etcd s3cret\nLimitNOFILE=64\n"
    unit = "LimitNOFILE=overridden\n" + unit
    script = f'systemctl() {{ printf %s "$0"; }}\n{SETUP_SCRIPT}'
    output = subprocess.run(["sh", "-c", script, unit], capture_output=True, text=True).stdout
    assert "LimitNOFILE: 64\n" in output and "s3cret" not in output and "\n\n" not in output
    assert "overridden" not in output


@pytest.mark.skipif(not os.path.exists("/proc/self/schedstat"), reason="needs Linux's statistics")
def test_a_starved_or_stopped_process_differs_from_an_idle_one() -> None:
    def state(pid: int) -> str:
        script = f"pid={pid}\n{SETUP_SCRIPT}"
        output = subprocess.run(["sh", "-c", script], capture_output=True, text=True).stdout
        return output.partition("Process=")[2].partition("\n")[0]

    with ExitStack() as stack:

        def spawn(*command: str) -> int:
            process = stack.enter_context(subprocess.Popen(command))
            stack.callback(process.kill)
            os.sched_setaffinity(process.pid, {min(os.sched_getaffinity(0))})
            return process.pid

        idle = spawn("sleep", "600")
        wait_until(lambda: not state(idle))
        os.kill(idle, signal.SIGSTOP)
        wait_until(lambda: state(idle) == "stopped by a signal")
        starved, _ = (spawn("sh", "-c", "while :; do :; done") for _ in range(2))
        os.sched_setscheduler(starved, os.SCHED_IDLE, os.sched_param(0))
        wait_until(lambda: state(starved) == "waiting for CPU time")
