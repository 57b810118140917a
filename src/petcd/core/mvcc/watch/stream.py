"""One client's watch stream, which multiplexes any number of watches by their IDs.

    create --> "created" --> events ... --> cancel           --> "canceled"
                                        '-> history compacted --> "canceled" + compact_revision
    create --> rejected: one response with "created", "canceled", watch_id -1 and a reason

Invariants:

* Control responses ("created", "canceled" and progress notifications) and events are sent on the
  stream in the order in which they occur. A watch sends nothing before its "created" response or
  after its "canceled" response.
* An ID belongs to a watch from its creation until the client cancels it. As in etcd, a watch that
  was cancelled by a compaction keeps its ID until the client cancels it too.
* A progress notification guarantees that all events up to its revision have been sent.

The caller handles gRPC, timers and permissions. To deny a watch, the caller passes the reason as
the `refusal` argument of `receive` or `create`.

Source: etcd 3.5.33, server/etcdserver/api/v3rpc/watch.go and server/mvcc/watcher.go.
"""

from collections.abc import Generator, Iterator
from typing import Final, Protocol

from petcd.base import steps
from petcd.base.memory_budget import MemoryBudget
from petcd.core.mvcc.watch.events import HeaderFactory
from petcd.core.mvcc.watch.groups import FRAGMENT, NO_DELETE, NO_PUT, PREV_KV, Outlet, Watcher
from petcd.core.mvcc.watch.output import WatchOutput, WatchSink
from petcd.wire.fast.hot import watch_response
from petcd.wire.watch import FilterType, WatchCreateRequest, WatchRequest

# The ID in responses that belong to no watch: rejections and stream-wide progress notifications.
NO_WATCH_ID: Final = -1

# Clients compare cancel reasons with these exact strings.
REASON_COMPACTED: Final = "etcdserver: mvcc: required revision has been compacted"
REASON_EMPTY_RANGE: Final = "mvcc: watcher range is empty"
REASON_DUPLICATE_ID: Final = "mvcc: duplicate watch ID provided on the WatchStream"


class Watching(Protocol):
    """The part of the hub's interface that a stream uses."""

    @property
    def revision(self) -> int:
        """The store's revision."""
        ...

    @property
    def notified_revision(self) -> int:
        """The revision up to which synced watchers have been sent their events."""
        ...

    @property
    def header(self) -> HeaderFactory:
        """Encodes a ResponseHeader for a revision."""
        ...

    @property
    def memory(self) -> MemoryBudget:
        """The member's memory budget."""
        ...

    @property
    def departures(self) -> int:
        """A counter that increases whenever a watcher may have stopped being synced."""
        ...

    def run(self, steps: Generator[None]) -> None:
        """Run the first step of a task now, and its other steps later."""
        ...

    def add(self, watcher: Watcher) -> None:
        """Start delivering events to a new watcher."""
        ...

    def remove(self, watcher: Watcher) -> None:
        """Permanently stop delivering events to a watcher."""
        ...

    def in_sync(self, watcher: Watcher) -> bool:
        """Return whether the watcher has been sent all its events up to `notified_revision`."""
        ...

    def resume(self, outlet: Outlet) -> None:
        """Resume delivery to a stream that can accept responses again."""
        ...

    def forget(self, stream: WatchStream) -> None:
        """Unregister a closed stream."""
        ...


