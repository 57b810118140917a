"""A local port leads to the process that owns its socket."""

import os
import socket
import sys

import pytest

from testkit.socket_owners import owner_of_port


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_only_the_process_with_the_socket_owns_a_port() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as caller,
    ):
        port = caller.getsockname()[1]
        assert owner_of_port(port, [os.getppid(), os.getpid()]) == os.getpid()
        assert owner_of_port(port, [os.getppid()]) is None
