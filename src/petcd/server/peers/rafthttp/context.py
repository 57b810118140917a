"""State shared by all peer connections: identity, clock, event callbacks, counters and log."""

from collections.abc import Callable
from dataclasses import dataclass, field

from petcd.core.cluster import format_id
from petcd.core.raft.types import Message
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.counters import NetworkCounters, PeerCounters
from petcd.server.peers.rafthttp.events import PeerEvents
from petcd.server.peers.rafthttp.identity import Identity
from petcd.server.process.loop_and_clocks import Loop
from petcd.transport.http1.client import HttpClient


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Read and write timeouts of peer connections, in seconds.

    A connection is closed if it receives nothing for `read_s` or accepts no data for `write_s`. The
    defaults are etcd's. All members of a cluster should use the same values.
    """

    read_s: float = 5.0
    write_s: float = 5.0

    @property
    def heartbeat_s(self) -> float:
        """The idle time after which a stream sends a link heartbeat (a keepalive, not a Raft
        heartbeat)."""
        return self.read_s / 3

    @property
    def probe_s(self) -> float:
        """The interval between health probes of a peer.

        It is shorter than the read timeout, so that the connection that the probes reuse does not
        time out between two probes.
        """
        return max(self.read_s - 1, self.read_s / 2)


DEFAULT_TIMEOUTS = Timeouts()


@dataclass(slots=True)
class Context:
    """The state that all peer connections of one member share."""

    identity: Identity
    clock: Loop
    client: HttpClient
    events: PeerEvents
    log: LogLines
    counters: NetworkCounters
    removed: Callable[[int, bool | None], None]
    """Called when a peer reports this member's removal, with the peer's ID and `is_provisional`."""
    audit_snapshot: Callable[[str, str], None]
    """Called after each snapshot upload with the peer URL, and with the error or ""."""
    timeouts: Timeouts = DEFAULT_TIMEOUTS
    id_removed: Callable[[str], None] = lambda url: None
    """Called when the peer at this URL has another history, which has removed this member's ID."""
    stream_opened: Callable[[int], None] = lambda peer_id: None
    """Called when a peer has opened its message stream."""
    met_other_cluster: Callable[[str], None] = lambda url: None
    """Called when the process at this peer URL has another cluster ID."""
    ignored_ids: set[int] = field(default_factory=set)
    """The peers with which this member exchanges no Raft messages (`hosting.older_peers`)."""
    removal_is_logged: bool = False
    """Whether this member has already logged its own removal from the cluster. Every peer reports
    the removal on every connection attempt, but it is logged only once."""

    def received(self, message: Message) -> bool:
        """Deliver a peer's message to the member. Return False if the message is rejected.

        A message is rejected if its sender was removed from the cluster, or if it is addressed to a
        different member ID. The second case occurs when the sender wrongly believes that another
        member listens at this member's address.
        """
        if message.to != self.identity.member_id or self.events.is_removed(message.from_):
            self.log.warn(
                "rejected Raft message",
                caller=__name__,
                sender=format_id(message.from_),
                receiver=format_id(message.to),
            )
            return False
        if not (self.ignored_ids and message.from_ in self.ignored_ids):
            self.events.received(message)
        return True


class PeerStatus:
    """Whether a peer is connected, and since when. A failure of any stream or request to the peer
    marks it inactive."""

    def __init__(self, context: Context, member_id: int) -> None:
        self._context = context
        self._counters: PeerCounters = context.counters.of(member_id)
        self.id = format_id(member_id)
        self.since: float | None = None

    @property
    def active(self) -> bool:
        """Whether the peer is believed to be connected."""
        return self.since is not None

    def activate(self) -> None:
        """Mark the peer active after a successful operation."""
        if self.since is None:
            self.since = self._context.clock.time()
            self._counters.active = True
            self._context.log.info("peer became active", caller=__name__, peer_id=self.id)

    def deactivate(self, action: str, channel: str, reason: object) -> None:
        """Mark the peer inactive after a failure, and log the reason.

        `action` names the operation that failed, such as "post", and `channel` names the stream or
        request type on which it failed.
        """
        why = f"failed to {action} {self.id} on {channel} ({reason})"
        if self.since is None:
            self._context.log.debug(
                "peer deactivated again", caller=__name__, peer_id=self.id, error=why
            )
            return
        self.since = None
        self._counters.active = False
        self._counters.disconnected += 1
        self._context.log.warn(
            "peer became inactive (message send to peer failed)",
            caller=__name__,
            peer_id=self.id,
            error=why,
        )
