"""Ports that are given out for later."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from testkit import ports

pytestmark = pytest.mark.slow

CLAIMS = "import sys; from testkit.ports import _claim; print(_claim(int(sys.argv[1])))"


def test_a_port_that_waits_for_its_server_is_given_to_no_other_process():
    command = [sys.executable, "-c", CLAIMS, str(ports.free_port())]
    root = Path(ports.__file__).parents[1]
    assert subprocess.check_output(command, cwd=root, text=True) == "False\n"


def test_no_port_is_given_twice():
    assert len(set(ports.free_ports(600))) == 600


def test_a_port_in_use_is_not_given():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert not ports._claim(taken.getsockname()[1])
