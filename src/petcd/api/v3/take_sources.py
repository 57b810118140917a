"""Finds the free keys for `take`, and offers each of them to one call, in order of arrival.

A `Source` knows only the first free keys of its range, so its memory does not grow with the range:

    start                      cursor                    end
      |  claimed keys, `_window`  |   not looked at yet   |
      |  and `_offered`           |

Invariants, while `Sources.is_current`:

* Every free key below the cursor is in `_window` or in `_offered`. The window may also hold keys
  that are no longer free, so each key is checked when it is offered.
* A key in `_offered` has a twin in `Sources.claiming`: a call is claiming it. That call's `release`
  puts the key back, unless it was claimed.

Moving the cursor back preserves both invariants. That is the response to everything that is too
much to follow: a full window, a large revision, a snapshot. Only the current revision is read, so
compaction has no effect.

A source remembers nothing about its delayed keys, because they sort by due time: it looks at the
first one before each offer. While that key is due, the first waiting call moves it.
"""

import re
from bisect import insort
from collections import OrderedDict
from collections.abc import Callable
from typing import Final, NamedTuple

from sortedcontainers import SortedDict

from petcd.api.service_host import Host
from petcd.api.tasks import Promise
from petcd.base import steps
from petcd.base.scheduler import CLIENT
from petcd.core.mvcc.revision import PUT, Change, LargeRevision
from petcd.core.mvcc.watch.ranges import RangeIndex
from petcd.wire.kv import KeyValue

Range = tuple[bytes, bytes]
"""[start, end). An empty end means no upper bound."""

# A window holds about 100 keys of a typical length. Each key costs KEY_BYTES more than its length.
WINDOW_BYTES = 8192
KEY_BYTES: Final = 40
# The memory of a source and its index entries, without the window and the bounds of its ranges.
SOURCE_BYTES: Final = 4096
# The keys that one search looks at. A window has room for all of them, unless they are long.
SEARCH_KEYS = 32
# A call that resumes, and then proposes or responds, costs as much as looking at this many keys.
CALL_KEYS: Final = 16
# A source without calls is kept for the worker's next call, unless there are too many.
IDLE_S: Final = 60.0
IDLE_MAX: Final = 1024
# The most updates of sources for one batch of changes. Beyond that, all sources start over.
UPDATES_MAX = 4_096
# The most delayed keys in one move. It takes a further key only within these bytes.
MOVED_KEYS: Final = 32
MOVED_BYTES: Final = 256 * 1024
# While calls wait for a delayed key, the wall clock is read this often, because it can be set.
CLOCK_CHECK_S: Final = 0.1
# The offer that tells a call to move the keys that are due. No source key is empty.
MOVE: Final = b""
_DELAYED: Final = re.compile(rb"([0-9]{13})/(.+)", re.DOTALL)


class Ranges(NamedTuple):
    """What the calls of one source have in common. Delayed keys are in [end, due_end)."""

    prefix: bytes
    end: bytes
    claim_prefix: bytes
    claim_end: bytes
    due_end: bytes
    signals: tuple[Range, ...]

    def all(self) -> set[Range]:
        """Return the ranges whose changes the source sees."""
        return {(self.prefix, self.due_end), (self.claim_prefix, self.claim_end), *self.signals}

    def overlap(self, first_key: bytes, last_key: bytes) -> bool:
        """Return whether any of the ranges has a key from `first_key` to `last_key`."""
        return any(start <= last_key and (not end or first_key < end) for start, end in self.all())

    def twin(self, key: bytes) -> bytes:
        """Return the twin of a source key."""
        return self.claim_prefix + key[len(self.prefix) :]


class _Delayed(NamedTuple):
    key: bytes
    due_ms: int
    source_key: bytes


class Waiter:
    """One call's place in the queue of a source.

    Attributes:
        turn: Gets the key that the call must claim and then release, MOVE, or None if no key is
            free.
        has_moved: Whether the call has moved delayed keys. It then prefers any free key to another
            move, so that its time does not depend on the number of keys that are due.
    """

    def __init__(self, number: int, signal_revision: int) -> None:
        self.number = number
        self.signal_revision = signal_revision
        self.turn: Promise[bytes | None] = Promise()
        self.has_moved = False


