"""The watch hub: delivers every change of the store to its watchers, from any start revision.

                synced <--(caught up)--- cohorts, by revision
                  |                        ^     |
    (stream full) v                        |     v  (stream full, or no memory)
                parked ----(drained)-------'   parked or postponed

    synced     watchers that have all events up to `notified_revision`; `notify` sends them new ones
    cohorts    groups of watchers, each at one other revision; `catch_up_step` reads the history
               once per cohort, and merges two cohorts when they reach the same revision; a cohort
               at a future revision waits until that revision exists
    searches   new watchers with a past start revision; a quiet range gets its events through the
               key index, and a busy range joins a cohort
    parked     watchers whose stream is full; each stores only its next revision
    postponed  watchers whose next response does not fit into the memory budget at present

Any work that can take longer than one step is a task, which `catch_up_step` continues. While a task
delivers events to a group, that group is neither synced nor a cohort.

These invariants implement etcd's watch guarantees (ordered, unique, reliable, atomic, resumable and
bookmarkable):

* A watcher is in exactly one of these states, or has been cancelled.
* Each watcher has a position, and has been sent exactly its events below that revision. The
  position is `notified_revision + 1` for a synced watcher, the cohort's `position` for a watcher in
  a cohort, and the watcher's own `next_revision` otherwise. The position never decreases, and it is
  preserved when the watcher changes state.
* All changes reach `notify` in order and without gaps, unless the hub is told through `skip_to`
  that some revisions were skipped.
* The store retains the events of every watcher that waits for the member, whatever is compacted.
  Only a parked watcher, which waits for its client, or a snapshot from the leader can make a
  watcher miss events. The watcher is then cancelled with a response that reports the compact
  revision. Events are never skipped silently.
* A stream's backlog is bounded (see `output`), so memory use does not grow with the lag.

The hub has no timers. When it has work, it calls the server's `on_unsynced` callback, and the
server then calls `catch_up_step` until that returns False. Each stream's sink (`WatchSink`) handles
flow control. As in etcd, events are sent as soon as they are applied, without waiting for the
backend commit.

Source: the behaviour follows server/mvcc/watchable_store.go of etcd 3.5.33. Cohorts are specific to
petcd.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Generator, Iterator
from itertools import islice
from typing import Final, Protocol

from sortedcontainers import SortedDict, SortedList

from petcd.base import steps
from petcd.base.memory_budget import MemoryBudget
from petcd.core.mvcc.errors import StoreReplaced
from petcd.core.mvcc.index import Record
from petcd.core.mvcc.revision import Change
from petcd.core.mvcc.watch.delivery import Delivery, Steps
from petcd.core.mvcc.watch.events import HeaderFactory, PrevReader
from petcd.core.mvcc.watch.groups import Outlet, Watcher, WatcherGroup
from petcd.core.mvcc.watch.output import WatchSink
from petcd.core.mvcc.watch.stream import WatchStream
from petcd.wire.fast.hot import watch_response

# The size above which a watch response is split, if the watcher requested fragments. As in etcd, it
# is the default --max-request-bytes plus 512 KiB of gRPC overhead.
FRAGMENT_BYTES: Final = 1536 * 1024 + 512 * 1024
# The position of new watchers whose start revision is compacted. It is below any compact revision.
_NEVER_RETAINED: Final = -2
# The key lookups that any search may take, which cost less than the shortest read of the history.
SEARCH_WORK_MIN = 64
# The shortest search and its delivery cost as much as this many rows of the history.
SEARCH_ROWS = 8
# Bounds the memory of the running searches, and the time by which they delay other tasks.
SEARCHES_MAX = 16
REASON_TOO_LARGE: Final = (
    "petcd: the events of revision %d are too large for the member's memory or for one message; "
    "read the keys again and watch from the current revision"
)


class WatchedStore(Protocol):
    """The part of the store's interface that the hub uses."""

    @property
    def revision(self) -> int: ...

    @property
    def compact_revision(self) -> int: ...

    def retain_for(self, oldest_needed: Callable[[], int]) -> None: ...

    def retained_revision(self) -> int: ...

    def history(
        self, start_revision: int, end_revision: int, with_prev: bool = True
    ) -> Iterator[Change]: ...

    def rows_since(self, first: int) -> int: ...

    def search_steps(
        self, key: bytes, end: bytes | None, first: int, work: int
    ) -> Generator[None, None, list[Record] | None]: ...

    def read_records(self, records: list[Record], with_prev: bool) -> Iterator[Change]: ...

    def prev_kv(self, change: Change) -> bytes | None: ...

    def shown(self, changes: list[Change]) -> list[Change]: ...


