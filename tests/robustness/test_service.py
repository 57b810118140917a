"""A member as systemd runs it: settings from the environment file, status through the socket."""

import json
import os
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
        return self.reports.recv(100).decode()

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
    assert unit.report() == "READY=1"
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
