"""Reads a stream from a peer, and reconnects whenever it closes, until stopped.

```
  dialing --200--> reading --end, error, timeout--> waiting --0.1 s after the last dial--> dialing
      '-----rejected, no response---------------------^
```

As in etcd's rafthttp, the receiver dials and the sender writes messages into the response body.

After an established stream is lost, the first few dials follow each other more quickly. An exiting
process may close its listening socket after its connections, so the first dial does not always show
that the peer's port refuses connections.
"""

from collections.abc import Callable

from petcd.core.cluster import format_id
from petcd.core.cluster.lineage import NO_LINEAGE
from petcd.server.peers.rafthttp.context import Context, PeerStatus
from petcd.server.peers.rafthttp.errors import (
    ClusterIdMismatch,
    MalformedPeerData,
    MemberRemoved,
    PeerError,
    PeerRejected,
    TimelineMismatch,
)
from petcd.server.peers.rafthttp.identity import REMOVED_ID, lineage_of
from petcd.server.peers.rafthttp.responses import STREAM_OF_REMOVED, response_error
from petcd.server.peers.rafthttp.stream_kind import APPEND, StreamKind
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.server.process.loop_and_clocks import Handle
from petcd.transport.http1.client import Stream, Unreachable
from petcd.transport.http1.connection import ConnectionLost
from petcd.transport.http1.response import ResponseHeaders
from petcd.wire.doctor import CRASHED, SHUT_DOWN

DIAL_EVERY_S = 0.1
"""The interval, in seconds, between two attempts to open a stream to the peer. etcd uses the same
value."""
REDIAL_FIRST_S = 0.005
"""The interval after an established stream is lost. It doubles until it reaches `DIAL_EVERY_S`."""
ERROR_BODY_BYTES_MAX = 1024
"""The maximum number of bytes retained from the body of an error response."""


