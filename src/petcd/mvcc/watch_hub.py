"""The watch hub: delivers every change of the store to its watchers, from any start revision.

    future --(start revision reached)----> synced <--(caught up)--- cohorts, by revision
                                             |                        ^     |
                        (sink not ready)     v                        |     v  (sink not ready)
                                           parked ----(drained)-------'   parked

    synced    watchers that have all events up to `notified_revision`; `notify` sends them new ones
    cohorts   groups of unsynced watchers, each at one older revision; `catch_up_step` reads the
              history once per cohort, and merges two cohorts when they reach the same revision
    parked    watchers whose stream is blocked; each stores only its next revision
    future    watchers whose start revision does not exist yet

These invariants implement etcd's watch guarantees (ordered, unique, reliable, atomic, resumable and
bookmarkable):

* A watcher is in exactly one of these states, or has been cancelled.
* Each watcher has a position, and has been sent exactly its events below that revision. The
  position is `notified_revision + 1` for a synced watcher, the cohort's `position` for a watcher in
  a cohort, and the watcher's own `next_revision` otherwise. The position never decreases, and it is
  preserved when the watcher changes state.
* All changes reach `notify` in order and without gaps, unless the hub is told through `skip_to`
  that some revisions were skipped.
* If events are compacted before a watcher receives them, the watcher is cancelled with a response
  that reports the compact revision. Events are never skipped silently.
* The hub buffers no events, so memory use depends on the number of watchers, not on their lag.
* One `catch_up_step` reads at most SLICE_CHANGES changes, rounded up to a complete revision, and
  delivers at most about DELIVERIES_MAX events.

The hub has no timers or background tasks. When watchers fall behind, it calls the server's
`on_unsynced` callback, and the server then calls `catch_up_step` until that returns False. Each
stream's sink (`WatchSink`) handles flow control. As in etcd, events are sent as soon as they are
applied, without waiting for the backend commit.

Source: the behaviour follows server/mvcc/watchable_store.go of etcd 3.5.33. Cohorts are specific to
petcd.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, Protocol

from sortedcontainers import SortedDict

from petcd.mvcc.revision import Change
from petcd.mvcc.watch_events import EventEncoder, HeaderFactory, Part, fragments, header_field
from petcd.mvcc.watch_groups import (
    FRAGMENT,
    Outlet,
    Topic,
    Watcher,
    WatcherGroup,
    WatchSink,
    merged,
)
from petcd.mvcc.watch_stream import WatchStream
from petcd.slices import SLICE_BYTES
from petcd.wire.hot import watch_response

# The number of changes that one `catch_up_step` call reads. Reading them takes 1 to 3 ms. The
# number is lower than history.CHUNK_ROWS (the rows per backend read), so that each call reads the
# backend only once.
SLICE_CHANGES: Final = 250
# The approximate limit on deliveries per `catch_up_step` call. A delivery is one event sent to one
# watcher, and costs 0.1 to 0.3 us.
DELIVERIES_MAX: Final = 10_000
DELIVERIES_UNLIMITED: Final = 1 << 62
# The maximum number of watchers that one `catch_up_step` call cancels because the events they need
# were compacted. Cancelling one costs about 1 us.
ENDED_MAX: Final = 1_000
# Once this many bytes of responses are buffered for a watch stream, the hub passes them to the
# stream's sink (its sending side) and checks whether the sink can accept more.
FLUSH_BYTES: Final = 64 * 1024
# The size above which a watch response is split, if the watcher requested fragments. As in etcd, it
# is the default --max-request-bytes plus 512 KiB of gRPC overhead.
FRAGMENT_BYTES: Final = 1536 * 1024 + 512 * 1024


class WatchedStore(Protocol):
    """The part of the store's interface that the hub uses."""

    @property
    def revision(self) -> int: ...

    @property
    def compact_revision(self) -> int: ...

    def history(
        self, start_revision: int, end_revision: int, with_prev: bool = True
    ) -> Iterator[Change]: ...

    def prev_kv(self, change: Change) -> bytes | None: ...

    def shown(self, changes: list[Change]) -> list[Change]: ...


