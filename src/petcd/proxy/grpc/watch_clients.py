"""One client's Watch stream on the gRPC proxy.

The proxy behaves as a member would: it assigns watch IDs and rejects requests by the same rules,
and sends nothing for a watch before its "created" response or after its "canceled" response. If a
client reads too slowly, its watches are paused until the send buffer drains, and then resume from
where they stopped.
"""

import re
from collections.abc import Callable

from petcd.proxy.grpc.shared_watches import (
    NO_WATCH_ID,
    MemberWatch,
    Selection,
    SharedResponse,
    SharedWatches,
    revision_of,
)
from petcd.transport.grpc_status import INTERNAL, UNAVAILABLE
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.header import ResponseHeader
from petcd.wire.watch import EncodedWatchResponse, WatchCreateRequest, WatchRequest, WatchResponse

QUEUED_BYTES_MAX = 1 << 20
"""The proxy pauses a client's watches when this many bytes are waiting to be sent on the client's
stream. Members use the same limit."""
REASON_DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream"
_STATUS_PREFIX = re.compile(r"\Arpc error: code = \w+ desc = ")
_STALE_CREDENTIALS = (
    "etcdserver: invalid auth token",
    "etcdserver: revision of auth store is old",
    "etcdserver: user name is empty",
)
"""Reasons for rejecting a watch that the client can fix by authenticating again."""


def plain_reason(cancel_reason: str) -> str:
    """Remove the `rpc error: code = ... desc = ` prefix from a member's `cancel_reason`, if any."""
    return _STATUS_PREFIX.sub("", cancel_reason)


class ClientWatch:
    """One watch on a client's stream. Implements the `shared_watches.ClientWatch` protocol."""

    __slots__ = (
        "asked_id",
        "is_cancelled",
        "is_created",
        "is_over",
        "position",
        "selection",
        "source",
        "stream",
        "takes_fragments",
        "wants_progress",
        "watch_id",
    )

    def __init__(self, stream: WatchClient, request: WatchCreateRequest) -> None:
        self.stream = stream
        self.selection = Selection(
            request.key, request.range_end, frozenset(request.filters), request.prev_kv
        )
        self.position = request.start_revision
        self.wants_progress = request.progress_notify
        self.takes_fragments = request.fragment
        self.asked_id = request.watch_id
        self.watch_id = NO_WATCH_ID
        self.is_cancelled = False
        """Whether the client asked to cancel the watch while the member was still creating it."""
        self.is_created = False
        self.is_over = False
        self.source: MemberWatch | None = None

    def created(self, response: EncodedWatchResponse) -> bool:
        return self.stream.created(self, response)

    def refused(self, response: EncodedWatchResponse) -> None:
        # An etcd member starts the cancel reason with "rpc error: code = ... desc = ". etcd's proxy
        # does not, so remove that prefix.
        reason = plain_reason(response.cancel_reason)
        self.stream.refused(self, response.header, reason, response.compact_revision)

    def take(self, response: SharedResponse) -> None:
        pieces = [response]
        if self.takes_fragments:
            pieces = response.fragments(self.stream.fragment_bytes_max)
        for piece in pieces:
            self.stream.send(piece.encoded(self.watch_id), revision_of(piece.message))

    def has_all_until(self, revision: int) -> bool:
        """Return whether the client may be told that this watch has progressed to `revision`.

        The caller guarantees that the member has sent all events up to `revision`. The result is
        False if the watch is paused, is still being created on the member, or starts after
        `revision + 1`.
        """
        source = self.source
        return source is not None and source.is_created and self.position <= revision + 1

    def ended(self, response: EncodedWatchResponse) -> None:
        reason = plain_reason(response.cancel_reason)
        if reason in _STALE_CREDENTIALS:
            # The token expired, or a restart invalidated it, before the proxy recreated the watch.
            # UNAVAILABLE makes the client reconnect, authenticate and resume from its revision.
            self.stream.call.end(UNAVAILABLE, f"httpproxy: cannot resume the watch: {reason}")
            return
        self.is_over = True  # The watch's ID stays in use until the client also cancels the watch.
        response.created, response.watch_id = False, self.watch_id
        self.stream.send(response.encode())


