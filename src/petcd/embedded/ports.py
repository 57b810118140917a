"""Reserves ports on 127.0.0.1, so that a member keeps its port while it is stopped."""

import socket
import sys

from petcd.transport.tcp_listening import bind_tcp

HOST = "127.0.0.1"


class Port:
    """A reserved TCP port. The number 0 picks a free port. Raises OSError if the port is in use.

    Linux lets a second socket bind to a port whose first socket is not listening, so the port stays
    reserved until `close`. On other systems the port is released immediately, relying on the system
    to hand out free ports in sequence.
    """

    def __init__(self, number: int = 0) -> None:
        self._socket: socket.socket | None = bind_tcp(HOST, number)
        self.number: int = self._socket.getsockname()[1]
        if sys.platform != "linux":
            self.close()

    def url(self, scheme: str = "http") -> str:
        """Return the port's URL."""
        return f"{scheme}://{HOST}:{self.number}"

    def close(self) -> None:
        """Release the port."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None
