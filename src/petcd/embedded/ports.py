"""Reserves ports on 127.0.0.1, so that a member keeps its port while it is stopped."""

import socket
import sys

from petcd.transport.tcp_listening import bind_tcp

HOST = "127.0.0.1"


class Port:
    """A reserved TCP port. The number 0 picks a free port. Raises OSError if the port is in use.

    On Linux, this object keeps a bound socket that does not listen. That socket reserves the port
    until `close`, and Linux still lets the member bind its own socket to the port. On other systems
    the port is released immediately. It is unlikely to be reused soon, because those systems hand
    out free ports in sequence.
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
