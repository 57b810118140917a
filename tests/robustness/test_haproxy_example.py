"""examples/haproxy_discovery: real HAProxy follows a service through DNS and a rendered file."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.harness.external_tools import require_tool

DEMO = Path(__file__).resolve().parents[2] / "examples" / "haproxy_discovery" / "demo.py"


def is_closed(port: int) -> bool:
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) != 0


@pytest.mark.timeout(600)
def test_every_backend_is_used_and_the_pool_is_never_empty(tmp_path: Path) -> None:
    require_tool("haproxy")
    port = free_port(row=9)
    command = [sys.executable, str(DEMO), str(port)]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as demo:
        try:
            out, _ = demo.communicate()
        finally:
            demo.terminate()
    for log in tmp_path.glob("*/*.log"):
        print(log.name, log.read_text()[-2000:], sep="\n")
    assert out.splitlines() == [
        "dns: 3 backends served 100 requests each",
        "file: 3 backends served 100 requests each",
        "killed the leader",
        "dns: 100 backends served 3 requests each",
        "file: 100 backends served 3 requests each",
        "dns: 3 backends served 100 requests each",
        "file: 3 backends served 100 requests each",
        "no request failed",
    ]
    assert demo.returncode == 0
    wait_until(lambda: is_closed(port + 1), "the HAProxy with the rendered file still runs")
