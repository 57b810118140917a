"""Loopback TCP proxies that inject network faults between members.

All peers reach a member at the same address, so the member's proxy identifies the caller from the
requests of a connection: every Raft request has an `X-Server-From` header. Connections without
that header, such as requests for the version or the member list, and all TLS connections use the
link `Network.unidentified`, which by default has no faults, unless `Network.caller_at` identifies
the caller by its port.

    a dials b:   a ====> proxy of b ====> b        bytes from a use the link a -> b,
                   <====            <====          bytes from b use the link b -> a

etcd members dial each other and stream in both directions. A link is therefore one direction
between two members, across all connections between them.

| link state | effect |
| --- | --- |
| normal | bytes are forwarded immediately |
| held | bytes are buffered, and delivered late when the link is restored |
| cut | existing connections close, and new connections close once the caller is identified |
| slow | each chunk is delayed by `delay_s` plus up to `jitter_s`, in order |
| fragmented | each chunk is split into separate writes of a few bytes |
| lossy | each chunk breaks the connection with probability `break_chance` |

A proxy can also refuse new connections, as the port of a killed process or a firewall does. The
caller is not known at that point, so the proxy refuses every caller. Open connections stay open.

When a member's host vanishes, its connections stay half-open: the peers receive neither data nor an
end of stream.

As with real TCP, bytes are never reordered, modified or skipped.
"""

import asyncio
import random
import re
import socket
from collections import deque
from collections.abc import Callable, Iterator
from typing import cast

SENDER = re.compile(rb"(?i)\r\nX-Server-From: *([0-9a-f]+)\r\n")
HEADER_BYTES_MAX = 64  # of the header that SENDER matches
WAITING_BYTES_MAX = 4 << 20  # of one direction; beyond it the sender has to wait, as with TCP
CLOSING_S = 0.05  # sockets close in the turns of the loop that follow
PIECE_PERIOD_S = 0.000_2


class Link:
    """One direction between two members."""

    __slots__ = ("break_chance", "cut", "delay_s", "held", "jitter_s", "piece_bytes_max")

    def __init__(self) -> None:
        self.restore()

    def restore(self) -> None:
        """Everything passes again."""
        self.held = False
        self.cut = False
        self.delay_s = 0.0
        self.jitter_s = 0.0
        self.piece_bytes_max = 0  # 0: chunks stay whole
        self.break_chance = 0.0


PASSING = Link()
LOST = Link()
LOST.held = True


class Network:
    """All links of a cluster, by names. `names` knows members by the ids that they send.

    `caller_at` returns the name of the member that connects from a port, if it is known.
    """

    def __init__(self, chance: random.Random, unidentified: Link = PASSING) -> None:
        self.chance = chance
        self.unidentified = unidentified
        self.links: dict[tuple[str, str], Link] = {}
        self.names: dict[int, str] = {}
        self.caller_at: Callable[[int], str | None] = lambda port: None
        self.proxies: list[Proxy] = []

    def link(self, source: str, target: str) -> Link:
        return self.links.setdefault((source, target), Link())

    def both(self, one: str, other: str) -> tuple[Link, Link]:
        return self.link(one, other), self.link(other, one)

    def changed(self) -> None:
        """Must be called after links were changed: ends what is cut, sends what is released."""
        for proxy in self.proxies:
            for connection in list(proxy.connections):
                connection.link_changed()

    def lose(self, member: str) -> None:
        """Its connections are lost for good; new ones are not."""
        for proxy in self.proxies:
            for connection in proxy.connections:
                if member in (proxy.target, connection.sender()):
                    connection.is_lost = True

    def proxy_of(self, member: str) -> Proxy:
        return next(proxy for proxy in self.proxies if proxy.target == member)

    def reset_connections(self) -> None:
        """Abort every open connection. New connections work."""
        for proxy in self.proxies:
            proxy.reset_connections()

    def restore(self) -> None:
        for link in self.links.values():
            link.restore()
        self.changed()

    async def close(self) -> None:
        for proxy in self.proxies:
            await proxy.stop()
        await asyncio.sleep(CLOSING_S)