class StreamReader:
    """Opens one Raft message stream to a peer and reads the peer's messages from it.

    Call `start` and `stop` once each, and `tick` periodically.
    """

    def __init__(
        self,
        *,
        context: Context,
        peer_id: int,
        kind: StreamKind,
        picker: UrlPicker,
        status: PeerStatus,
        refused: Callable[[], None],
    ) -> None:
        """`refused` is called each time the peer's port refuses a connection."""
        self._refused = refused
        self._dial_every_s = DIAL_EVERY_S
        self._context = context
        self._peer_id = peer_id
        self._kind = kind
        self._picker = picker
        self._status = status
        self._counters = context.counters.of(peer_id)
        self._target = f"{kind.path}/{format_id(context.identity.member_id)}"
        self._stream: Stream | None = None
        self._timer: Handle | None = None
        self._stopped = False
        self.ending = ""
        """How the peer has ended the last stream. Empty while a stream is open, or if unknown."""
        self._begin("")

    def _begin(self, url: str) -> None:
        identity = self._context.identity
        self.url = url
        self._head: ResponseHeaders | None = None
        self._lineage = NO_LINEAGE
        self._is_open = False
        self._error_body = b""
        self._received_at = self._dialed_at = self._context.clock.time()
        self._decoder = self._kind.reader(identity.member_id, self._peer_id)

    @property
    def reading(self) -> bool:
        """Whether the stream is open."""
        return self._stream is not None and self._is_open

    def start(self) -> None:
        """Dial the peer immediately."""
        self._timer = None
        self._begin(self._picker.pick())
        headers = self._context.identity.headers(to=self._peer_id)
        self._stream = self._context.client.open(self.url, self._target, headers, self)

    def stop(self) -> None:
        """Close the stream and stop reconnecting."""
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
        self._close()

    def tick(self, now: float) -> None:
        """Treat the connection as failed if nothing has arrived on it within the read timeout.

        This applies both to an open stream and to an attempt to open one.
        """
        if self._stream is not None and now - self._received_at > self._context.timeouts.read_s:
            self.failed(Unreachable("i/o timeout"))

    # -- the response ------------------------------------------------------------------------------

    def head(self, head: ResponseHeaders) -> None:
        """Handle the response headers. Status 200 opens the stream."""
        self._received_at = self._context.clock.time()
        self._head, self._lineage = head, lineage_of(head)
        self._is_open = head.status == 200
        self._picker.dialed(self.url, is_refused=False)
        if self._is_open:
            self.ending = ""
            self._status.activate()
            self._log("established TCP streaming connection with remote peer")

    def body(self, data: bytes) -> None:
        """Decode and deliver the messages in a body chunk, or collect an error response's text."""
        if not self._is_open:
            self._error_body = (self._error_body + data)[:ERROR_BODY_BYTES_MAX]
            return
        # This member's timeline may have started since the peer accepted the stream.
        if self._context.identity.rejects(self._peer_id, self._lineage):
            self.failed(TimelineMismatch())
            return
        self._received_at = self._context.clock.time()
        self._counters.received_bytes += len(data)
        try:
            messages = self._decoder.feed(data)
        except MalformedPeerData as error:
            self._counters.received_failures += 1
            self.failed(error)
            return
        if messages and self._kind is APPEND:
            self._context.counters.received_appends.add(self._received_at, len(messages), len(data))
        received = self._context.received
        for message in messages:
            received(message)

    def end(self) -> None:
        """Handle the end of the response.

        If the stream was open, the peer is not marked inactive unless the next attempt to connect
        fails.
        """
        if self._is_open:
            self.ending = SHUT_DOWN
            self._log("lost TCP streaming connection with remote peer")
            self._close()
            self._schedule_dial()
        else:
            assert self._head is not None, "response ended before its headers"
            if self._head.header(REMOVED_ID):
                self._context.id_removed(self.url)
            cluster_id = self._context.identity.cluster_id
            self.failed(response_error(self._head, self._error_body, cluster_id, STREAM_OF_REMOVED))

    def failed(self, error: Exception) -> None:
        """Handle a failed dial or read: mark the peer inactive and schedule a reconnect."""
        was_open, is_refused = self._is_open, isinstance(error, ConnectionRefusedError)
        self._close()
        self._status.deactivate("read" if was_open else "dial", self._kind.name, error)
        if was_open:
            self.ending = CRASHED * isinstance(error, ConnectionLost | ConnectionResetError)
            self._log("lost TCP streaming connection with remote peer", error)
        else:
            self._picker.dialed(self.url, is_refused=is_refused)
            self._picker.unreachable(self.url)
            self._warn_of(error)
        self._schedule_dial()
        if is_refused:
            self._refused()
        elif isinstance(error, MemberRemoved):
            self._context.removed(self._peer_id, error.is_provisional)
        elif isinstance(error, ClusterIdMismatch):
            self._context.met_other_cluster(self.url)

    def _close(self) -> None:
        if self._stream is not None:
            self._stream.close()
            self._stream = None

    def _schedule_dial(self) -> None:
        if self._stopped:
            return
        clock = self._context.clock
        age_s = clock.time() - self._dialed_at
        self._timer = clock.call_later(max(self._dial_every_s - age_s, 0.0), self.start)
        if self._is_open and age_s >= DIAL_EVERY_S:
            self._dial_every_s = REDIAL_FIRST_S
        else:
            self._dial_every_s = min(2 * self._dial_every_s, DIAL_EVERY_S)

    # -- logging -----------------------------------------------------------------------------------

    def _log(self, what: str, error: Exception | None = None) -> None:
        fields: dict[str, object] = {} if error is None else {"error": str(error)}
        write = self._context.log.info if what.startswith("established") else self._context.log.warn
        write(
            what,
            caller=__name__,
            stream_reader_type=self._kind.name,
            local_member_id=format_id(self._context.identity.member_id),
            remote_peer_id=format_id(self._peer_id),
            **fields,
        )

    def _warn_of(self, error: Exception) -> None:
        """Log a rejection by the peer. Connection failures are already logged by `PeerStatus`."""
        if isinstance(error, MemberRemoved):
            if self._context.removal_is_logged:
                return
            self._context.removal_is_logged = True
        is_unavailable = isinstance(error, PeerRejected) and error.status == 503
        if isinstance(error, PeerError) and not is_unavailable:
            self._context.log.warn(
                "request sent was ignored by remote peer",
                caller=__name__,
                local_member_id=format_id(self._context.identity.member_id),
                remote_peer_id=format_id(self._peer_id),
                error=str(error),
            )
