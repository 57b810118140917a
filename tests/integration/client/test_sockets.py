"""Sockets before and after the application imports `socket`."""

import subprocess
import sys

import pytest

from petcd.client import sockets

PROBE = """
import _socket, sys
from petcd.client import sockets
before = sockets.socket, "socket" in sys.modules
import socket
assert before == (_socket.socket, False), before
assert sockets.socket is socket.socket
"""


def test_the_c_socket_module_is_used_until_socket_is_imported() -> None:
    subprocess.run([sys.executable, "-c", PROBE], check=True)


def test_monkeypatched_socket_functions_are_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("socket.getaddrinfo", "another")
    assert sockets.getaddrinfo == "another"


def test_an_unknown_name_is_an_error() -> None:
    with pytest.raises(AttributeError, match="no_such_name"):
        sockets.no_such_name  # noqa: B018
