"""The ways between the members of an embedded cluster, which tests may cut.

    engine --> Link --> PeerNetwork --> sockets of 127.0.0.1 --> the other member
                |
             dropped, when its receiver is on another island

Members on one island reach each other. Both ends of every way are in this process, so it is enough
to cut the sending one. A member in memory has no file to send as a snapshot: its rows are handed
over.
"""

from collections.abc import Callable, Sequence
from typing import Any

from petcd.peer.events import PeerEvents
from petcd.raft.types import Message
from petcd.server.loop_and_clocks import Loop
from petcd.server.peer_port import PeerPort


class Links:
    """Who reaches whom, by member id."""

    def __init__(self) -> None:
        self.ports: dict[int, PeerPort] = {}  # of the members that run
        self._partitions: dict[int, int] = {}  # all others are on the mainland, 0
        self._silent: set[int] = set()

    def isolate(self, ids: set[int]) -> None:
        """Put these members onto an island of their own."""
        partition = max(self._partitions.values(), default=0) + 1
        self._partitions |= dict.fromkeys(ids, partition)

    def heal(self) -> None:
        """There are no islands."""
        self._partitions.clear()

    def silence(self, member_id: int, silent: bool) -> None:
        """A paused member neither hears nor says anything."""
        (self._silent.add if silent else self._silent.discard)(member_id)

    def connect(self, one: int, other: int) -> bool:
        """Whether these two reach each other."""
        partitions = self._partitions
        return not {one, other} & self._silent and partitions.get(one, 0) == partitions.get(
            other, 0
        )


class Link:
    """One member's: see `petcd.server.network`, both protocols."""

    def __init__(
        self, *, links: Links, port: PeerPort, member_id: int, loop: Loop, in_memory: bool
    ) -> None:
        self._links = links
        self._port = port
        self._network = port.network
        self._id = member_id
        self._loop = loop
        self._in_memory = in_memory
        self.add = port.network.add
        self.update = port.network.update
        self.remove = port.network.remove

    def send(self, messages: Sequence[Message]) -> None:
        """See `Network`."""
        connect, own = self._links.connect, self._id
        self._network.send([message for message in messages if connect(own, message.to)])

    def send_snapshot(self, message: Message, snapshot: Any, size_bytes: int) -> None:
        """See `Network`."""
        receiver = self._links.ports.get(message.to)
        if not self._links.connect(self._id, message.to):
            self._report_snapshot(message.to, False)
        elif not self._in_memory:
            self._network.send_snapshot(message, snapshot, size_bytes)
        elif receiver is None:
            self._report_snapshot(message.to, False)
        else:
            self._loop.call_soon(_events(receiver).snapshot_received, message, snapshot)
            self._report_snapshot(message.to, True)

    def _report_snapshot(self, receiver_id: int, arrived: bool) -> None:
        self._loop.call_soon(_events(self._port).snapshot_sent, receiver_id, arrived)

    def active_since_s(self, member_id: int) -> float | None:
        """See `Network`."""
        is_cut = not self._links.connect(self._id, member_id)
        return None if is_cut else self._network.active_since_s(member_id)

    def ask(
        self,
        member_id: int,
        target: str,
        body: bytes,
        timeout_s: float,
        done: Callable[[int, bytes], None],
    ) -> None:
        """See `PeerCalls`."""
        if self._links.connect(self._id, member_id):
            self._port.ask(member_id, target, body, timeout_s, done)
        else:
            self._loop.call_soon(done, 0, b"")


def _events(port: PeerPort) -> PeerEvents:
    return port.network.context.events
