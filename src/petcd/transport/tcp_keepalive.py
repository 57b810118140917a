"""TCP keepalive, which lets the kernel detect a peer that vanished without closing its connection.

Accepted connections inherit the setting from the listening socket.
"""

import contextlib
import socket
import sys


def keep_alive(sock: socket.socket, period_s: int) -> None:
    """Send a keepalive probe after `period_s` of idleness, and repeat it at that interval."""
    with contextlib.suppress(OSError):  # raised on macOS if the connection has closed
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if sys.platform == "linux":
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, period_s)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, period_s)
