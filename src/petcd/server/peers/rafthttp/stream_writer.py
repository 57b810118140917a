"""Writes Raft messages into the response body of a stream that a peer has opened.

`send` encodes a message immediately, and `flush` sends all pending messages in one write. If the
peer reads too slowly and too many bytes are queued, new messages are dropped.
"""

from time import perf_counter

from petcd.core.cluster import format_id
from petcd.core.cluster.lineage import NO_LINEAGE, Lineage
from petcd.core.raft.types import Message, MessageType
from petcd.server.peers.rafthttp.context import Context, PeerStatus
from petcd.server.peers.rafthttp.stream_kind import StreamKind
from petcd.transport.http import HttpResponder

_APP = MessageType.APP
STREAM_BYTES_MAX = 16 << 20
"""Appends are dropped while a stream has more unsent bytes than this. Raft sends them again. etcd
limits the number of messages instead, to 4096, regardless of their size."""
FORWARDED_BYTES_MAX = 512 << 20
"""The limit for other messages. A proposal for an etcd leader is never sent again, so this limit
exceeds what the default memory budget lets clients have pending."""


class StreamWriter:
    """Sends one stream of Raft messages to one peer. The peer opens the stream with an HTTP
    request, and the caller passes the response to `attach`. Messages can be sent only while that
    response is open."""

    def __init__(
        self, context: Context, peer_id: int, kind: StreamKind, status: PeerStatus
    ) -> None:
        self._context = context
        self._peer_id = peer_id
        self._kind = kind
        self._status = status
        self._counters = context.counters.of(peer_id)
        self._respond: HttpResponder | None = None
        self._encoder = kind.writer()
        self._pending: list[bytes] = []
        self._pending_bytes = 0
        self._pending_appends = 0
        self._wrote_at = 0.0
        self._lineage = NO_LINEAGE

    @property
    def working(self) -> bool:
        """Whether the peer has this stream open, so that `send` may be called."""
        return self._respond is not None

    @property
    def queued_bytes(self) -> int:
        """The number of bytes that are waiting to be sent."""
        waiting = 0 if self._respond is None else self._respond.queued_bytes
        return waiting + self._pending_bytes

    def attach(self, respond: HttpResponder, lineage: Lineage = NO_LINEAGE) -> None:
        """Start writing to `respond`, the HTTP response to the peer's new stream request. End the
        response to the peer's previous request, if any. `lineage` is the request's claim."""
        self.detach()
        self._respond, self._lineage = respond, lineage
        self._encoder = self._kind.writer()
        self._wrote_at = self._context.clock.time()
        respond.on_close = lambda: self._lost(respond)
        self._status.activate()
        self._log("established TCP streaming connection with remote peer")

    def detach(self) -> None:
        """End the stream cleanly and drop the pending messages."""
        respond, self._respond = self._respond, None
        if respond is not None:
            self._drop_pending()
            respond.on_close = None
            respond.end()

    def send(self, message: Message) -> bool:
        """Queue a message for the next `flush`. Return False if the buffer is full."""
        assert self._respond is not None
        if self.queued_bytes > (STREAM_BYTES_MAX if message.type == _APP else FORWARDED_BYTES_MAX):
            return False
        encoded = self._encoder.encode(message)
        self._pending.append(encoded)
        self._pending_bytes += len(encoded)
        if message.type == _APP:
            self._pending_appends += 1
        return True

    def flush(self) -> None:
        """Send the pending messages in one write."""
        respond = self._respond
        if respond is None or not self._pending:
            return
        # This member's timeline may have started since the peer opened the stream.
        if self._context.identity.rejects(self._peer_id, self._lineage):
            self.detach()
            return
        began = perf_counter()
        data = b"".join(self._pending)
        appends = self._pending_appends
        self._drop_pending()
        self._counters.sent_bytes += len(data)
        now = self._wrote_at = self._context.clock.time()
        respond.write(data)
        if appends:
            self._counters.follower.succeeded(appends, perf_counter() - began)
            self._context.counters.sent_appends.add(now, appends, len(data))

    def tick(self, now: float) -> None:
        """Send a link heartbeat (a keepalive, not a Raft heartbeat) if the stream is idle."""
        silent_s = now - self._wrote_at
        if self._respond is not None and silent_s >= self._context.timeouts.heartbeat_s:
            self._pending.append(self._encoder.heartbeat)
            self.flush()

    def _drop_pending(self) -> None:
        self._pending.clear()
        self._pending_bytes = 0
        self._pending_appends = 0

    def _lost(self, respond: HttpResponder) -> None:
        if respond is not self._respond:
            return
        self._respond = None
        self._drop_pending()
        self._counters.sent_failures += 1
        self._status.deactivate("write", self._kind.name, "connection lost")
        self._log("lost TCP streaming connection with remote peer")
        self._context.events.unreachable(self._peer_id)

    def _log(self, what: str) -> None:
        write = self._context.log.info if what.startswith("established") else self._context.log.warn
        write(
            what,
            caller=__name__,
            stream_writer_type=self._kind.name,
            local_member_id=format_id(self._context.identity.member_id),
            remote_peer_id=format_id(self._peer_id),
        )
