"""The state machine of a watch stream: its watches, their resume points and response handling.

A watch's resume point is the revision at which the watch restarts after a reconnection. The session
does no I/O, and it keeps its watches when the caller replaces a broken gRPC stream with a new
stream:

```
watch = session.create(WatchCreateRequest(...))
session.opened()                      a new stream is open: request every watch again
for message in session.take(): send
session.received(message)             -> updates
session.check.request                 if there is a check: send this read before `received`
session.checked(response)             -> updates
session.failed(error)                 -> updates; there will be no further stream
```

Invariants:

* A resumed watch starts after the last event it delivered, so no event is lost or duplicated. If a
  watch has no start revision, the session remembers the revision at which the server created the
  watch, and resumes after that revision.
* A watch delivers nothing until its member is known to continue the watch's `History`. If the
  history was replaced, the watch ends as if it had been compacted.
* A resumed watch also asks again for the revisions that progress notifications have declared
  empty. An event among them shows that the history was replaced.
* At most one create request is in flight, because a create response does not say which request it
  belongs to.
* A watch asks for fragments only after a response was too large for one message. etcd's time to
  split a response is quadratic in the number of its events.
* A watch ends exactly once: `watch.ended` is set, and its last update gives the reason.
* A broadcast progress response (a response addressed to all watches on the stream) does not advance
  any watch's resume point. etcd before 3.5.8 can send such a response ahead of events that are
  still pending for slow watches, and resuming from its revision would skip those events.

Retries, timers and value decoding are left to the caller. Source: the behavior of etcd's client/v3
watcher.
"""

from collections import deque
from collections.abc import Callable

from petcd.client.errors import COMPACTED, EVENTS_TOO_LARGE, ClientError
from petcd.client.history import History, Reads
from petcd.transport.grpc_status import status_message
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, RangeRequest, RangeResponse
from petcd.wire.watch import (
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)

BROADCAST = -1
"""The watch ID of progress responses that apply to all watches on a stream."""
FUTURE_REVISION = "etcdserver: mvcc: required revision is a future revision"
REPLACED = "the cluster's history was replaced, as by a restore or a reset; read the keys again"
QUIET_REVISIONS_MAX = 100_000
"""How many empty revisions a resumed watch asks for again. The member has to search all of them."""


class Watch:
    """The state of one watch.

    `next_revision` is the first undelivered revision, or 0 if unknown.
    """

    __slots__ = (
        "ended",
        "history",
        "id",
        "next_revision",
        "on_created",
        "quiet",
        "refusals",
        "request",
    )

    def __init__(self, request: WatchCreateRequest, history: History) -> None:
        self.request = request
        self.history = history
        self.quiet = range(0)
        """The revisions of the last create request that are known to have no events."""
        self.next_revision = request.start_revision
        self.id: int | None = None
        self.ended = False
        self.on_created: Callable[[], None] | None = None
        """Called each time that a member has created the watch, and has passed the check."""
        self.refusals = 0
        """How many times in a row the server has rejected the request to create this watch."""


class WatchUpdate:
    """An update for one watch: new events, a progress notification or a cancellation.

    `canceled` means that the watch has ended, and `reason` is the server's explanation, which may
    be empty. `events` is None if the watch was rejected or its stream failed.
    """

    __slots__ = ("canceled", "compact_revision", "events", "header", "reason", "watch")

    def __init__(
        self,
        watch: Watch,
        header: ResponseHeader | None = None,
        events: list[Event] | None = None,
        compact_revision: int = 0,
        canceled: bool = False,
        reason: str = "",
    ) -> None:
        self.watch = watch
        self.header = header or ResponseHeader()
        self.events = events
        self.compact_revision = compact_revision
        self.canceled = canceled
        self.reason = reason

    @property
    def message(self) -> str:
        """The server's reason for ending the watch, without the `rpc error: code = ... desc = `
        prefix that etcd adds when it rejects a watch."""
        return status_message(self.reason)

    @property
    def is_progress(self) -> bool:
        """Whether this update is a progress notification.

        A progress notification has no events. It reports that the watch has no further events up to
        `header.revision`.
        """
        return not (self.events or self.canceled or self.compact_revision) and bool(
            self.header.revision
        )


class Broadcast(WatchUpdate):
    """The response to a progress request, which the server addresses to all watches."""

    __slots__ = ()


class Replaced(WatchUpdate):
    """Ends a watch whose history was replaced. `compact_revision` is the member's revision."""

    __slots__ = ()


