"""A member as systemd runs it: settings from the environment file, status through the socket."""

import json
import os
import pty
import shlex
import signal
import socket
import subprocess
import sys
import time
import urllib.request

import pytest

from petcd.tools.cluster_files.addresses import MemberAddress
from petcd.tools.cluster_files.systemd_files import environment_file
from testkit.polling import wait_until
from testkit.ports import free_ports

COMMAND = [sys.executable, "-m", "petcd.cli.etcd"]
WAIT_S = 30.0


class Unit:
    """One process with its environment file, and the socket to which it reports."""

    def __init__(self, tmp_path, text, **more):
        lines = [line for line in text.splitlines() if line and not line.startswith("#")]
        settings = dict("".join(shlex.split(line)).split("=", 1) for line in lines)
        address = str(tmp_path / f"notify-{settings['ETCD_NAME']}")
        self.reports = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.reports.settimeout(WAIT_S)
        self.reports.bind(address)
        environment = {**os.environ, **settings, "NOTIFY_SOCKET": address, **more}
        self.process = subprocess.Popen(COMMAND, env=environment, stderr=subprocess.DEVNULL)

    def report(self):
        """Returns the next notification other than a status."""
        while (text := self.reports.recv(4096).decode()).startswith("STATUS="):
            self.status = text.removeprefix("STATUS=")
        return text

    def end(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(WAIT_S)
        self.reports.close()
        return code


@pytest.fixture
def start(tmp_path):
    units = []

    def start(text, **more):
        units.append(Unit(tmp_path, text, **more))
        return units[-1]

    yield start
    for unit in units:
        unit.end()


def test_a_member_notifies_systemd_of_readiness_and_of_stopping(start, tmp_path):
    client, peer = free_ports(2)
    place = MemberAddress("solo", "127.0.0.1", client, peer)
    unit = start(environment_file(place, [place], str(tmp_path / "data"), "t"))
    assert unit.report() == "READY=1" and unit.status == "serving clients"
    with urllib.request.urlopen(f"http://127.0.0.1:{client}/health", timeout=5) as answer:
        assert answer.status == 200
    unit.process.send_signal(signal.SIGTERM)
    assert unit.report() == "STOPPING=1"
    assert unit.end() == 0


def test_a_member_notifies_the_systemd_watchdog(start, tmp_path):
    client, peer = free_ports(2)
    place = MemberAddress("solo", "127.0.0.1", client, peer)
    text = environment_file(place, [place], str(tmp_path / "data"), "t")
    unit = start(text, WATCHDOG_USEC="100000")
    assert [unit.report() for _ in range(4)] == ["READY=1", *["WATCHDOG=1"] * 3]


def test_a_supervisor_that_went_away_does_not_stop_the_member(start, tmp_path):
    client, peer = free_ports(2)
    place = MemberAddress("solo", "127.0.0.1", client, peer)
    text = environment_file(place, [place], str(tmp_path / "data"), "t")
    unit = start(text, WATCHDOG_USEC="50000")
    assert unit.report() == "READY=1"
    unit.reports.close()
    os.remove(tmp_path / "notify-solo")
    with urllib.request.urlopen(f"http://127.0.0.1:{client}/health", timeout=5) as answer:
        assert answer.status == 200


def test_three_environment_files_start_three_members_the_first_ready_with_the_second(
    start, tmp_path
):
    ports = free_ports(6)
    places = [
        MemberAddress(f"etcd-0-{n}", "127.0.0.1", ports[2 * k], ports[2 * k + 1])
        for k, n in enumerate((8, 14, 17))
    ]
    texts = [
        environment_file(each, places, str(tmp_path / each.name), "etcd-token") for each in places
    ]
    first = start(texts[0])
    first.reports.settimeout(1.0)
    with pytest.raises(TimeoutError):
        first.report()  # alone it is no majority
    first.reports.settimeout(WAIT_S)
    second = start(texts[1])
    assert [first.report(), second.report()] == ["READY=1"] * 2
    third = start(texts[2])
    assert third.report() == "READY=1"
    url = f"http://127.0.0.1:{places[2].client_port}/v2/members"
    with urllib.request.urlopen(url, timeout=5) as answer:
        members = json.loads(answer.read())["members"]
    assert {member["name"] for member in members} == {each.name for each in places}


def test_the_audit_log_continues_in_a_new_file_after_sighup(start, tmp_path):
    client, peer = free_ports(2)
    place = MemberAddress("solo", "127.0.0.1", client, peer)
    log = tmp_path / "audit.log"
    text = environment_file(place, [place], str(tmp_path / "data"), "t")
    unit = start(text, ETCD_AUDIT_LOG=str(log))
    assert unit.report() == "READY=1"
    log.rename(tmp_path / "audit.log.1")
    unit.process.send_signal(signal.SIGHUP)
    until = time.monotonic() + WAIT_S
    while not log.exists():
        assert unit.process.poll() is None and time.monotonic() < until
        time.sleep(0.005)
    with urllib.request.urlopen(f"http://127.0.0.1:{client}/v2/keys/", timeout=5) as answer:
        assert answer.status == 200
    assert unit.end() == 0
    assert json.loads(log.read_text())["call"] == "GET /v2/keys"


def alone(tmp_path):
    """Returns the flags of a one-member cluster."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    return [
        *(f"--data-dir={tmp_path / 'data'}", f"--initial-cluster=default={peer}"),
        *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
    ]


@pytest.mark.parametrize(
    ("flag", "usual_code", "systemd_code", "cause"),
    [
        ("--no-such-flag", 2, 78, "no-such-flag"),
        ("--name=other", 1, 78, "local name"),
        ("--config-file=late.yaml", 1, 1, "no such file"),
        ("--initial-root-password-file=late", 1, 1, "No such file"),
    ],
)
def test_only_systemd_gets_the_exit_code_of_a_permanent_error(
    tmp_path, flag, usual_code, systemd_code, cause
):
    def run(**variables):
        env = {**os.environ, "JOURNAL_STREAM": "8:1", **variables}  # inherited, so not its stderr
        command = [*COMMAND, *alone(tmp_path), flag]
        return subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)

    ended = run(NOTIFY_SOCKET="")
    assert ended.returncode == usual_code and "<2>" not in ended.stderr
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        assert run(NOTIFY_SOCKET=systemd.getsockname()).returncode == systemd_code
        while not (report := systemd.recv(4096).decode()).startswith("STATUS=cannot start"):
            pass
    assert cause in report


def test_a_member_in_a_terminal_stops_cleanly_on_sighup(tmp_path):
    log, (screen, terminal) = tmp_path / "log", pty.openpty()
    log.touch()
    command = [*COMMAND, *alone(tmp_path), f"--log-outputs={log}"]
    env = {**os.environ, "PETCD_COMMAND_PREFIX": ""}  # counts as a terminal in a container too
    restore = lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)  # noqa: E731  (under nohup)
    with subprocess.Popen(command, env=env, stderr=terminal, preexec_fn=restore) as member:
        try:
            wait_until(lambda: "ready to serve" in log.read_text(), log.read_text)
            member.send_signal(signal.SIGHUP)
            assert member.wait(WAIT_S) == 0
        finally:
            member.kill()
            os.close(screen)
            os.close(terminal)
    assert "received SIGHUP" in log.read_text() and "closed etcd server" in log.read_text()