class Proxy:
    """The address of one member for all the others."""

    def __init__(self, network: Network, target: str, port: int, target_port: int) -> None:
        self.network = network
        self.target = target
        self.port = port
        self.target_port = target_port
        self.connections: set[Connection] = set()
        self._listener: socket.socket | None = None
        self._loop: asyncio.AbstractEventLoop | None = None  # set while the proxy is started
        network.proxies.append(self)

    async def start(self) -> None:
        self._loop = asyncio.get_running_loop()
        self.listen()

    async def stop(self) -> None:
        self.refuse()
        self._loop = None
        self.reset_connections()

    def listen(self) -> None:
        """Accept new connections."""
        if self._listener is None and self._loop is not None:
            self._listener = socket.create_server(("127.0.0.1", self.port))
            self._listener.setblocking(False)
            self._loop.add_reader(self._listener, self._accept, self._loop, self._listener)

    def refuse(self) -> None:
        """Refuse new connections until the next `listen`."""
        if self._listener is not None and self._loop is not None:
            self._loop.remove_reader(self._listener)
            self._listener.close()
            self._listener = None

    def reset_connections(self) -> None:
        for connection in list(self.connections):
            connection.abort()

    def _accept(self, loop: asyncio.AbstractEventLoop, listener: socket.socket) -> None:
        try:
            accepted, _ = listener.accept()
        except OSError:  # the caller has given up
            return
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        opening = loop.connect_accepted_socket(lambda: Connection(self).caller, accepted)
        loop.create_task(opening).add_done_callback(lambda t: t.cancelled() or t.exception())


class End(asyncio.Protocol):
    """One of the two sockets of a connection."""

    def __init__(self, connection: Connection, is_caller: bool) -> None:
        self.connection = connection
        self.is_caller = is_caller
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        if self.is_caller:
            self.connection.begin()

    def data_received(self, data: bytes) -> None:
        flow = self.connection.request if self.is_caller else self.connection.response
        flow.take(data)

    def eof_received(self) -> bool:
        return False  # the transport closes itself, then connection_lost

    def connection_lost(self, exc: Exception | None) -> None:
        flow = self.connection.request if self.is_caller else self.connection.response
        flow.take(None)


