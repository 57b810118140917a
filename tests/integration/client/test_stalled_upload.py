"""A blocking call keeps its timeout while the server reads nothing."""

import socket

import pytest

from petcd.client.blocking.connection import Connection
from petcd.client.errors import DeadlineExceeded


class MacSocket(socket.socket):
    """A socket whose `send` ignores MSG_DONTWAIT."""

    __module__ = "socket"

    def send(self, data, flags=0):
        return super().send(data)


@pytest.mark.timeout(20)
def test_the_timeout_holds_if_send_ignores_its_flag():
    near, far = socket.socketpair()
    with far, MacSocket(fileno=near.detach()) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        connection = Connection(sock=sock, authority="member")
        far.sendall(b"\0\0\0\4\0\0\0\0\0")  # empty HTTP/2 settings
        connection.greet(None, has_said_hello=False)
        with pytest.raises(DeadlineExceeded):
            connection.unary(b"/kv.KV/Put", bytes(60_000), 0.2)
