"""The scripts of the preflight checks, with an `ssh` that runs them here, on loopback."""

import os
import socket
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from petcd.tools.apply import preflight, scripts
from petcd.tools.apply.ssh import Login
from testkit.ports import free_ports
from tests.support.harness.external_tools import require_tool
from tests.support.tools.local_ssh import Programs

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
LOGIN = Login("h")


@pytest.fixture(autouse=True)
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Programs:
    programs = Programs(tmp_path, monkeypatch)
    programs.write("systemctl", "echo MainPID=0; echo SubState=dead; echo Job=")
    return programs


@pytest.fixture
def listener() -> None:
    require_tool("systemd-socket-activate")


@pytest.mark.usefixtures("listener")
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "0.0.0.0"])
def test_a_listener_accepts_connections_only_during_its_block(host: str) -> None:
    urls = [f"https://{host}:{port}" for port in free_ports(2)]
    with preflight.listening(LOGIN, urls) as answer:
        assert answer == "listening"
        assert preflight.failed_connections(LOGIN, urls) == {}
    assert preflight.failed_connections(LOGIN, urls) == dict.fromkeys(urls, "Connection refused")


@pytest.mark.usefixtures("listener")
def test_a_listener_names_the_process_that_holds_a_port() -> None:
    require_tool("ss")
    free, held = free_ports(2)
    urls = [f"https://127.0.0.1:{free}", f"https://127.0.0.1:{held}"]
    with socket.create_server(("127.0.0.1", held)), preflight.listening(LOGIN, urls) as answer:
        assert "Address already in use" in answer
        assert f"(process {os.getpid()}) listens on port {held}" in answer


@pytest.mark.parametrize(
    ("state", "job"),
    [("dead", "71"), ("start", "71"), ("running", ""), ("auto-restart", ""), ("stop-sigterm", "")],
)
def test_a_member_that_starts_keeps_its_ports(programs: Programs, state: str, job: str) -> None:
    programs.write("systemctl", f"echo SubState={state}; echo Job={job}")
    unbound, held = (f"https://127.0.0.1:{port}" for port in free_ports(2))
    with preflight.listening(LOGIN, [unbound]) as answer:
        assert answer == "running"
        assert preflight.failed_connections(LOGIN, [unbound]) == {unbound: "Connection refused"}
    server = socket.create_server(("127.0.0.1", urlsplit(held).port))
    with server, preflight.listening(LOGIN, [held]) as answer:
        assert answer == "running"


def test_a_host_reports_its_clock(programs: Programs, tmp_path: Path) -> None:
    programs.write("date", f"exec {require_tool('date')} -d '3 hours ago' \"$@\"")
    facts = preflight.inspect(LOGIN, str(tmp_path / "data"), "", "")
    assert facts.offset_s_min <= -3 * 3600 <= facts.offset_s_max < -2 * 3600


@pytest.mark.parametrize(("content", "unit"), [("Go buildinf:", "/etc/a.service"), ("python", "")])
def test_a_stopped_unit_that_would_start_etcd_is_reported(
    programs: Programs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, content: str, unit: str
) -> None:
    def script(name: str, **values: str) -> str:
        return scripts.script(name, **values).replace("/run/systemd/system", "/")

    monkeypatch.setattr(preflight, "script", script)
    programs.write("petcd", "true")
    programs.write("etcd", f"# {content}")
    start = f"ExecStart={{ path={tmp_path}/etcd ; argv[]=etcd }}"
    programs.write("systemctl", f"echo '{start}'; echo MainPID=0; echo FragmentPath=/etc/a.service")
    assert preflight.inspect(LOGIN, str(tmp_path), "", "").foreign_unit == unit
