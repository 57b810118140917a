"""The peer network of an embedded cluster, which tests can partition.

    engine --> Link --> PeerNetwork --> sockets on 127.0.0.1 --> the other member
                |
             dropped if the receiver is in another partition

Both ends of every connection are in this process, so dropping messages at the sender is enough. An
in-memory member has no snapshot file to send, so its snapshot is passed directly to the receiver.
"""

from collections.abc import Callable, Sequence
from typing import Any

from petcd.core.raft.types import Message
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.peers.rafthttp.events import PeerEvents
from petcd.server.process.loop_and_clocks import Loop


class Links:
    """Tracks which members can reach each other, by member ID."""

    def __init__(self) -> None:
        self.ports: dict[int, PeerPort] = {}  # The peer ports of the running members.
        # The number of the network partition that each member is in, by member ID. A member without
        # an entry is in partition 0.
        self._partitions: dict[int, int] = {}
        self._silent: set[int] = set()

    def isolate(self, ids: set[int]) -> None:
        """Move the members in `ids` to a new network partition, in which they can reach only each
        other."""
        partition = max(self._partitions.values(), default=0) + 1
        self._partitions |= dict.fromkeys(ids, partition)

    def heal(self) -> None:
        """Remove all partitions."""
        self._partitions.clear()

    def silence(self, member_id: int, silent: bool) -> None:
        """Block all peer traffic to and from a member if `silent` is true, and unblock it
        otherwise. A paused member is blocked this way."""
        (self._silent.add if silent else self._silent.discard)(member_id)

    def connect(self, one: int, other: int) -> bool:
        """Return whether two members can reach each other."""
        partitions = self._partitions
        return not {one, other} & self._silent and partitions.get(one, 0) == partitions.get(
            other, 0
        )


class Link:
    """Wraps one member's peer network, and drops its messages and requests to members that it
    cannot currently reach. Implements `Network` and `PeerCalls`."""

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
        """Send the Raft messages whose receivers are reachable, and drop the rest."""
        connect, own = self._links.connect, self._id
        self._network.send([message for message in messages if connect(own, message.to)])

    def send_snapshot(self, message: Message, snapshot: Any, size_bytes: int) -> None:
        """Send a snapshot, or report failure if the receiver is unreachable."""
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

    def accepts_pages(self, member_id: int) -> bool:
        """Return False, so that snapshots have their default format."""
        return False

    def active_since_s(self, member_id: int) -> float | None:
        """Return the event loop time since which this member has been connected to the peer, or
        None if the peer is unreachable."""
        is_cut = not self._links.connect(self._id, member_id)
        return None if is_cut else self._network.active_since_s(member_id)

    def ask(
        self,
        member_id: int,
        target: str,
        body: bytes,
        timeout_s: float,
        done: Callable[[int, bytes], None],
        *,
        token: bytes = b"",
    ) -> None:
        """Send a request to a peer. If the peer is unreachable, call `done` with status 0."""
        if self._links.connect(self._id, member_id):
            self._port.ask(member_id, target, body, timeout_s, done, token=token)
        else:
            self._loop.call_soon(done, 0, b"")


def _events(port: PeerPort) -> PeerEvents:
    return port.network.context.events