class WatchStream:
    """Handles the watch requests of one client stream. Created by ``WatchHub.open``."""

    __slots__ = ("_created", "_hub", "_is_checking", "_next_id", "_outlet", "_output", "_watchers")

    def __init__(self, hub: Watching, sink: WatchSink, holder: object) -> None:
        self._hub = hub
        self._outlet = Outlet(WatchOutput(sink, hub.memory.watches, holder))
        self._output = self._outlet.output
        self._watchers: dict[int, Watcher] = {}
        self._next_id = 0
        self._created = 0  # the number of watches that were ever created
        self._is_checking = False  # whether a progress request is being handled

    def __len__(self) -> int:
        """Return the number of watch IDs in use."""
        return len(self._watchers)

    # ------------------------------------------------------------ client requests -----------------

    def receive(self, request: WatchRequest, refusal: str = "") -> None:
        """Handle a client request. An empty request, or any request after `close`, is ignored.

        `refusal` is the reason for denying a create request, or "" if the request is permitted.
        """
        if self._output.is_closed:
            return
        if request.create_request is not None:
            self.create(request.create_request, refusal)
        elif request.cancel_request is not None:
            self.cancel(request.cancel_request.watch_id)
        elif request.progress_request is not None:
            self.progress()

    def create(self, request: WatchCreateRequest, refusal: str = "") -> int:
        """Create a watch and send the client the "created" response.

        Returns the watch's ID, or NO_WATCH_ID if the request was rejected.
        """
        key = request.key or b"\0"
        end: bytes | None = request.range_end or None
        if end == b"\0":
            end = b""
        if request.start_revision < 0:
            return self._reject(REASON_COMPACTED)
        if refusal:
            return self._reject(refusal)
        if end and key >= end:
            return self._reject(REASON_EMPTY_RANGE)
        watch_id = request.watch_id or self._free_id()
        if watch_id in self._watchers:
            return self._reject(REASON_DUPLICATE_ID)
        watcher = Watcher(
            watch_id,
            key,
            end,
            request.start_revision,
            options_of(request),
            self._outlet,
            request.progress_notify,
        )
        self._watchers[watch_id] = watcher
        self._created += 1
        self._respond(watch_id, created=True)
        self._hub.add(watcher)
        return watch_id

    def watchers(self) -> list[Watcher]:
        """Return the stream's watchers, including those that the server has cancelled."""
        return list(self._watchers.values())

    def ranges(self) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield (watch ID, key, range end) for each active watch.

        The range end has the format of WatchCreateRequest: empty for a single key, and a zero byte
        for no upper bound. The caller may cancel watches during the iteration.
        """
        for watcher in self.watchers():
            if not watcher.ended:
                end = b"" if watcher.end is None else watcher.end or b"\0"
                yield watcher.watch_id, watcher.key, end

    def cancel(self, watch_id: int, reason: str = "") -> None:
        """Cancel a watch and send the client the "canceled" response. If no watch has this ID,
        nothing is sent.

        `reason` is set when the server, not the client, cancels the watch.
        """
        watcher = self._watchers.pop(watch_id, None)
        if watcher is None:
            return
        if not watcher.ended:
            self._hub.remove(watcher)
        self._respond(watch_id, canceled=True, reason=reason)

    def progress(self) -> None:
        """Send a progress notification for the whole stream, but only if every active watch has
        been sent all its events up to the current revision."""
        if not self._is_checking:
            self._hub.run(self._progress_steps())

    # ------------------------------------------------------------ called by the server ------------

    def progress_tick(self, watcher: Watcher) -> None:
        """Send the periodic progress notification for one of this stream's watchers.

        A watch is notified if it requested notifications, is synced, and has had no events since
        the last tick.
        """
        if watcher.wants_progress and not watcher.ended:
            if watcher.quiet and self._may_progress(watcher):
                self._send_progress(watcher.watch_id)
            watcher.quiet = True

    def drained(self) -> None:
        """Resume delivery, because the sink is ready again."""
        output = self._output
        if output.is_blocked and not output.is_closed:
            output.is_blocked = False
            self._hub.resume(self._outlet)

    def close(self) -> None:
        """Remove all watches without responding, after the client disconnects. Idempotent."""
        if not self._output.is_closed:
            self._output.close()
            self._hub.forget(self)
            self._hub.run(self._close_steps())

    # ------------------------------------------------------------ internals -----------------------

    def _progress_steps(self) -> Generator[None]:
        """Check the watchers for `progress`.

        Nothing is sent if a watcher that was already checked may have fallen behind since then.
        """
        hub, is_active = self._hub, False
        before = hub.departures + self._created
        for count, watcher in enumerate(self.watchers(), 1):
            if not watcher.ended:
                if not self._may_progress(watcher):
                    return
                is_active = True
            if count % steps.STEP_KEYS == 0:
                self._is_checking = True
                yield
                self._is_checking = False
        if is_active and hub.departures + self._created == before:
            self._send_progress(NO_WATCH_ID)

    def _close_steps(self) -> Generator[None]:
        count = 0
        while self._output.drop_first() or self._watchers:
            if self._watchers:
                watcher = self._watchers.popitem()[1]
                if not watcher.ended:
                    self._hub.remove(watcher)
            count += 1
            if count % steps.STEP_KEYS == 0:
                yield

    def _free_id(self) -> int:
        """Allocate the next automatic watch ID, skipping IDs that are in use.

        An ID is valid only on its stream, and the counter only increases, so no automatic ID
        repeats.
        """
        while self._next_id in self._watchers:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _may_progress(self, watcher: Watcher) -> bool:
        # A watch must not be sent a progress revision that is below its start revision.
        hub = self._hub
        return hub.in_sync(watcher) and hub.notified_revision >= watcher.start_revision

    def _send_progress(self, watch_id: int) -> None:
        if self._output.is_ready():
            header = self._hub.header(self._hub.notified_revision)
            self._output.send(watch_response(header, watch_id, b""))

    def _reject(self, reason: str) -> int:
        self._respond(NO_WATCH_ID, created=True, canceled=True, reason=reason)
        return NO_WATCH_ID

    def _respond(
        self, watch_id: int, created: bool = False, canceled: bool = False, reason: str = ""
    ) -> None:
        header = self._hub.header(self._hub.revision)
        self._output.send(watch_response(header, watch_id, b"", created, canceled, 0, reason))


def options_of(request: WatchCreateRequest) -> int:
    """Return the request's options as a bit mask of NO_PUT, NO_DELETE, PREV_KV and FRAGMENT.

    The bits are defined in ``groups``. Unknown filters are ignored.
    """
    options = 0
    if FilterType.NOPUT in request.filters:
        options |= NO_PUT
    if FilterType.NODELETE in request.filters:
        options |= NO_DELETE
    if request.prev_kv:
        options |= PREV_KV
    if request.fragment:
        options |= FRAGMENT
    return options