class WatchClient:
    """A client's Watch stream and its watches, by watch ID."""

    __slots__ = (
        "_creating",
        "_is_full",
        "_next_id",
        "_saw",
        "_shared",
        "_watches",
        "call",
        "fragment_bytes_max",
    )

    def __init__(
        self,
        call: Call,
        shared: SharedWatches,
        fragment_bytes_max: int,
        saw: Callable[[str, int], None],
    ) -> None:
        """`saw` is called with the client's address and each revision sent to the client."""
        self.call = call
        self._saw = saw
        self.fragment_bytes_max = fragment_bytes_max
        self._shared = shared
        self._watches: dict[int, ClientWatch] = {}
        self._creating: set[ClientWatch] = set()
        self._next_id = 0
        self._is_full = False
        call.on_message = self._receive
        call.on_drain = self._drained

    def close(self) -> None:
        """Remove all watches after the client has disconnected or its stream has ended."""
        for watch in (*self._watches.values(), *self._creating):
            self._shared.remove(watch)
        self._watches.clear()
        self._creating.clear()
        self._shared.cancel_progress(self._send_progress)

    # -- requests from the client ------------------------------------------------------------------

    def _receive(self, message: bytes) -> None:
        try:
            request = WatchRequest.decode(message)
        except DecodeError as error:
            self.call.end(INTERNAL, f"grpc: error unmarshalling request: {error}")
            return
        if request.create_request is not None:
            watch = ClientWatch(self, request.create_request)
            self._creating.add(watch)
            self._shared.add(watch)
        elif request.cancel_request is not None:
            self._cancel(request.cancel_request.watch_id)
        elif request.progress_request is not None:
            self._shared.request_progress(self._send_progress)

    def _cancel(self, watch_id: int) -> None:
        watch = self._watches.pop(watch_id, None)
        if watch is not None:
            self._shared.remove(watch)
            response = WatchResponse(header=self._shared.header, watch_id=watch_id, canceled=True)
            self.send(response.encode())
        elif watch_id:
            for creating in self._creating:
                creating.is_cancelled |= creating.asked_id == watch_id

    def _send_progress(self, header: ResponseHeader) -> None:
        """Send a progress notification, but only if every watch is up to date with
        `header.revision`."""
        watches = [watch for watch in self._watches.values() if not watch.is_over]
        if watches and all(watch.has_all_until(header.revision) for watch in watches):
            self.send(WatchResponse(header=header, watch_id=NO_WATCH_ID).encode())

    # -- results of create requests ----------------------------------------------------------------

    def created(self, watch: ClientWatch, response: EncodedWatchResponse) -> bool:
        """Confirm to the client that a watch was created, and return True.

        If the client asked for a watch ID that is already in use, reject the watch instead and
        return False.
        """
        if watch.asked_id in self._watches and watch.asked_id:
            self.refused(watch, response.header, REASON_DUPLICATE_ID)
            return False
        self._creating.discard(watch)
        watch.watch_id = watch.asked_id or self._free_id()
        watch.is_created = True
        self._watches[watch.watch_id] = watch
        confirmation = WatchResponse(header=response.header, watch_id=watch.watch_id, created=True)
        self.send(confirmation.encode(), revision_of(response))
        if watch.is_cancelled:
            self._cancel(watch.watch_id)
        return True

    def refused(
        self,
        watch: ClientWatch,
        header: ResponseHeader | None,
        reason: str,
        compact_revision: int = 0,
    ) -> None:
        """Send the client the response that rejects a watch."""
        self._creating.discard(watch)
        response = WatchResponse(
            header=header,
            watch_id=NO_WATCH_ID,
            created=True,
            canceled=True,
            cancel_reason=reason,
            compact_revision=compact_revision,
        )
        self.send(response.encode())

    def _free_id(self) -> int:
        """Allocate the next watch ID, skipping IDs that the client chose itself.

        An ID is valid only on its stream, and the counter only increases, so no such ID repeats.
        """
        while self._next_id in self._watches:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    # -- sending -----------------------------------------------------------------------------------

    def send(self, message: bytes, revision: int = 0) -> None:
        """Send a response, and pause all watches if the send buffer is full."""
        self._saw(self.call.peer, revision)
        self.call.send(message)
        if self.call.queued_bytes >= QUEUED_BYTES_MAX:
            self._is_full = True
            for watch in self._watches.values():
                self._shared.remove(watch)

    def _drained(self) -> None:
        if self._is_full:
            self._is_full = False
            for watch in self._watches.values():
                # A watch that already has a `source` (a watch on the member) was created during the
                # pause, and must not be added again.
                if not watch.is_over and watch.source is None:
                    self._shared.add(watch)
