"""TCP between simulated processes. A partition delays a connection's data until it ends."""

import asyncio
import errno
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

from sim.loop import Schedule
from sim.startup.event_loop import EventLoop

RETRANSMIT_S = 0.5
CLIENT = "client"
Address = tuple[str, int]
Factory = Callable[[], asyncio.Protocol]


class Network:
    """The listening ports and the partition. The host `CLIENT` is on both sides of a partition.

    Attributes:
        hosts: The host that each DNS name leads to.
        powered_off: The hosts that do not even refuse a connection.
        firewalled: The hosts that accept connections, but cannot open any.
        route: Maps a dialing host and the address that it dials to the address that it reaches.
        changed_s: When the partition last changed.
        triggers: Each callback runs once, right after any process has sent data with this text.
    """

    def __init__(self, schedule: Schedule, latency_s: float) -> None:
        self.schedule, self.latency_s = schedule, latency_s
        self.hosts: dict[str, str] = {}
        self.listeners: dict[Address, tuple[SocketLoop, Factory]] = {}
        self.powered_off: set[str] = set()
        self.firewalled: set[str] = set()
        self.route: Callable[[str, Address], Address] = lambda dialer, address: address
        self.changed_s = 0.0
        self.triggers: dict[bytes, Callable[[], object]] = {}
        self.isolated: set[str] = set()

    def partition(self, isolated: set[str]) -> None:
        """Separate these hosts from all other hosts."""
        if isolated != self.isolated:
            self.isolated, self.changed_s = isolated, self.schedule.now_s

    def reaches(self, one: str, other: str) -> bool:
        """Whether packets pass between two hosts."""
        if one in self.powered_off or other in self.powered_off:
            return False
        return (one in self.isolated) == (other in self.isolated) or CLIENT in (one, other)


class BoundSocket:
    """A bound socket, and the `asyncio.Server` that listens on it."""

    family = socket.AF_INET

    def __init__(self, loop: SocketLoop, port: int) -> None:
        self._loop, self._address = loop, (loop.name, port)

    def getsockname(self) -> Address:
        return self._address

    def listen(self, backlog: int) -> None:
        """Do nothing: `create_server` follows."""

    def close(self) -> None:
        if not self._loop.process.ended:
            self._loop.network.listeners.pop(self._address, None)


class Endpoint(asyncio.Transport):
    """One end of a connection: first the connected socket, and then its transport."""

    family = socket.AF_INET

    def __init__(self, loop: SocketLoop, peer: Endpoint | SocketLoop) -> None:
        self.loop = loop
        self.peer: Endpoint = peer if isinstance(peer, Endpoint) else Endpoint(peer, self)
        super().__init__({"peername": (self.peer.loop.name, 1)})
        self.dialed: Address | None = None  # None at the end that accepted the connection
        self._protocol: asyncio.Protocol | None = None
        self._incoming: deque[tuple[float, bytes]] = deque()  # Empty data ends the stream.
        self._is_closed = self._is_paused = self._is_due = False

    def attach(self, factory: Factory) -> asyncio.Protocol:
        """Create the protocol of this end."""
        protocol = self._protocol = factory()
        protocol.connection_made(self)
        return protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if data and not self._is_closed and not self.loop.process.ended:
            self.peer.enqueue(sent := bytes(data))
            network = self.loop.network
            for text in [text for text in network.triggers if text in sent]:
                network.triggers.pop(text)()

    def enqueue(self, data: bytes) -> None:
        """Deliver `data` to this end after the network's latency."""
        latency_s = self.loop.network.latency_s
        self._incoming.append((self.loop.time() + latency_s, data))
        self._deliver_in(latency_s)

    def _deliver_in(self, delay_s: float) -> None:
        if not self._is_due:
            self._is_due = True
            self.loop.call_later(delay_s, self._deliver)

    def _deliver(self) -> None:
        self._is_due, incoming, protocol = False, self._incoming, self._protocol
        if self._is_closed or self._is_paused or not incoming:
            return
        if protocol is None or not self.loop.network.reaches(self.loop.name, self.peer.loop.name):
            self._deliver_in(RETRANSMIT_S)
            return
        if data := incoming.popleft()[1]:
            protocol.data_received(data)
        elif not protocol.eof_received():
            self.close()
        if incoming:
            self._deliver_in(incoming[0][0] - self.loop.time())

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            del self.loop.endpoints[self]
            self.peer.enqueue(b"")
            if self._protocol is not None:
                self.loop.call_soon(self._protocol.connection_lost, None)

    def abort(self) -> None:
        self.close()

    def is_closing(self) -> bool:
        return self._is_closed

    def pause_reading(self) -> None:
        self._is_paused = True

    def resume_reading(self) -> None:
        self._is_paused = False
        self._deliver_in(self.loop.network.latency_s)

    def can_write_eof(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: the network accepts any amount of data."""

    def setsockopt(self, *args: object) -> None:
        """Do nothing: no option has an effect on this network."""


class SocketLoop(EventLoop):
    """The event loop of a process on the host `name`, with its sockets."""

    def __init__(self, network: Network, name: str) -> None:
        super().__init__(network.schedule)
        self.network, self.name = network, name
        self.endpoints: dict[Endpoint, None] = {}

    async def dial(self, dns_name: str, port: int) -> Endpoint:
        """Connect to a port. Raises ConnectionRefusedError. There is no timeout."""
        network = self.network
        await asyncio.sleep(2 * network.latency_s)
        while self.name in network.firewalled or not network.reaches(
            self.name, network.hosts[dns_name]
        ):
            await asyncio.sleep(RETRANSMIT_S)
        address = network.hosts[dns_name], port
        if (listener := network.listeners.get(network.route(self.name, address))) is None:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "connection refused")
        loop, factory = listener
        endpoint = Endpoint(self, loop)
        endpoint.dialed = address
        self.endpoints[endpoint] = loop.endpoints[endpoint.peer] = None
        loop.call_soon(endpoint.peer.attach, factory)
        return endpoint

    async def create_connection(
        self, factory: Factory, *, sock: Endpoint, **_: Any
    ) -> tuple[Endpoint, asyncio.Protocol]:
        return sock, sock.attach(factory)

    async def create_server(self, factory: Factory, *, sock: BoundSocket, **_: Any) -> BoundSocket:
        if not self.process.ended:
            self.network.listeners[sock.getsockname()] = self, factory
        return sock

    def end(self) -> None:
        """End the process, and close its sockets."""
        self.process.end()
        listeners = self.network.listeners
        for address in [each for each in listeners if listeners[each][0] is self]:
            del listeners[address]
        for endpoint in list(self.endpoints):
            endpoint.close()
