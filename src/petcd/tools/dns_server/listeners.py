"""Listens for DNS queries over UDP and TCP on one address.

Over TCP, each message has a length prefix and a connection may carry several queries. A connection
is closed after `IDLE_S` without a query, or immediately if too many are already open.
"""

import asyncio
from collections.abc import Callable, Hashable
from contextlib import suppress
from socket import (
    AF_INET6,
    IPPROTO_IPV6,
    IPV6_V6ONLY,
    SO_RCVBUF,
    SO_SNDBUF,
    SOCK_DGRAM,
    SOL_SOCKET,
    socket,
)
from typing import Final, Protocol, cast

from petcd.transport.event_loop import finish_accepts, stop_accepting

IDLE_S: Final = 10.0
CONNECTIONS_MAX: Final = 2000
"""HAProxy opens one connection for every four pending queries, and may query every instance."""
LENGTH_BYTES: Final = 2
UDP_BUFFER_BYTES: Final = 4 * 2**20
"""HAProxy queries the addresses of all instances in one burst, and macOS cannot send a datagram
that is larger than the send buffer. This also limits the responses that wait for that buffer."""

Report = Callable[[str], None]


class Reply(Protocol):
    """A function that returns the encoded response to an encoded query, or None if no response
    should be sent."""

    def __call__(self, question: bytes, *, is_udp: bool, client: Hashable) -> bytes | None: ...


class Listeners:
    """The UDP and TCP sockets of the server. `report` is called if a client is not served."""

    def __init__(
        self, host: str, port: int, reply: Reply, report: Report, sockets_max: int
    ) -> None:
        self._connections_max = min(sockets_max, CONNECTIONS_MAX)
        self.address = host, port
        """The listen address. `start` replaces port 0 with the bound port."""
        self._reply = reply
        self._report = report
        self._server: asyncio.Server | None = None
        self._datagrams: list[asyncio.DatagramTransport] = []
        self._connections: set[Connection] = set()

    async def start(self) -> None:
        """Bind the sockets and start serving. Raises OSError."""
        loop = asyncio.get_running_loop()
        host, port = self.address
        self._server = await loop.create_server(
            lambda: Connection(self._reply, self._report, self._connections, self._connections_max),
            host,
            port,
            backlog=CONNECTIONS_MAX,
        )
        for listening in self._server.sockets:
            sock = socket(listening.family, SOCK_DGRAM)
            try:
                sock.setblocking(False)
                for buffer in (SO_RCVBUF, SO_SNDBUF):
                    with suppress(OSError):  # The system may have a lower limit.
                        sock.setsockopt(SOL_SOCKET, buffer, UDP_BUFFER_BYTES)
                # Do not accept IPv4 traffic on an IPv6 socket. The TCP socket does not accept it
                # either.
                if listening.family == AF_INET6:
                    sock.setsockopt(IPPROTO_IPV6, IPV6_V6ONLY, 1)
                # Bind here rather than in uvloop, whose errors do not say why binding failed.
                sock.bind(listening.getsockname())
                transport, _ = await loop.create_datagram_endpoint(
                    lambda: Datagrams(self._reply, self._report), sock=sock
                )
            except BaseException:
                sock.close()
                raise
            self._datagrams.append(transport)
        self.address = host, self._server.sockets[0].getsockname()[1]

    async def stop(self) -> None:
        """Close all sockets and connections."""
        if self._server is not None:
            stop_accepting([self._server])
            await finish_accepts()
        for transport in self._datagrams:
            transport.close()
        for connection in tuple(self._connections):
            connection.end()


class Datagrams(asyncio.DatagramProtocol):
    """Serves queries over UDP, one in each datagram."""

    def __init__(self, reply: Reply, report: Report) -> None:
        self._reply = reply
        self._report = report

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)
        self._unsent_bytes = cast(asyncio.WriteTransport, transport).get_write_buffer_size

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self._unsent_bytes() > UDP_BUFFER_BYTES:
            self._report("dropping UDP queries: the network cannot send the responses fast enough")
        elif (reply := self._reply(data, is_udp=True, client=addr)) is not None:
            self._transport.sendto(reply, addr)

    def error_received(self, exc: Exception) -> None:
        self._report(f"failed to respond over UDP: {exc}")


class Connection(asyncio.Protocol):
    """Serves pipelined queries over one TCP connection.

    One query is answered per event-loop iteration, so that other clients are not starved. Reading
    pauses until all buffered queries are answered, and answering pauses while the client does not
    read the responses.
    """

    def __init__(
        self, reply: Reply, report: Report, others: set[Connection], open_max: int
    ) -> None:
        self._open_max = open_max
        self._reply = reply
        self._report = report
        self._others = others
        self._received = bytearray()
        self._is_full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._others.add(self)
        self._client = transport.get_extra_info("peername")
        self._loop = asyncio.get_running_loop()
        self._asked_at = self._loop.time()
        self._idle = self._loop.call_later(IDLE_S, self._end_if_idle, self._asked_at)
        if len(self._others) > self._open_max:
            self._report(f"rejecting TCP connections: {self._open_max} are already open")
            self.end()

    def connection_lost(self, exc: Exception | None) -> None:
        self._idle.cancel()
        self._others.discard(self)

    def end(self) -> None:
        """Close the connection immediately."""
        self._transport.abort()

    def _end_if_idle(self, since: float) -> None:
        if (asked_at := self._asked_at) == since:
            self.end()
        else:
            self._idle = self._loop.call_at(asked_at + IDLE_S, self._end_if_idle, asked_at)

    def data_received(self, data: bytes) -> None:
        self._received += data
        self._answer()

    def pause_writing(self) -> None:
        self._is_full = True

    def resume_writing(self) -> None:
        self._is_full = False
        self._answer()

    def _question_end(self) -> int:
        """Return the end offset of the next query, or 0 if it is incomplete."""
        end = LENGTH_BYTES + int.from_bytes(self._received[:LENGTH_BYTES], "big")
        return end if len(self._received) >= end else 0

    def _answer(self) -> None:
        if self._transport.is_closing():  # the client has disconnected
            return
        end = self._question_end()
        if not end:
            self._transport.resume_reading()
            return
        question = bytes(self._received[LENGTH_BYTES:end])
        del self._received[:end]
        self._asked_at = self._loop.time()
        reply = self._reply(question, is_udp=False, client=self._client)
        if reply is None:
            self.end()
            return
        self._transport.write(len(reply).to_bytes(LENGTH_BYTES, "big") + reply)
        if self._is_full:
            self._transport.pause_reading()
        elif self._received:
            self._transport.pause_reading()
            self._loop.call_soon(self._answer)
        else:
            self._transport.resume_reading()