class WatchHub:
    """Manages all watches of a member. Create it after the store has been loaded."""

    def __init__(
        self,
        store: WatchedStore,
        header: HeaderFactory,
        on_unsynced: Callable[[], None],
        *,
        fragment_bytes: int = FRAGMENT_BYTES,
        memory: MemoryBudget | None = None,
    ) -> None:
        """Create a hub for `store`.

        `header` encodes a ResponseHeader for a revision. `on_unsynced` is called when
        `catch_up_step` has work, and not again until `catch_up_step` has returned False. The
        callback must schedule `catch_up_step`, not call it directly. Large responses are charged to
        `memory`.
        """
        self.header = header
        self.prev_kv: PrevReader = store.prev_kv
        self.memory = memory or MemoryBudget()
        self.fragment_bytes = fragment_bytes
        self.watcher_count = 0
        self.events_total = 0  # events passed to sinks, excluding filtered events
        self.departures = 0  # increases whenever a watcher may have stopped being synced
        self._store = store
        self._on_unsynced = on_unsynced
        self._notified = store.revision
        self._streams: dict[WatchStream, None] = {}
        self._synced = WatcherGroup(0)
        self._cohorts: SortedDict[int, WatcherGroup] = SortedDict()
        # The groups that wait for a search, by (position, key, range end).
        self._searches: OrderedDict[tuple[int, bytes, bytes | None], WatcherGroup] = OrderedDict()
        self._searching = 0  # the number of searches that are tasks
        self._postponed: dict[Watcher, None] = {}
        self._resuming: set[Outlet] = set()  # the streams for which `_resume` is running
        self._held = SortedList()  # the positions of the groups in `_searches` and in tasks
        self._tasks: deque[Steps] = deque()
        # Round-robin cursor for `catch_up_step`, which serves one cohort per call. It holds the
        # next revision that the cohort served last needs.
        self._last_served = 0
        self._task_is_next = self._oldest_is_next = self._signalled = False
        store.retain_for(self._oldest_needed)

    # ------------------------------------------------------------ called by the server ------------

    def open(self, sink: WatchSink, holder: object = None) -> WatchStream:
        """Open a watch stream that sends its responses to `sink`, on the connection `holder`."""
        stream = WatchStream(self, sink, holder)
        self._streams[stream] = None
        return stream

    def notify(self, changes: list[Change]) -> None:
        """Deliver newly applied changes, which must be the next complete revisions, in order."""
        if not changes:
            return
        first, last = changes[0].revision, changes[-1].revision
        assert first == self._notified + 1, f"changes from {first} after {self._notified}"
        if self._cohorts and first in self._cohorts:
            self._place(self._cohorts.pop(first), first)
        self._notified = last
        if self._cohorts and self._count_behind():
            self._signal()
        synced = self._synced
        if synced.size:
            delivery = Delivery(self, 0)
            steps = delivery.steps(synced, self._store.shown(changes), True)
            if _step(steps):
                self._synced = WatcherGroup(0)
                self.departures += 1
                self._run_retaining(first, self._continue(delivery, steps, synced, last + 1))

    def skip_to(self, revision: int) -> None:
        """Advance to `revision` although `notify` was not called for the changes up to it.

        The server calls this method after it has installed a snapshot or applied a large revision.
        Watchers get the events that they missed from the store's history. A watcher is cancelled if
        those events have been compacted.
        """
        if revision <= self._notified:
            return
        position = self._notified + 1
        self._notified = revision
        synced, self._synced = self._synced, WatcherGroup(0)
        self.departures += 1
        self._place(synced, position)
        if self._count_behind():
            self._signal()

    def catch_up_step(self) -> bool:
        """Do one step of a task, or start the next delivery to a cohort. Return whether work
        remains.

        Tasks and cohorts are served round-robin, so a long task or a cohort that lags far behind
        does not delay the others. The oldest cohort gets every second delivery, and absorbs the
        cohorts that it reaches, so together they read the history at most twice.
        """
        self._start_searches()
        behind = self._count_behind()
        self._task_is_next = not self._task_is_next
        if self._tasks and (self._task_is_next or not behind):
            self.run(self._tasks.popleft())
        elif behind:
            retained = self._store.retained_revision()  # while `_cohorts` still has the cohort
            self._oldest_is_next = not self._oldest_is_next
            if self._oldest_is_next or behind == 1:
                self._advance(self._cohorts.popitem(0)[1], retained)
            else:
                index = self._cohorts.bisect_right(self._last_served)
                cohort = self._cohorts.popitem(index if 0 < index < behind else 1)[1]
                self._last_served = self._advance(cohort, retained)
        self._signalled = bool(self._tasks or self._searches) or self._count_behind() > 0
        return self._signalled

    def progress_tick(self) -> None:
        """Notify all streams that the progress notification interval has elapsed."""
        self.run(self._tick_streams())

    def retry_postponed(self) -> None:
        """Resume the postponed watchers if memory has been released. Call this periodically."""
        if self._postponed and self.memory.watches.is_full:
            self.memory.watches.is_needed = True
        elif self._postponed:
            self.run(self._retry_postponed())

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
        """The number of watchers that are catching up, or waiting for their stream or memory."""
        future = sum([group.size for group in self._cohorts.values()[self._count_behind() :]])
        return self.watcher_count - self._synced.size - future

    # ------------------------------------------------------------ called by streams and deliveries

    def run(self, steps: Steps) -> None:
        """Run the first step of a task now, and its other steps from `catch_up_step`."""
        if _step(steps):
            self._tasks.append(steps)
            self._signal()

    def add(self, watcher: Watcher) -> None:
        """Start delivering events to a new watcher."""
        self.watcher_count += 1
        store = self._store
        store.retained_revision()  # a new watcher must not retain history that is already compacted
        if 0 < watcher.start_revision < store.compact_revision:
            self._place_one(watcher, _NEVER_RETAINED)
        elif not 0 < watcher.start_revision <= self._notified:
            self._place_one(watcher, watcher.start_revision or store.revision + 1)
        elif self._is_unchanged_key(watcher):
            self._place_one(watcher, self._notified + 1)
        else:
            self._queue_search(watcher, watcher.start_revision)

    def remove(self, watcher: Watcher) -> None:
        """Permanently stop delivering events to a watcher."""
        self.watcher_count -= 1
        watcher.ended = True
        group = watcher.group
        if group is None:
            watcher.outlet.parked.pop(watcher, None)
            self._postponed.pop(watcher, None)
            return
        group.remove(watcher)
        if group.size == 0 and self._cohorts.get(group.position) is group:
            del self._cohorts[group.position]

    def in_sync(self, watcher: Watcher) -> bool:
        """Return whether the watcher has been sent all its events up to `notified_revision`."""
        return watcher.group is self._synced

    def park(self, watcher: Watcher, missed_revision: int) -> None:
        """Take a watcher out of its group until its stream has drained."""
        outlet = watcher.outlet
        if not outlet.parked or missed_revision < outlet.parked_from:
            outlet.parked_from = missed_revision
        self._suspend(watcher, missed_revision, outlet.parked)

    def postpone(self, watcher: Watcher, missed_revision: int) -> None:
        """Take a watcher out of its group until memory has been released."""
        self._suspend(watcher, missed_revision, self._postponed)

    def cancel_too_large(self, watcher: Watcher, revision: int) -> None:
        """Cancel a watcher because its events of `revision` can never be sent."""
        self._cancel(watcher, self._store.revision, 0, REASON_TOO_LARGE % revision)

    def resume(self, outlet: Outlet) -> None:
        """Send the backlog of a stream, and then resume the stream's parked watchers."""
        if outlet not in self._resuming:
            self._resuming.add(outlet)
            self.run(self._resume(outlet))

    def forget(self, stream: WatchStream) -> None:
        """Unregister a closed stream."""
        self._streams.pop(stream, None)

    # ------------------------------------------------------------ watcher states ------------------

    def _place_one(self, watcher: Watcher, position: int) -> None:
        """Add a watcher, whose next revision is `position`, to the group at that position."""
        if position == self._notified + 1:
            self._synced.add(watcher)
            return
        cohort = self._cohorts.get(position)
        if cohort is None:
            cohort = self._cohorts[position] = WatcherGroup(position)
        cohort.add(watcher)
        if position <= self._notified:
            self._signal()

    def _place(self, group: WatcherGroup, position: int) -> None:
        """Put a group of watchers back into the hub, with `position` as its next revision.

        The group is merged with the synced watchers or with the cohort at that position. Watchers
        that one step cannot move are placed again later.
        """
        assert position <= self._notified + 1, (position, self._notified)
        if not group.size:
            return
        is_synced = position > self._notified
        other = self._synced if is_synced else self._cohorts.get(position)
        group.position = position
        if other is not None:
            other.position = position
            if other.size > group.size:
                group, other = other, group
            group.absorb(other, steps.STEP_ROWS)
            if other.size:
                self.departures += 1
                self._run_retaining(position, self._place_later(other, position))
        if is_synced:
            self._synced = group
        else:
            self._cohorts[position] = group
            self._signal()

    def _run_retaining(self, position: int, steps: Steps) -> None:
        """Run a task that holds a group of watchers, whose events from `position` on must stay."""
        self.run(self._retaining(position, steps))

    def _retaining(self, position: int, steps: Steps) -> Steps:
        self._held.add(position)
        yield from steps
        self._held.remove(position)

    def _oldest_needed(self) -> int:
        """Return the revision before the next event of any watcher that waits for the member."""
        positions = [(self._notified if self._synced.size else self._store.revision) + 1]
        positions += islice(self._cohorts, 1)
        positions += islice(self._held, 1)
        positions += [watcher.next_revision for watcher in self._postponed]
        positions += [outlet.parked_from for outlet in self._resuming if outlet.parked]
        return min(positions) - 1

    def _place_later(self, group: WatcherGroup, position: int) -> Steps:
        yield
        self._place(group, position)

    def _suspend(self, watcher: Watcher, revision: int, waiting: dict[Watcher, None]) -> None:
        group = watcher.group
        assert group is not None, watcher.watch_id
        group.remove(watcher)
        watcher.next_revision = revision
        waiting[watcher] = None
        self.departures += 1

    def _resume_some(self, waiting: dict[Watcher, None]) -> None:
        for watcher in list(islice(waiting, steps.STEP_ROWS)):
            del waiting[watcher]
            self._place_one(watcher, watcher.next_revision)

    def _resume(self, outlet: Outlet) -> Steps:
        output, had_backlog = outlet.output, outlet.output.last_large is not None
        while True:
            if output.send_backlog():
                yield
            elif output.is_blocked or not outlet.parked:
                break
            else:
                self._resume_some(outlet.parked)
                if outlet.parked:
                    yield
        self._resuming.remove(outlet)
        if had_backlog:
            self.retry_postponed()

    def _retry_postponed(self) -> Steps:
        for _ in range(0, len(self._postponed), steps.STEP_ROWS):
            self._resume_some(self._postponed)
            yield

    def _tick_streams(self) -> Steps:
        count = 0
        for stream in list(self._streams):
            for watcher in stream.watchers():
                stream.progress_tick(watcher)
                count += 1
                if count % steps.STEP_ROWS == 0:
                    yield

    def _cancel(self, watcher: Watcher, revision: int, compact_revision: int, reason: str) -> None:
        self.remove(watcher)
        header, watch_id = self.header(revision), watcher.watch_id
        response = watch_response(header, watch_id, b"", False, True, compact_revision, reason)
        watcher.outlet.output.send(response)

    def _count_behind(self) -> int:
        """Return the number of cohorts that have missed revisions. They sort before the others."""
        return int(self._cohorts.bisect_right(self._notified))

    def _signal(self) -> None:
        if not self._signalled:
            self._signalled = True
            self._on_unsynced()

    # ------------------------------------------------------------ catching up ---------------------

    def _is_unchanged_key(self, watcher: Watcher) -> bool:
        """Whether a watcher of one key has missed no event, as is usual for a lock's waiter."""
        if watcher.end is not None:
            return False
        key, first = watcher.key, watcher.start_revision
        return steps.finish(self._store.search_steps(key, None, first, SEARCH_WORK_MIN)) == []

    def _queue_search(self, watcher: Watcher, position: int) -> None:
        """Queue a search, unless one read of the history is cheaper than the waiting searches."""
        name = (position, watcher.key, watcher.end)
        if name not in self._searches:
            if self._store.rows_since(position) < SEARCH_ROWS * len(self._searches):
                self._place_one(watcher, position)
                return
            self._searches[name] = WatcherGroup(position)
            self._held.add(position)
        self._searches[name].add(watcher)
        self._signal()

    def _start_searches(self) -> None:
        """Start as many searches as fit in a step.

        Cohorts share their reads of the history. The waiting searches therefore share a budget of
        one key lookup per missed row.
        """
        left = steps.STEP_ITEMS
        while self._searches and left > 0 and self._searching < SEARCHES_MAX:
            (position, key, end), group = self._searches.popitem(last=False)
            work = SEARCH_WORK_MIN + self._store.rows_since(position) // (1 + len(self._searches))
            left -= work
            self._held.remove(position)
            self._run_retaining(position, self._search(group, key, end, work))

    def _search(self, group: WatcherGroup, key: bytes, end: bytes | None, work: int) -> Steps:
        """Send a range's missed events if `work` key lookups find them, and place the group."""
        store, limit = self._store, self._notified + 1
        self._searching += 1
        try:
            found = yield from store.search_steps(key, end, group.position, work)
        except StoreReplaced:
            found = None
        while found is not None and group.position < limit:
            found = [record for record in found if group.position <= record[0] < limit]
            if found:
                yield  # the rows may be large, and several searches start in one step
            if not group.size or group.position < store.retained_revision():
                break
            history = store.read_records(found, group.prev_kv_count > 0)
            changes, position = _take_revisions(history, limit)
            if position == group.position:
                break  # only a cohort delivers a large revision
            yield from Delivery(self, self._notified).steps(group, store.shown(changes), True)
            group.position = position
        self._searching -= 1
        self._place(group, group.position)

    def _advance(self, cohort: WatcherGroup, retained: int) -> int:
        """Start sending the next missed events to a group that was just taken out of `_cohorts`.

        Returns the position that the group will have after these events.
        """
        if cohort.position < retained:
            self.run(self._end_compacted(cohort))
            return cohort.position
        limit = self._notified + 1
        index = self._cohorts.bisect_right(cohort.position)
        if index < len(self._cohorts):
            limit = min(limit, self._cohorts.peekitem(index)[0])
        history = self._store.history(cohort.position, limit, cohort.prev_kv_count > 0)
        changes, position = _take_revisions(history, limit)
        delivery = Delivery(self, self._notified)
        if position == cohort.position:
            steps, position = self._deliver_large(delivery, cohort), position + 1
        else:
            steps = delivery.steps(cohort, self._store.shown(changes), True)
        if _step(steps):
            self._run_retaining(cohort.position, self._continue(delivery, steps, cohort, position))
        else:
            self._place(cohort, position)
        return position

    def _deliver_large(self, delivery: Delivery, cohort: WatcherGroup) -> Steps:
        """Read the revision `cohort.position` in batches, and deliver it as one response."""
        store, revision = self._store, cohort.position
        yield  # `_advance` has used up this step
        history = store.history(revision, revision + 1, cohort.prev_kv_count > 0)
        while cohort.size and revision >= store.retained_revision():
            changes, is_complete = _take_changes(history)
            yield from delivery.steps(cohort, store.shown(changes), is_complete)
            if is_complete:
                return
            yield
        yield from delivery.abandon()
        yield from self._end_compacted(cohort)

    def _continue(
        self, delivery: Delivery, rest: Steps, group: WatcherGroup, position: int
    ) -> Steps:
        """Finish a delivery that needs more than one step, and place `group` at `position`.

        As soon as few topics remain, the other topics go on without them. A key with very many
        watchers therefore does not delay the watchers of other keys.
        """
        is_split = False
        while True:
            unsent = delivery.unsent
            if not is_split and unsent is not None and len(unsent) <= steps.STEP_ROWS:
                is_split = True
                served, group = group, group.split_off(unsent)
                self._place(served, position)
            yield
            if not _step(rest):
                break
        self._place(group, position)

    def _end_compacted(self, cohort: WatcherGroup) -> Steps:
        """Cancel the watchers of a group whose next revision has been compacted."""
        while True:
            for watcher in cohort.watchers(steps.STEP_ROWS):
                self._cancel(watcher, 0, self._store.compact_revision, "")
            if not cohort.size:
                return
            yield


