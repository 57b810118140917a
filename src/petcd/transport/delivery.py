"""Measures whether the peer of a connection still receives what is written to it.

    Linux     the kernel's count of acknowledged bytes
    gVisor    that count stays 0, but each acknowledgement of new data changes the round-trip time
    others    the bytes that have left asyncio's write buffer

The last measure alone is too coarse for Linux and gVisor, which take more data from asyncio only
when a large part of their own buffer is free. Source: tcp(7), and gVisor's netstack.
"""

import asyncio
import contextlib
import socket
import sys

from petcd.transport.buffer_budget import PROGRESS_BYTES

# Positions in Linux's `struct tcp_info`.
_ROUND_TRIP = slice(68, 76)  # tcpi_rtt and tcpi_rttvar
_ACKNOWLEDGED = slice(120, 128)  # tcpi_bytes_acked


class Delivery:
    """The progress of one connection's output."""

    __slots__ = ("_assumed_bytes", "_round_trip")

    def __init__(self) -> None:
        self._round_trip = b""
        self._assumed_bytes = 0

    def measure(self, transport: asyncio.Transport, written_bytes: int) -> int:
        """Return a number that grows whenever the peer receives data."""
        info = _tcp_info(transport)
        if acknowledged := int.from_bytes(info[_ACKNOWLEDGED], sys.byteorder):
            return acknowledged
        if info[_ROUND_TRIP] != self._round_trip:
            self._round_trip = info[_ROUND_TRIP]
            self._assumed_bytes += PROGRESS_BYTES
        return written_bytes - transport.get_write_buffer_size() + self._assumed_bytes


def _tcp_info(transport: asyncio.Transport) -> bytes:
    sock = transport.get_extra_info("socket")
    if sys.platform == "linux" and sock is not None and sock.family != socket.AF_UNIX:
        with contextlib.suppress(OSError):  # the socket is closed
            return bytes(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _ACKNOWLEDGED.stop))
    return b""