class WatchHub:
    """Manages all watches of a member. Create it after the store has been loaded."""

    def __init__(
        self,
        store: WatchedStore,
        header: HeaderFactory,
        on_unsynced: Callable[[], None],
        fragment_bytes: int = FRAGMENT_BYTES,
    ) -> None:
        """Create a hub for `store`.

        `header` encodes a ResponseHeader for a revision. `on_unsynced` is called when
        `catch_up_step` has work, and not again until `catch_up_step` has returned False. The
        callback must schedule `catch_up_step`, not call it directly.
        """
        self.header = header
        self.watcher_count = 0
        self.events_total = 0  # events passed to sinks, excluding filtered events
        self._store = store
        self._on_unsynced = on_unsynced
        self._fragment_bytes = fragment_bytes
        self._notified = store.revision
        self._streams: dict[WatchStream, None] = {}
        self._synced = WatcherGroup(0)
        self._cohorts: SortedDict[int, WatcherGroup] = SortedDict()
        self._future: SortedDict[int, dict[Watcher, None]] = SortedDict()
        # Round-robin cursor for `catch_up_step`, which serves one cohort (group of unsynced
        # watchers) per call. After serving a cohort, it stores here the next revision that this
        # cohort needs.
        self._last_served = 0
        self._signalled = False

    # ------------------------------------------------------------ called by the server ------------

    def open(self, sink: WatchSink) -> WatchStream:
        """Open a watch stream that sends its responses to `sink`."""
        stream = WatchStream(self, sink)
        self._streams[stream] = None
        return stream

    def notify(self, changes: list[Change]) -> None:
        """Deliver newly applied changes, which must be the next complete revisions, in order."""
        if not changes:
            return
        first, last = changes[0].revision, changes[-1].revision
        assert first == self._notified + 1, f"changes from {first} after {self._notified}"
        self._notified = last
        if self._future:
            self._wake_future(first, last)
        if self._synced.size:
            changes = self._store.shown(changes)
            topics, _ = self._synced.match(changes, DELIVERIES_UNLIMITED)
            if topics:
                self._deliver(topics, changes, 0)

    def skip_to(self, revision: int) -> None:
        """Advance to `revision` after a snapshot was installed, although `notify` was not called
        for the changes up to that revision.

        Watchers get the events that they missed from the store's history. A watcher is cancelled if
        those events have been compacted.
        """
        if revision <= self._notified:
            return
        position = self._notified + 1
        self._notified = revision
        synced, self._synced = self._synced, WatcherGroup(0)
        if synced.size:
            self._place(synced, position)
        self._wake_future(0, revision)

    def catch_up_step(self) -> bool:
        """Send the next batch of missed events to one cohort. Return whether work remains.

        A cohort is a group of unsynced watchers at the same revision. Cohorts are served
        round-robin, so a cohort that lags far behind does not delay the others.
        """
        if self._cohorts:
            index = self._cohorts.bisect_right(self._last_served)
            if index == len(self._cohorts):
                index = 0
            position, cohort = self._cohorts.popitem(index)
            if position < self._store.compact_revision:
                self._end_compacted(cohort)
            else:
                self._advance(cohort)
            self._last_served = cohort.position
        self._signalled = bool(self._cohorts)
        return self._signalled

    def progress_tick(self) -> None:
        """Notify all streams that the progress notification interval has elapsed."""
        for stream in self._streams:
            stream.progress_tick()

    # ------------------------------------------------------------ statistics ----------------------

    @property
    def revision(self) -> int:
        """The store's revision."""
        return self._store.revision

    @property
    def notified_revision(self) -> int:
        """The revision up to which synced watchers have been sent their events."""
        return self._notified

    @property
    def stream_count(self) -> int:
        """The number of open streams."""
        return len(self._streams)

    @property
    def slow_watcher_count(self) -> int:
        """The number of watchers that are catching up or waiting for a blocked stream."""
        waiting = sum(map(len, self._future.values()))
        return self.watcher_count - self._synced.size - waiting

    # ------------------------------------------------------------ called by streams ---------------

    def add(self, watcher: Watcher) -> None:
        """Start delivering events to a new watcher."""
        self.watcher_count += 1
        self._place_one(watcher, watcher.start_revision or self._store.revision + 1)

    def remove(self, watcher: Watcher) -> None:
        """Permanently stop delivering events to a watcher."""
        self.watcher_count -= 1
        watcher.ended = True
        group = watcher.group
        if group is not None:
            group.remove(watcher)
            if group.size == 0 and group is not self._synced:
                del self._cohorts[group.position]
        elif watcher in watcher.outlet.parked:
            del watcher.outlet.parked[watcher]
        else:
            waiting = self._future[watcher.next_revision]
            del waiting[watcher]
            if not waiting:
                del self._future[watcher.next_revision]

    def in_sync(self, watcher: Watcher) -> bool:
        """Return whether the watcher has been sent all its events up to `notified_revision`."""
        return watcher.group is self._synced

    def drained(self, outlet: Outlet) -> None:
        """Unblock a stream and resume each of its watchers at the first missed revision."""
        outlet.blocked = False
        parked, outlet.parked = outlet.parked, {}
        for watcher in parked:
            self._place_one(watcher, watcher.next_revision)

    def forget(self, stream: WatchStream) -> None:
        """Unregister a closed stream."""
        self._streams.pop(stream, None)

    # ------------------------------------------------------------ watcher states ------------------

    def _place_one(self, watcher: Watcher, position: int) -> None:
        """Add a watcher whose next revision to receive is `position`.

        The watcher goes to `_future` if it must wait for that revision, to `_synced` if that is the
        next revision to be notified, and to `_cohorts` if it must catch up from history.
        """
        watcher.next_revision = position
        if position > self._notified + 1:
            self._future.setdefault(position, {})[watcher] = None
        elif position > self._notified:
            self._synced.add(watcher)
        else:
            cohort = self._cohorts.get(position)
            if cohort is None:
                cohort = self._cohorts[position] = WatcherGroup(position)
            cohort.add(watcher)
            self._signal()

    def _place(self, group: WatcherGroup, position: int) -> None:
        """Put a group of watchers back into the hub, with `position` as its next revision.

        If the group has caught up, it is merged into the synced watchers. Otherwise it is stored in
        `_cohorts`, merged with any other unsynced group at that revision.
        """
        if position > self._notified:
            group.position = self._synced.position
            self._synced = merged(self._synced, group)
            return
        group.position = position
        existing = self._cohorts.get(position)
        self._cohorts[position] = group if existing is None else merged(existing, group)
        self._signal()

    def _wake_future(self, first: int, last: int) -> None:
        """Activate the waiting watchers whose start revision is at or before `last`.

        `first` is the revision that the synced watchers receive next.
        """
        while self._future and self._future.peekitem(0)[0] <= last:
            position, waiting = self._future.popitem(0)
            for watcher in waiting:
                if position == first:
                    self._synced.add(watcher)
                else:
                    self._place_one(watcher, position)

    def _park(self, watcher: Watcher, missed_revision: int) -> None:
        """Take a watcher out of its group until its blocked stream has drained."""
        group = watcher.group
        assert group is not None, watcher.watch_id
        group.remove(watcher)
        watcher.next_revision = missed_revision
        watcher.outlet.parked[watcher] = None

    def _signal(self) -> None:
        if not self._signalled:
            self._signalled = True
            self._on_unsynced()

    # ------------------------------------------------------------ catching up

    def _advance(self, cohort: WatcherGroup) -> None:
        """Send the next batch of missed events to a group that was just taken out of `_cohorts`."""
        limit = self._notified + 1
        if self._cohorts:
            index = self._cohorts.bisect_right(cohort.position)
            if index < len(self._cohorts):
                limit = min(limit, self._cohorts.peekitem(index)[0])
        changes, position = self._read(cohort, limit)
        changes = self._store.shown(changes)
        topics, not_matched = cohort.match(changes, DELIVERIES_MAX)
        if topics:
            self._deliver(topics, changes, self._notified)
        cohort.position = not_matched or position
        if cohort.size:
            self._place(cohort, cohort.position)

    def _read(self, cohort: WatcherGroup, limit: int) -> tuple[list[Change], int]:
        """Read one batch of changes from `cohort.position` on, stopping before revision `limit`.

        The batch contains only complete revisions. Returns the changes and the next revision to
        read.
        """
        changes: list[Change] = []
        left = SLICE_BYTES
        for change in self._store.history(cohort.position, limit, cohort.prev_kv_count > 0):
            is_full = left <= 0 or len(changes) >= SLICE_CHANGES
            if is_full and change.revision != changes[-1].revision:
                return changes, change.revision
            changes.append(change)
            left -= len(change.kv)
        return changes, limit

    def _end_compacted(self, cohort: WatcherGroup) -> None:
        """Cancel the watchers of a group because the next revision that they need has been
        compacted. One call cancels at most ENDED_MAX watchers."""
        compact_revision = self._store.compact_revision
        header = self.header(0)
        for watcher in cohort.watchers()[:ENDED_MAX]:
            cohort.remove(watcher)
            watcher.ended = True
            self.watcher_count -= 1
            watcher.outlet.sink.send(
                watch_response(header, watcher.watch_id, b"", False, True, compact_revision)
            )
        if cohort.size:
            self._cohorts[cohort.position] = cohort

    # ------------------------------------------------------------ delivery ------------------------

    def _deliver(self, topics: list[Topic], changes: list[Change], revision: int) -> None:
        """Send the matched changes to the watchers.

        Each response header carries `revision`, or the revision of the response's last event if
        `revision` is 0.
        """
        encoder = EventEncoder(changes, self._store.prev_kv)
        heads: dict[int, bytes] = {}
        touched: list[Outlet] = []
        for topic in topics:
            hits, topic.hits = topic.hits, []
            for options, watchers in list(topic.members.items()):
                for part in encoder.parts(hits, options):
                    if not watchers:
                        break  # all these watchers are blocked, so skip the remaining events
                    shown = revision or part.last
                    head = heads.get(shown)
                    if head is None:
                        head = heads[shown] = header_field(self.header(shown))
                    if options & FRAGMENT:
                        self._push_fragments(watchers, head, part, touched)
                    else:
                        self._push(watchers, head, part, touched)
        for outlet in touched:
            outlet.flush()

    def _push(
        self, watchers: dict[Watcher, None], head: bytes, part: Part, touched: list[Outlet]
    ) -> None:
        """Buffer a response with the events of `part` for each watcher.

        Watchers whose stream is blocked are paused until the stream has drained.
        """
        events = part.events[0] if len(part.events) == 1 else b"".join(part.events)
        responses_max = FLUSH_BYTES // (len(head) + len(events)) + 1
        missed: list[Watcher] = []
        for watcher in watchers:
            outlet = watcher.outlet
            out = outlet.out
            if not out:
                if outlet.blocked or not outlet.sink.ready():
                    outlet.blocked = True
                    missed.append(watcher)
                    continue
                touched.append(outlet)
            watcher.quiet = False
            out.append(head + watcher.id_field + events)
            if len(out) >= responses_max:
                outlet.flush()
        self.events_total += len(part.events) * (len(watchers) - len(missed))
        for watcher in missed:
            self._park(watcher, part.first)

    def _push_fragments(
        self, watchers: dict[Watcher, None], head: bytes, part: Part, touched: list[Outlet]
    ) -> None:
        """Buffer the events of `part` for each watcher, as `_push` does, but split a response that
        is too large into fragments."""
        missed: list[Watcher] = []
        for watcher in watchers:
            outlet = watcher.outlet
            if not outlet.out:
                if outlet.blocked or not outlet.sink.ready():
                    outlet.blocked = True
                    missed.append(watcher)
                    continue
                touched.append(outlet)
            watcher.quiet = False
            outlet.out += fragments(head + watcher.id_field, part.events, self._fragment_bytes)
            if len(outlet.out) * len(head) + sum(map(len, part.events)) > FLUSH_BYTES:
                outlet.flush()
        self.events_total += len(part.events) * (len(watchers) - len(missed))
        for watcher in missed:
            self._park(watcher, part.first)
