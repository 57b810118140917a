"""All connections to and from one remote member.

```
             MsgApp -> append stream ---.
  send  ->   others -> message stream --+-> flush: one write per stream
             neither is open -> pipeline
```

This member sends on two streams, both of which the peer opens with an HTTP request. For the
opposite direction, two StreamReaders connect to the peer and read its messages. The pipeline sends
each message as a separate POST request. Each peer also has a SnapshotUploader and a Prober. As in
etcd, a MsgApp uses the message stream if the append stream is not open.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Executor

from petcd.core.cluster.lineage import NO_LINEAGE, Lineage
from petcd.core.raft.kinds import MESSAGE_TYPE_NAMES
from petcd.core.raft.types import Message, MessageType
from petcd.server.peers.rafthttp.context import Context, PeerStatus
from petcd.server.peers.rafthttp.pipeline import Pipeline
from petcd.server.peers.rafthttp.prober import Prober
from petcd.server.peers.rafthttp.snapshot_upload import Body, SnapshotUploader
from petcd.server.peers.rafthttp.stream_kind import APPEND, MESSAGE, StreamKind
from petcd.server.peers.rafthttp.stream_reader import StreamReader
from petcd.server.peers.rafthttp.stream_writer import StreamWriter
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.transport.http import HttpResponder
from petcd.wire.doctor import CRASHED, SHUT_DOWN

_APP = MessageType.APP


class Peer:
    """One remote member. Call `stop` exactly once."""

    def __init__(
        self,
        *,
        context: Context,
        member_id: int,
        urls: Sequence[str],
        executor: Executor,
        wall: Callable[[], float],
    ) -> None:
        self.member_id = member_id
        self._context = context
        self._was_streaming_at_refusal = False
        self.has_same_page_format: bool | None = None  # according to the latest stream request
        self.last_stop = ""
        """See `PeerFacts.last_stop`."""
        self.counters = context.counters.of(member_id)
        self.counters.known = True
        self.picker = UrlPicker(urls)
        self.status = PeerStatus(context, member_id)
        self._appends = StreamWriter(context, member_id, APPEND, self.status)
        self._messages = StreamWriter(context, member_id, MESSAGE, self.status)
        self._pipeline = Pipeline(context, member_id, self.picker, self.status)
        self._snapshots = SnapshotUploader(
            context=context,
            peer_id=member_id,
            picker=self.picker,
            status=self.status,
            executor=executor,
        )
        self.prober = Prober(context, member_id, self.picker, wall)
        self._readers = [
            StreamReader(
                context=context,
                peer_id=member_id,
                kind=kind,
                picker=self.picker,
                status=self.status,
                refused=self._report_if_gone,
            )
            for kind in (APPEND, MESSAGE)
        ]
        for reader in self._readers:
            reader.start()

    def stop(self) -> None:
        """Close all connections and stop probing."""
        for reader in self._readers:
            reader.stop()
        self._appends.detach()
        self._messages.detach()
        self._pipeline.stop()
        self._snapshots.stop()
        self.prober.stop()
        self.counters.known = self.counters.active = False

    def update(self, urls: Sequence[str]) -> None:
        """Change the peer's URLs. Open connections stay open."""
        self.picker.update(urls)
        self.prober.suspect()

    def attach(
        self, kind: StreamKind, respond: HttpResponder, lineage: Lineage = NO_LINEAGE
    ) -> None:
        """Start sending Raft messages through `respond`, the HTTP response to a stream request that
        the peer has made to this member. `lineage` is the claim in that request."""
        (self._appends if kind is APPEND else self._messages).attach(respond, lineage)
        self.prober.suspect()
        self.last_stop = ""
        if kind is MESSAGE:
            self._context.stream_opened(self.member_id)

    @property
    def streaming(self) -> bool:
        """Whether the peer has opened both streams on which this member sends messages to it."""
        return self._appends.working and self._messages.working

    @property
    def is_one_way(self) -> bool:
        """Whether the peer's URLs have refused a connection while its own stream was open. A slow
        dial does not count, and neither does a refusal from before the peer started."""
        return self._was_streaming_at_refusal and self.streaming and self.picker.is_refused

    def is_streaming_from(self, url: str) -> bool:
        """Return whether this member is reading a Raft message stream from the peer over a
        connection that this member opened to `url`."""
        return any(reader.reading and reader.url == url.rstrip("/") for reader in self._readers)

    @property
    def queued_bytes(self) -> int:
        """The number of bytes on both streams that are waiting to be sent."""
        return self._appends.queued_bytes + self._messages.queued_bytes

    def send(self, message: Message) -> None:
        """Queue a message for the peer. If the send buffer is full, drop the message and report the
        peer as unreachable."""
        if message.type == _APP and self._appends.working:
            taken = self._appends.send(message)
        elif self._messages.working:
            taken = self._messages.send(message)
        else:
            taken = self._pipeline.send(message)
        if not taken:
            self._drop(message)

    def send_snapshot(self, message: Message, body: Body, size_bytes: int) -> None:
        """Start sending a snapshot. The result is reported to `PeerEvents.snapshot_sent`."""
        self._snapshots.send(message, body, size_bytes)

    def flush(self) -> None:
        """Write the queued messages to both streams."""
        self._appends.flush()
        self._messages.flush()

    def tick(self, now: float) -> None:
        """Send heartbeats on idle outgoing streams and close timed-out incoming streams."""
        self._appends.tick(now)
        self._messages.tick(now)
        for reader in self._readers:
            reader.tick(now)
        # A request can fail after the streams have opened. Nothing else would then mark the peer
        # active again, because open streams carry all further messages.
        if self.streaming and all(reader.reading for reader in self._readers):
            self.status.activate()

    def _report_if_gone(self) -> None:
        """After a refused connection, tell the member if nothing shows that the peer is running."""
        self._was_streaming_at_refusal = self.streaming
        is_reading = any(reader.reading for reader in self._readers)
        is_writing = self._appends.working or self._messages.working
        if self.picker.is_refused and not is_reading and not is_writing:
            self._note_stop()
            self._context.events.refused(self.member_id)

    def _note_stop(self) -> None:
        """A shutdown ends the streams' responses, whereas the kernel only closes their sockets."""
        endings = {reader.ending for reader in self._readers}
        for reader in self._readers:
            reader.ending = ""
        if SHUT_DOWN in endings or endings == {CRASHED}:
            self.last_stop = how = SHUT_DOWN if SHUT_DOWN in endings else CRASHED
            self._context.log.warn(
                "a peer has stopped", caller=__name__, remote_peer_id=self.status.id, reason=how
            )

    def _drop(self, message: Message) -> None:
        self.counters.sent_failures += 1
        self._context.log.warn(
            "dropped internal Raft message since sending buffer is full (overloaded network)",
            caller=__name__,
            message_type=MESSAGE_TYPE_NAMES[message.type],
            remote_peer_id=self.status.id,
            remote_peer_active=self.status.active,
        )
        # Defer the callback, because the caller is still processing the current batch of Raft
        # output.
        self._context.clock.call_soon(self._context.events.unreachable, self.member_id)
