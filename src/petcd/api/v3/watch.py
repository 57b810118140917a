"""etcdserverpb.Watch: a stream that carries many watches.

The store's `WatchHub` routes the events. This module writes them to the gRPC call and tells the hub
when the client is not keeping up. Once STREAM_QUEUE_BYTES bytes are queued for a client, the hub
buffers a bounded backlog and then pauses that stream's watches. When the queue has drained, the
watches read the events that they missed from the store's history.

While authentication is enabled, a watch requires read permission for its range. The
`watch_permissions` module cancels the watch when the user loses that permission or password.
"""

from collections import deque
from collections.abc import Callable

from petcd.api.errors import OUT_OF_RANGE, status_of
from petcd.api.service_host import Host
from petcd.api.v3.credentials import TokenHold
from petcd.api.v3.watch_permissions import WatchPermissions, range_to_watch
from petcd.base.memory_budget import Account, holder_of
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.mvcc.watch.stream import REASON_COMPACTED
from petcd.transport.grpc_status import status_text
from petcd.transport.http2.call import Call
from petcd.transport.limits import STREAM_OUTPUT_HIGH_BYTES
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.codec import DecodeError
from petcd.wire.watch import WatchRequest

Rejected = Callable[[Call, int, str], None]

# A stream accepts no more events once this many bytes are waiting to be sent to its client.
STREAM_QUEUE_BYTES = 1024 * 1024
# The limit that applies instead while the memory budget admits nothing more for the connection. At
# this size the transport also stops reading the stream's requests.
STREAM_QUEUE_BYTES_MIN = STREAM_OUTPUT_HIGH_BYTES + 1
REASON_NO_MEMORY = "petcd: the member is almost out of memory and accepts no new watch; retry later"


class CallSink:
    """Writes the responses of a watch stream to its gRPC call.

    The call's unsent bytes are charged to `account`, until the caller calls `settle(0)`.
    """

    __slots__ = ("_account", "_call", "_charged_bytes", "_holder")

    def __init__(self, call: Call, account: Account) -> None:
        self._call = call
        self._account = account
        self._holder = holder_of(call)
        self._charged_bytes = 0

    def ready(self) -> bool:
        """Return whether the send queue has space for more responses."""
        queued_bytes, account = self._call.queued_bytes, self._account
        if queued_bytes != self._charged_bytes:
            self.settle(queued_bytes)
        if queued_bytes < STREAM_QUEUE_BYTES_MIN:
            return True
        return queued_bytes < STREAM_QUEUE_BYTES and account.admits(self._holder, 0)

    def settle(self, queued_bytes: int) -> None:
        """Set the number of bytes that this stream is charged for."""
        self._account.charge(self._holder, queued_bytes - self._charged_bytes)
        self._charged_bytes = queued_bytes

    def send_many(self, responses: list[bytes]) -> None:
        """Send several encoded responses, in order."""
        self._call.send_many(responses)

    def preview(self, events: bytes) -> bool:
        """Show the events of a large response to a call that must measure them as JSON."""
        measure = getattr(self._call, "measure_part", None)
        if measure is not None:
            measure(events)
        return measure is not None

    def begin(self, head: bytes, events_bytes: int) -> None:
        """Start a large response with its encoded fields other than the events."""
        self._call.begin_message(len(head) + events_bytes)
        self._call.send_part(head)

    def send_part(self, events: bytes) -> None:
        """Send the next events of a large response."""
        self._call.send_part(events)


class WatchService:
    """Handler of the Watch service. `rejected` gets the errors that end only one watch."""

    def __init__(self, hub: WatchHub, host: Host, rejected: Rejected = lambda *_: None) -> None:
        self._rejected = rejected
        self._hub = hub
        self._host = host
        self._permissions = WatchPermissions(host)
        self.streams = self._permissions.streams  # each open stream, with its call

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.serve(rpcs.WATCH, Watch=self.watch)

    def refresh(self) -> None:
        """Recheck the watches' permissions if users or roles changed.

        Call this after applying entries.
        """
        self._permissions.refresh()

    def watch(self, call: Call) -> None:
        """Handle Watch."""
        _Requests(self._hub, self._host, self._permissions, call, self._rejected)


class _Requests:
    """Processes the requests of one stream in order. Later requests wait while a permission check
    is pending."""

    __slots__ = (
        "_call",
        "_host",
        "_is_busy",
        "_is_checking",
        "_memory",
        "_permissions",
        "_rejected",
        "_sink",
        "_stream",
        "_token",
        "_waiting",
    )

    def __init__(
        self,
        hub: WatchHub,
        host: Host,
        permissions: WatchPermissions,
        call: Call,
        rejected: Rejected,
    ) -> None:
        self._rejected = rejected
        self._call = call
        self._host = host
        self._permissions = permissions
        self._memory = hub.memory
        self._sink = CallSink(call, hub.memory.watches)
        self._stream = hub.open(self._sink, holder_of(call))
        self._token = TokenHold(host, call)
        self._waiting: deque[WatchRequest] = deque()
        self._is_checking = self._is_busy = False
        permissions.streams[self._stream] = call
        # As in etcd, a client that half-closes the stream keeps receiving events until it cancels
        # the call.
        call.on_message = self._receive
        call.on_cancel = self._close
        call.on_drain = self._drained

    def _receive(self, body: bytes) -> None:
        try:
            self._waiting.append(WatchRequest.decode(body))
        except DecodeError as error:
            self._close()
            self._call.finish(*status_of(error))
            return
        self._proceed()
        if self._is_checking and not self._call.read_paused:
            self._call.pause_reading()

    def _proceed(self) -> None:
        """Process queued requests until one has to wait for a permission check."""
        if self._is_busy:
            return
        self._is_busy = True
        while self._waiting and not self._is_checking:
            request = self._waiting.popleft()
            start = request.create_request.start_revision if request.create_request else 0
            if 0 < start < self._host.member.store.compact_revision:
                self._rejected(self._call, OUT_OF_RANGE, REASON_COMPACTED)
            if request.create_request is not None and self._memory.is_short:
                self._stream.receive(request, REASON_NO_MEMORY)
            elif request.create_request is not None and self._host.callers.are_checked:
                self._create_if_allowed(request)
            else:
                self._stream.receive(request)
        self._is_busy = False

    def _create_if_allowed(self, request: WatchRequest) -> None:
        assert request.create_request is not None
        keys = range_to_watch(request.create_request)
        check_range = self._host.member.applier.access.check_range
        # Clear the cached identity, so that the token is validated again for the new watch. If the
        # token is invalid, only the new watch is rejected: the callback `checked` below restores
        # the old identity from `call.context`, so the stream's existing watches continue.
        call = self._call
        call.context, call.identity = call.identity, None

        def checked(rejection: Exception | None = None) -> None:
            self._is_checking = False
            call.identity = call.identity or call.context
            reason = "" if rejection is None else status_text(*status_of(rejection))
            if rejection is None:
                self._permissions.note_login(call)
            else:
                self._rejected(call, *status_of(rejection))
            self._stream.receive(request, reason)
            if self._call.read_paused:
                self._call.resume_reading()
            self._proceed()

        self._is_checking = True
        self._host.callers.admit(self._call, lambda who: check_range(who, *keys), checked, checked)

    def _drained(self) -> None:
        self._sink.settle(0)
        self._stream.drained()

    def _close(self) -> None:
        self._token.release()
        self._sink.settle(0)
        self._permissions.streams.pop(self._stream, None)
        self._permissions.forget_login(self._call)
        self._stream.close()