def _step(steps: Steps) -> bool:
    """Run one step. Return whether more steps remain."""
    for _ in steps:
        return True
    return False


def _take_revisions(history: Iterator[Change], limit: int) -> tuple[list[Change], int]:
    """Read one batch of complete revisions from `history`, which ends before revision `limit`.

    Returns the changes and the next revision to read. There are no changes if the first revision is
    too large for a batch.
    """
    changes: list[Change] = []
    size, bytes_max, rows_max = 0, steps.STEP_BYTES, steps.STEP_ROWS
    for change in history:
        revision = change.revision
        if size >= bytes_max or len(changes) >= rows_max:
            if revision != changes[-1].revision:
                return changes, revision
            if size >= 4 * bytes_max or len(changes) >= 2 * rows_max:
                return [c for c in changes if c.revision < revision], revision
        changes.append(change)
        size += len(change.kv)
    return changes, limit


def _take_changes(history: Iterator[Change]) -> tuple[list[Change], bool]:
    """Read one batch from `history`. Return the changes, and whether `history` has ended."""
    changes: list[Change] = []
    size, bytes_max, rows_max = 0, steps.STEP_BYTES, steps.STEP_ROWS
    for change in history:
        changes.append(change)
        size += len(change.kv)
        if size >= bytes_max or len(changes) >= rows_max:
            return changes, False
    return changes, True