class Check:
    """The history check of a watch that a member has just created. `request` is its next read."""

    __slots__ = ("header", "reads", "request", "watch")

    def __init__(self, watch: Watch, header: ResponseHeader) -> None:
        self.watch = watch
        self.header = header
        self.request = RangeRequest(
            key=watch.request.key or b"\0",
            range_end=watch.request.range_end,
            revision=min(watch.next_revision - 1, header.revision),
        )
        self.reads: Reads[bool] = watch.history.check(header, self.request)


class WatchSession:
    """Tracks the watches of one stream across reconnections.

    With `may_fragment`, a watch whose response is too large resumes with fragments.
    """

    def __init__(self, *, may_fragment: bool = False) -> None:
        self._may_fragment = may_fragment
        self.by_id: dict[int, Watch] = {}
        self.wanted: deque[Watch] = deque()
        self.check: Check | None = None
        """While a check is pending, the caller must leave the stream's messages unread."""
        self._asking: Watch | None = None
        self._out: list[WatchRequest] = []
        self._fragments: dict[int, list[Event]] = {}

    @property
    def idle(self) -> bool:
        """Whether there are no watches and no requests to send."""
        return not (self.by_id or self.wanted or self._asking or self._out)

    @property
    def is_settled(self) -> bool:
        """Whether the server has responded to the create request of every watch."""
        return self._asking is None

    # -- requests from the caller ------------------------------------------------------------------

    def create(self, request: WatchCreateRequest, history: History | None = None) -> Watch:
        """Queue a new watch.

        The request's `watch_id` must be 0, because the session manages IDs. A watch that replaces
        an earlier watch takes over its `history`.
        """
        assert not request.watch_id
        watch = Watch(request, history or History())
        self.wanted.append(watch)
        self._ask_next()
        return watch

    def request_progress(self) -> None:
        """Queue a progress request for all watches."""
        self._out.append(WatchRequest(progress_request=WatchProgressRequest()))

    def cancel(self, watch: Watch) -> None:
        """Cancel a watch. It receives no further updates."""
        watch.ended = True
        if watch in self.wanted:
            self.wanted.remove(watch)
        elif watch.id is not None:
            self._drop(watch.id)

    def pause(self, watch: Watch) -> None:
        """Cancel a watch on the server, but remember its next revision, so that `resume` can
        continue the watch from there."""
        if watch.id is not None:
            self._drop(watch.id)
            watch.id = None

    def resume(self, watch: Watch) -> None:
        """Queue a new create request for a watch that was paused, or that the server rejected."""
        watch.ended = False
        self.wanted.append(watch)
        self._ask_next()

    def use_fragments(self, *watches: Watch) -> bool:
        """Ask for fragments when `watches` are created again. Return whether that is a change."""
        whole = [watch for watch in watches if self._may_fragment and not watch.request.fragment]
        for watch in whole:
            watch.request.fragment = True
        return bool(whole)

    # -- stream input and output -------------------------------------------------------------------

    def opened(self) -> None:
        """Handle a newly opened stream: discard the state of the previous stream, and queue a
        create request for every active watch."""
        again = list(self.by_id.values())
        if self._asking is not None:
            again.append(self._asking)
        for watch in again:
            watch.id = None
        self.wanted = deque(w for w in (*again, *self.wanted) if not w.ended)
        self.by_id.clear()
        self._fragments.clear()
        self._asking = self.check = None
        self._out = [request for request in self._out if request.progress_request is not None]
        self._ask_next()

    def take(self) -> list[bytes]:
        """Return the encoded requests to send, and clear the queue."""
        out, self._out = self._out, []
        return [request.encode() for request in out]

    def received(self, message: bytes) -> list[WatchUpdate]:
        """Process one response and return the resulting updates. Raises DecodeError."""
        answer = WatchResponse.decode(message)
        if answer.created:
            return self._created(answer)
        if answer.watch_id == BROADCAST:
            return [Broadcast(watch, answer.header, []) for watch in self.by_id.values()]
        watch = self.by_id.get(answer.watch_id)
        if watch is None:
            return []  # The client cancelled the watch while this response was in flight.
        if watch.quiet.start < answer.compact_revision <= watch.quiet.stop:
            watch.history.quiet_from = answer.compact_revision  # No event has been compacted.
            self.pause(watch)
            self.resume(watch)
            return []
        if answer.cancel_reason.startswith(EVENTS_TOO_LARGE) and self.use_fragments(watch):
            self.pause(watch)
            self.resume(watch)
            return []
        if answer.canceled:
            return [self._canceled(watch, answer)]
        pieces = self._fragments.pop(answer.watch_id, None)
        if pieces is not None:
            answer.events = pieces + answer.events
        if answer.fragment:
            self._fragments[answer.watch_id] = answer.events
            return []
        return [self._delivered(watch, answer)]

    def checked(self, outcome: RangeResponse | ClientError | None) -> list[WatchUpdate]:
        """Advance the pending check with the response to its read, or with a permanent error."""
        check = self.check
        assert check is not None
        try:
            if outcome is None:
                check.request = next(check.reads)
            elif isinstance(outcome, ClientError):
                check.request = check.reads.throw(outcome)
            else:
                check.request = check.reads.send(outcome)
        except StopIteration as result:
            self.check = None
            if not result.value:
                return [self._replaced(check.watch, check.header)]
            if check.watch.on_created is not None:
                check.watch.on_created()
        except ClientError as error:
            self.cancel(check.watch)
            return [_end(check.watch, error.message)]
        return []

    def failed(self, reason: str) -> list[WatchUpdate]:
        """End every watch, because the stream has failed permanently."""
        asking = [] if self._asking is None else [self._asking]
        watches = [*self.by_id.values(), *asking, *self.wanted]
        self.by_id.clear()
        self.wanted.clear()
        self._asking = self.check = None
        return [_end(watch, reason) for watch in watches if not watch.ended]

    # -- responses ---------------------------------------------------------------------------------

    def _created(self, answer: WatchResponse) -> list[WatchUpdate]:
        watch, self._asking = self._asking, None
        self._ask_next()
        if watch is None:
            return []
        if answer.canceled or answer.watch_id == BROADCAST:
            watch.refusals += 1
            return [] if watch.ended else [_end(watch, answer.cancel_reason)]
        watch.id, watch.refusals = answer.watch_id, 0
        self.by_id[answer.watch_id] = watch
        if watch.ended:
            self._drop(answer.watch_id)
            return []
        if not watch.next_revision and answer.header is not None:
            watch.next_revision = answer.header.revision + 1
        watch.history.quiet_from = watch.history.quiet_from or watch.next_revision
        self.check = Check(watch, answer.header or ResponseHeader())
        return self.checked(None)

    def _delivered(self, watch: Watch, answer: WatchResponse) -> WatchUpdate:
        events, header = answer.events, answer.header or ResponseHeader()
        if events and (first := events[0].kv) is not None and first.mod_revision in watch.quiet:
            return self._replaced(watch, header)
        if events and (last := events[-1].kv) is not None:
            watch.next_revision = watch.history.quiet_from = last.mod_revision + 1
        elif answer.header is not None:
            watch.next_revision = max(watch.next_revision, header.revision + 1)
        watch.history.record(header.revision, events)
        return WatchUpdate(watch, header, events, answer.compact_revision)

    def _replaced(self, watch: Watch, header: ResponseHeader) -> WatchUpdate:
        self.cancel(watch)
        return Replaced(watch, header, [], max(header.revision, 1), True, REPLACED)

    def _canceled(self, watch: Watch, answer: WatchResponse) -> WatchUpdate:
        del self.by_id[answer.watch_id]
        self._fragments.pop(answer.watch_id, None)
        watch.ended = True
        if answer.compact_revision:
            reason = COMPACTED
        else:
            reason = answer.cancel_reason or FUTURE_REVISION
        return WatchUpdate(
            watch, answer.header, answer.events, answer.compact_revision, True, reason
        )

    def _ask_next(self) -> None:
        if self._asking is None and self.wanted:
            watch = self._asking = self.wanted.popleft()
            start = end = watch.next_revision
            if 0 < watch.history.quiet_from < end:
                start = max(watch.history.quiet_from, end - QUIET_REVISIONS_MAX)
            watch.request.start_revision, watch.quiet = start, range(start, end)
            self._out.append(WatchRequest(create_request=watch.request))

    def _drop(self, watch_id: int) -> None:
        watch = self.by_id.pop(watch_id, None)
        if self.check is not None and self.check.watch is watch:
            self.check = None
        self._fragments.pop(watch_id, None)
        self._out.append(WatchRequest(cancel_request=WatchCancelRequest(watch_id=watch_id)))


def _end(watch: Watch, reason: str) -> WatchUpdate:
    watch.ended = True
    return WatchUpdate(watch, canceled=True, reason=reason)