class Connection:
    """A caller's connection to a member and what it says in both directions."""

    def __init__(self, proxy: Proxy) -> None:
        self.proxy = proxy
        self.sender_id = 0  # not known
        self.caller_name: str | None = None
        self.is_lost = False
        self.head: bytes | None = b""  # the last bytes, while the sender is not known
        self.caller, self.called = End(self, True), End(self, False)
        self.request = Flow(self, self.caller, self.called, self.request_link)
        self.response = Flow(self, self.called, self.caller, self.response_link)

    def begin(self) -> None:
        assert self.caller.transport is not None
        if address := self.caller.transport.get_extra_info("peername"):
            self.caller_name = self.proxy.network.caller_at(address[1])
        self.proxy.connections.add(self)
        loop = asyncio.get_running_loop()
        dialling = loop.create_task(self.dial())
        dialling.add_done_callback(lambda task: task.exception())

    async def dial(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            await loop.create_connection(lambda: self.called, "127.0.0.1", self.proxy.target_port)
        except OSError:
            self.abort()
            return
        if self not in self.proxy.connections:
            self.abort()  # cut meanwhile
        self.request.run()

    def identify(self, data: bytes) -> None:
        """Looks for the sender. A pooled connection can carry many probes before a Raft request."""
        if self.head is None:
            return
        found = SENDER.search(text := self.head + data)
        self.head = None if found else text[-HEADER_BYTES_MAX:]
        if found:
            self.sender_id = int(found[1], 16)
            self.link_changed()

    def sender(self) -> str | None:
        """Returns the name of the calling member, if it is known."""
        return self.caller_name or self.proxy.network.names.get(self.sender_id)

    def request_link(self) -> Link:
        if self.is_lost:
            return LOST
        network = self.proxy.network
        sender = self.sender()
        return network.link(sender, self.proxy.target) if sender else network.unidentified

    def response_link(self) -> Link:
        if self.is_lost:
            return LOST
        network = self.proxy.network
        sender = self.sender()
        return network.link(self.proxy.target, sender) if sender else network.unidentified

    def link_changed(self) -> None:
        if self.request_link().cut or self.response_link().cut:
            self.abort()
            return
        self.request.run()
        self.response.run()

    def abort(self) -> None:
        self.proxy.connections.discard(self)
        for end in (self.caller, self.called):
            if end.transport is not None:
                end.transport.abort()
        self.request.end()
        self.response.end()


class Flow:
    """The bytes of one direction on their way; None stands for the end of the connection."""

    def __init__(
        self, connection: Connection, source: End, target: End, link: Callable[[], Link]
    ) -> None:
        self.connection = connection
        self.source = source
        self.target = target
        self.link = link
        self.waiting: deque[tuple[float, bytes | None]] = deque()  # when it is due, what
        self.waiting_bytes = 0
        self.timer: asyncio.TimerHandle | None = None
        self.last_due = 0.0
        self.is_over = False
        self.is_full = False

    def take(self, data: bytes | None) -> None:
        """Bytes have come from the source."""
        if self.is_over:
            return
        if data is not None and self.source.is_caller:
            self.connection.identify(data)
        link, chance = self.link(), self.connection.proxy.network.chance
        if link.break_chance and chance.random() < link.break_chance:
            self.connection.abort()
            return
        now = asyncio.get_running_loop().time()
        due = now + link.delay_s + (chance.uniform(0, link.jitter_s) if link.jitter_s else 0.0)
        for piece in pieces(data, link.piece_bytes_max, chance):
            self.last_due = max(self.last_due, due)
            self.waiting.append((self.last_due, piece))
            self.waiting_bytes += len(piece or b"")
            due = self.last_due + PIECE_PERIOD_S if link.piece_bytes_max else due
        self.run()

    def run(self) -> None:
        """Hands on what is due."""
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None
        if self.is_over or self.target.transport is None or self.link().held:
            self.hold_back()
            return
        if self.target.transport.is_closing():
            self.end()  # nobody is there any more who could take it
            return
        loop = asyncio.get_running_loop()
        now = loop.time()
        while self.waiting and self.waiting[0][0] <= now:
            data = self.waiting.popleft()[1]
            if data is None:
                self.close()
                return
            self.waiting_bytes -= len(data)
            self.target.transport.write(data)
        if self.waiting:
            self.timer = loop.call_at(self.waiting[0][0], self.run)
        self.hold_back()

    def hold_back(self) -> None:
        """Reads no more from the source while too much waits here."""
        transport = self.source.transport
        is_full = self.waiting_bytes > WAITING_BYTES_MAX
        if transport is None or is_full == self.is_full or transport.is_closing():
            return
        self.is_full = is_full
        if is_full:
            transport.pause_reading()
        else:
            transport.resume_reading()

    def close(self) -> None:
        """The source has closed, and the target has all of it."""
        self.end()
        if self.target.transport is not None:
            self.target.transport.close()
        if self.connection.request.is_over and self.connection.response.is_over:
            self.connection.proxy.connections.discard(self.connection)

    def end(self) -> None:
        self.is_over = True
        self.waiting.clear()
        self.waiting_bytes = 0
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None


def pieces(data: bytes | None, bytes_max: int, chance: random.Random) -> Iterator[bytes | None]:
    """The data in pieces of 1 to `bytes_max` bytes, or whole when that is 0."""
    if data is None or not bytes_max:
        yield data
        return
    position = 0
    while position < len(data):
        end = position + chance.randint(1, bytes_max)
        yield data[position:end]
        position = end