class Source:
    """The first free keys of one range, and the calls that wait for them.

    Attributes:
        freed: Increases whenever a key may have become free.
        signal_revision: No signal was put after this revision.
    """

    def __init__(self, sources: Sources, host: Host, ranges: Ranges, holder: object) -> None:
        self.ranges = ranges
        self.holder = holder
        self.calls = self.freed = 0
        self._sources = sources
        self._store = host.member.store
        self.signal_revision = self._store.revision if ranges.signals else 0
        self._is_signal_known = False  # whether a call is reporting the signals to its client
        self._is_moving = False
        self._moved_keys = max(min(MOVED_KEYS, host.max_txn_ops // 2), 1)
        self._moved_bytes = min(MOVED_BYTES, host.max_request_bytes // 2)
        self._cursor = ranges.prefix
        self._window: list[bytes] = []
        self._window_bytes = 0
        self._offered: set[bytes] = set()
        self._queue: SortedDict[int, Waiter] = SortedDict()
        self._hurried: OrderedDict[Waiter, None] = OrderedDict()

    # -- keys -------------------------------------------------------------------------------------

    def changed(self, key: bytes, put_revision: int) -> None:
        """Take note of a change in one of the ranges. `put_revision` is 0 unless it was a put."""
        prefix, end, claim_prefix, claim_end, due_end, signals = self.ranges
        for start, stop in signals:
            if put_revision and start <= key and (not stop or key < stop):
                self._signal(put_revision)
        if claim_prefix <= key < claim_end:
            key = prefix + key[len(claim_prefix) :]
        elif not prefix <= key < end:
            if put_revision and end <= key < due_end:
                self._wake()
            return
        if key in self._offered:
            self._offered.remove(key)
            self._wake()
        if self._is_free(key):
            self.freed += 1
            self._wake()
            if len(key) > WINDOW_BYTES:  # Even as the cursor, a copy of this key is too large.
                self._rewind()
            elif key < self._cursor and key not in self._window:
                self._remember(key)

    def start_over(self) -> None:
        """Assume that any key has changed."""
        self.freed += 1
        self._rewind()
        self._wake()
        if self.ranges.signals:
            self._signal(self._store.revision)

    def _rewind(self) -> None:
        self._cursor, self._window, self._window_bytes = self.ranges.prefix, [], 0

    def _is_free(self, key: bytes) -> bool:
        store = self._store
        return store.has(key) and not store.lease_of(self.ranges.twin(key)) and not store.hides(key)

    def _remember(self, key: bytes) -> None:
        insort(self._window, key)
        self._window_bytes += KEY_BYTES + len(key)
        while self._window_bytes > WINDOW_BYTES and len(self._window) > 1:
            self._cursor = self._window.pop()
            self._window_bytes -= KEY_BYTES + len(self._cursor)

    def _search(self) -> None:
        keys = self._store.keys_from(self._cursor, self.ranges.end, SEARCH_KEYS + 1)
        self._cursor = keys.pop() if len(keys) > SEARCH_KEYS else self.ranges.end
        for key in keys:
            if key < self._cursor and self._is_free(key):
                self._remember(key)

    # -- delayed keys -----------------------------------------------------------------------------

    def _delayed(self, limit: int) -> list[_Delayed]:
        """Return the delayed keys among the first `limit` keys of their range."""
        ranges = self.ranges
        delayed: list[_Delayed] = []
        for key in self._store.keys_from(ranges.end, ranges.due_end, limit):
            found = _DELAYED.fullmatch(key, len(ranges.end))
            if found and ranges.prefix + found[2] < ranges.end and not self._store.hides(key):
                delayed.append(_Delayed(key, int(found[1]), ranges.prefix + found[2]))
        return delayed

    def _due_ms(self) -> int | None:
        """Return when the first delayed key is due."""
        ranges = self.ranges
        if ranges.end == ranges.due_end or not self._store.keys_from(ranges.end, ranges.due_end, 1):
            return None
        delayed = self._delayed(1) or self._delayed(MOVED_KEYS)
        return delayed[0].due_ms if delayed else None

    def due_pairs(self) -> list[tuple[KeyValue, bytes]]:
        """Return the first pairs that are due, each with its key in the source range."""
        moves: list[tuple[KeyValue, bytes]] = []
        now_ms, size_bytes = self._sources.now_ms(), 0
        for delayed in self._delayed(MOVED_KEYS)[: self._moved_keys]:
            row = self._store.get(delayed.key) if delayed.due_ms <= now_ms else None
            if row is None or any(key == delayed.source_key for _, key in moves):
                break
            size_bytes += len(row) + 2 * len(delayed.key)
            if moves and size_bytes > self._moved_bytes:
                break
            moves.append((KeyValue.decode(row), delayed.source_key))
        return moves

    def moved(self, waiter: Waiter) -> None:
        """End the move that `waiter` was offered, whatever its outcome."""
        self._is_moving, waiter.has_moved = False, True
        self._wake()

    # -- calls ------------------------------------------------------------------------------------

    def enqueue(self, waiter: Waiter) -> None:
        """Queue a call, behind the calls that arrived before it, until it is offered a key."""
        waiter.turn = Promise()
        self._queue[waiter.number] = waiter
        self._wake()

    def hurry(self, waiter: Waiter) -> None:
        """Also end the wait of a queued call as soon as no key is free."""
        self._hurried[waiter] = None
        self._wake()

    def dequeue(self, waiter: Waiter, outcome: bytes | Exception | None) -> None:
        """End the wait of a call, if it is queued."""
        if self._queue.pop(waiter.number, None) is not None:
            self._hurried.pop(waiter, None)
            waiter.turn.resolve(outcome)

    def left(self, waiter: Waiter, *, has_reported: bool) -> None:
        """Take note of a call's end. The newest call passes the duty to report signals on."""
        if has_reported:
            self._is_signal_known = True
        elif self._queue and waiter.number > self._queue.peekitem()[0]:
            self._is_signal_known = False
            self._wake()

    def _signal(self, revision: int) -> None:
        self.signal_revision, self._is_signal_known = max(revision, self.signal_revision), False
        self._wake()

    def _wake(self) -> None:
        if self._queue:
            self._sources.schedule(self)

    def serve(self) -> int:
        """Do the next piece of work. Return its cost in keys, or 0 if there is nothing to do."""
        if not self._queue or self._is_moving:
            return 0
        first, due_ms = self._queue.peekitem(0)[1], self._due_ms()
        may_have_key = bool(self._window) or self._cursor < self.ranges.end
        is_due = due_ms is not None and due_ms <= self._sources.now_ms()
        if due_ms is not None and not is_due:
            self._sources.wake_at(self, due_ms)
        if is_due and not (first.has_moved and may_have_key):
            self._is_moving = True
            self.dequeue(first, MOVE)
        elif self._window:
            self._offer(self._window.pop(0))
        elif self._cursor < self.ranges.end:
            self._search()
            return SEARCH_KEYS
        elif self._offered:
            return 0  # These keys are still free, and their claims may fail.
        elif self._hurried:
            self.dequeue(next(iter(self._hurried)), None)
        else:
            newest = self._queue.peekitem()[1]
            if self._is_signal_known or newest.signal_revision >= self.signal_revision:
                return 0
            self._is_signal_known = True
            self.dequeue(newest, None)
        return CALL_KEYS

    def _offer(self, key: bytes) -> None:
        self._window_bytes -= KEY_BYTES + len(key)
        if self._is_free(key):
            self._offered.add(key)
            twin = self.ranges.twin(key)
            if twin not in self._sources.claiming:
                self._sources.claiming.add(twin)
                self.dequeue(self._queue.peekitem(0)[1], key)


class Sources:
    """The sources of one member. The server must pass all changes to `notify` and `skip_to`.

    Attributes:
        claiming: The twins that calls are about to put. Sources with overlapping ranges share them.
    """

    def __init__(self, host: Host, wall_ns: Callable[[], int]) -> None:
        self.claiming: set[bytes] = set()
        self._host = host
        self._store = host.member.store
        self._revision = self._store.revision
        self._sources: dict[Ranges, Source] = {}
        self._index: RangeIndex[dict[Source, None]] = RangeIndex()
        self._idle: OrderedDict[Source, float] = OrderedDict()  # with the time of expiry
        self._is_expiring = False
        self._due: OrderedDict[Source, None] = OrderedDict()
        self._wall_ns = wall_ns
        self._alarms: dict[Source, int] = {}  # with the due time of the first delayed key
        self._alarm_changed: Promise[None] | None = None  # set while `_follow_clock` runs
        self._job = host.scheduler.job("Take", self._serve, CLIENT)

    def __len__(self) -> int:
        return len(self._sources)

    @property
    def is_current(self) -> bool:
        """Whether the sources have seen all changes of the store."""
        return self._revision >= self._store.revision

    def now_ms(self) -> int:
        """Return the time that decides whether a delayed key is due."""
        return self._wall_ns() // 1_000_000

    def wake_at(self, source: Source, due_ms: int) -> None:
        """Serve a source's queue at the time `due_ms`, unless it has no calls by then."""
        if self._alarms.get(source) == due_ms:
            return
        self._alarms[source] = due_ms
        if self._alarm_changed is None:
            self._host.tasks.start(self._follow_clock())
        elif due_ms < self.now_ms() + CLOCK_CHECK_S * 1000:
            self._alarm_changed.resolve()

    async def _follow_clock(self) -> None:
        while self._alarms:
            now_ms, wait_s = self.now_ms(), CLOCK_CHECK_S
            for source, due_ms in list(self._alarms.items()):
                if due_ms <= now_ms or not source.calls:
                    del self._alarms[source]
                    self.schedule(source)
                else:
                    wait_s = min(wait_s, (due_ms - now_ms) / 1000)
            changed: Promise[None] = Promise()
            self._alarm_changed = changed
            await self._host.tasks.wait(changed, wait_s)
        self._alarm_changed = None

    def open(self, ranges: Ranges, holder: object) -> Source:
        """Return the source for a call on the connection `holder`. Raises Overloaded."""
        source = self._sources.get(ranges)
        if source is None:
            account, size_bytes = self._host.memory.watches, _size_of(ranges)
            while not account.admits(holder, size_bytes):
                if not self._idle:
                    raise account.rejection()
                self._drop_oldest()
            account.charge(holder, size_bytes)
            source = self._sources[ranges] = Source(self, self._host, ranges, holder)
            for start, end in ranges.all():
                sharing = self._index.get(start, end)
                if sharing is None:
                    self._index.add(start, end, {source: None})
                else:
                    sharing[source] = None
        source.calls += 1
        self._idle.pop(source, None)
        return source

    def close(self, source: Source) -> None:
        """Undo one `open`."""
        source.calls -= 1
        if not source.calls:
            self._idle[source] = self._host.tasks.now_s() + IDLE_S
            if len(self._idle) > IDLE_MAX:
                self._drop_oldest()
            if not self._is_expiring:
                self._is_expiring = True
                self._host.tasks.start(self._expire())

    async def _expire(self) -> None:
        tasks = self._host.tasks
        while self._idle:
            left_s = next(iter(self._idle.values())) - tasks.now_s()
            if left_s <= 0:
                self._drop_oldest()
            await tasks.sleep(max(left_s, 0))
        self._is_expiring = False

    def _drop_oldest(self) -> None:
        source = self._idle.popitem(last=False)[0]
        del self._sources[source.ranges]
        self._host.memory.watches.charge(source.holder, -_size_of(source.ranges))
        for start, end in source.ranges.all():
            sharing = self._index.get(start, end)
            assert sharing is not None, (start, end)
            del sharing[source]
            if not sharing:
                self._index.remove(start, end)

    def release(self, twin: bytes) -> None:
        """End the attempt to claim an offered key, whatever its outcome."""
        self.claiming.remove(twin)
        self._update(twin, 0)

    def notify(self, changes: list[Change]) -> None:
        """Follow changes that were just applied."""
        updates = 0
        for change in changes if self._sources else ():
            if isinstance(change, LargeRevision):
                self._start_over(change.first_key, change.last_key)
            else:
                updates += self._update(change.key, change.revision if change.kind == PUT else 0)
            if updates > UPDATES_MAX:
                self.skip_to(changes[-1].revision)
                return
        self._advance(changes[-1].revision)

    def skip_to(self, revision: int) -> None:
        """Advance to `revision` without having seen the changes."""
        for source in self._sources.values():
            source.start_over()
        self._advance(revision)

    def _update(self, key: bytes, put_revision: int) -> int:
        count = 0
        for sharing in self._index.holding(key):
            count += len(sharing)
            for source in sharing:
                source.changed(key, put_revision)
        return count

    def _start_over(self, first_key: bytes, last_key: bytes) -> None:
        for ranges, source in self._sources.items():
            if ranges.overlap(first_key, last_key):
                source.start_over()

    def _advance(self, revision: int) -> None:
        self._revision = revision
        if self._due:
            self._job.start()

    def schedule(self, source: Source) -> None:
        """Serve a source's queue in a later step, so that no call resumes inside another one."""
        self._due[source] = None
        self._job.start()

    def _serve(self) -> bool:
        left = steps.STEP_KEYS
        while self._due and self.is_current:
            if left <= 0:
                return True
            source = self._due.popitem(last=False)[0]
            cost = source.serve()
            if cost:
                self._due[source] = None
            left -= cost or 1
        return False


def _size_of(ranges: Ranges) -> int:
    return SOURCE_BYTES + WINDOW_BYTES + sum(len(start) + len(end) for start, end in ranges.all())
