"""Random histories with random watchers whose clients block and drain, checked against a list.

Whatever happens, each watcher must have received a prefix of what a list of all changes says it
should (ordered, unique, reliable), cut between two revisions (atomic), wherever it started
(resumable), and everything up to each revision that progress names (bookmarkable). When all sinks
have drained and history was read to the end, nothing may be missing.
"""

from bisect import bisect_right
from dataclasses import dataclass, field
from operator import attrgetter
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from petcd.base import steps as step_sizes
from petcd.core.mvcc import sorted_keys
from petcd.core.mvcc.watch import delivery as watch_delivery
from petcd.core.mvcc.watch import events as watch_events
from petcd.core.mvcc.watch import output as watch_output
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.watch import FilterType, WatchResponse

pytestmark = pytest.mark.slow

KEYS = (b"a", b"ab", b"b", b"c")
RANGES = (
    *((b"a", b""), (b"ab", b""), (b"b", b""), (b"c", b"")),
    *((b"a", b"b"), (b"a", b"c"), (b"ab", b"c"), (b"b", b"\0"), (b"", b"\0"), (b"a", b"ab")),
)
FILTERS = ([], [FilterType.NOPUT], [FilterType.NODELETE])


@dataclass
class Happened:
    """One change as the model knows it."""

    revision: int
    is_delete: bool
    key: bytes
    value: bytes
    before: bytes | None


@dataclass
class Expectation:
    """One watch: what was asked for, and what came."""

    key: bytes
    range_end: bytes
    start: int
    filters: list[int]
    prev_kv: bool
    fragment: bool
    wants_progress: bool
    never_behind: bool
    created_at: int
    came: list[Happened] = field(default_factory=list)
    in_fragments: bool = False
    cancelled: bool = False
    is_cancelling: bool = False
    _wanted: list[Happened] = field(default_factory=list)
    _examined: int = 0

    def wanted(self, happened: list[Happened]) -> list[Happened]:
        """Return the changes that this watch must receive. `happened` only grows."""
        self._wanted += filter(self.wants, happened[self._examined :])
        self._examined = len(happened)
        return self._wanted

    def has_exactly(self, happened: list[Happened], revision: int) -> bool:
        """Whether the watch has received its changes up to `revision`, and no others."""
        wanted = self.wanted(happened)
        return self.came == wanted[: bisect_right(wanted, revision, key=attrgetter("revision"))]

    def wants(self, change: Happened) -> bool:
        if change.revision < self.start or int(change.is_delete) in self.filters:
            return False
        if not self.range_end:
            return change.key == (self.key or b"\0")
        return self.key <= change.key and (self.range_end == b"\0" or change.key < self.range_end)


class Watched:
    """A store and hub where each response is checked as soon as a client receives it."""

    def __init__(self, make_world, new_store) -> None:
        self.store = new_store()
        self.world = make_world(self.store, fragment_bytes=150)
        self.hub = self.world.hub
        self.hub.memory.watches.limit_bytes = 40
        self.happened: list[Happened] = []
        self.live: dict[bytes, bytes] = {}
        self.clients: list = []
        self.watches: list[dict[int, Expectation]] = []
        self.written = 0
        self.received = 0
        self.cancelled_by_compaction = 0

    # -- what may happen -----------------------------------------------------------------------

    def run(self, steps) -> None:
        for kind, number, choices in steps:
            getattr(self, "do_" + kind)(number, choices)
            for index in range(len(self.clients)):
                self.check(index)

    def finish(self) -> None:
        """All clients read to the end; then nothing may be missing."""
        for index in range(len(self.clients)):
            self.do_drain(index, [])
        self.hub.memory.refresh()
        self.world.catch_up()
        self.do_retry(0, [])
        self.world.catch_up()
        for index in range(len(self.clients)):
            self.check(index)
            for watch in self.watches[index].values():
                assert not watch.is_cancelling
                if not watch.cancelled:
                    assert watch.came == [c for c in self.happened if watch.wants(c)]
        assert self.hub.slow_watcher_count == 0
        assert not self.hub.catch_up_step()
        assert self.hub.memory.watches.used_bytes == 0

    def write(self, choices) -> None:
        """One transaction on some keys; odd choices delete."""
        keys = list(dict.fromkeys(choice // 2 % len(KEYS) for choice in choices))
        deletes = {KEYS[choice // 2 % len(KEYS)]: choice % 2 for choice in choices}
        operations, changes = [], []
        for key in (KEYS[k] for k in keys):
            before = self.live.get(key)
            if not deletes[key]:
                self.written += 1
                value = b"%d" % self.written * (1 + self.written % 5)
                put = PutRequest(key=key, value=value)
                operations.append(RequestOp(request_put=put))
                self.live[key] = value
            elif before is not None:
                value = b""
                operations.append(RequestOp(request_delete_range=DeleteRangeRequest(key=key)))
                del self.live[key]
            else:
                continue
            changes.append(Happened(0, bool(deletes[key]), key, value, before))
        if operations:
            self.store.txn(TxnRequest(success=operations))
            for change in changes:
                change.revision = self.store.revision
            self.happened += changes

    def do_write(self, number, choices) -> None:
        for n in range(number % 4 + 1):
            self.write([c + n for c in choices])
        self.hub.notify(self.store.take_changes())
        if self.hub.slow_watcher_count and step_sizes.STEP_ROWS == 1:
            self.any_may_be_behind()  # the delivery may have needed more than one step

    def any_may_be_behind(self) -> None:
        for watches in self.watches:
            for watch in watches.values():
                watch.never_behind = False

    def do_retry(self, number, choices) -> None:
        self.hub.retry_postponed()

    def do_snapshot(self, number, choices) -> None:
        for n in range(number % 4):
            self.write([c + n for c in choices])
        self.store.take_changes()
        if self.store.revision > self.hub.notified_revision:
            self.any_may_be_behind()
        self.hub.skip_to(self.store.revision)

    def do_compact(self, number, choices) -> None:
        revision = self.store.revision - number * 2
        if revision > max(self.store.compact_revision, 0):
            self.store.compact(revision)
        self.do_trim(number, choices)

    def do_trim(self, number, choices) -> None:
        for _, _ in zip(range(number % 3), self.store.compaction_steps(), strict=False):
            pass

    def do_open(self, number, choices) -> None:
        if len(self.clients) < 4:
            self.clients.append(self.world.client())
            self.watches.append({})

    def do_create(self, number, choices) -> None:
        self.do_open(0, [])
        index = number % len(self.clients)
        c = [*choices, 0, 0, 0, 0]
        key, range_end = RANGES[c[0] % len(RANGES)]
        start = (0, 0, max(1, self.store.revision - c[1]), self.store.revision + c[1] % 4)[c[2] % 4]
        flags = c[3]
        watch = Expectation(
            key,
            range_end,
            start,
            FILTERS[flags % 3],
            flags % 2 == 1,
            flags % 4 >= 2,
            flags % 8 >= 4,
            never_behind=start == 0 and self.clients[index].sink.room is None,
            created_at=self.store.revision,
        )
        watch_id = self.clients[index].create(
            key,
            range_end=range_end,
            start_revision=start,
            filters=watch.filters,
            prev_kv=watch.prev_kv,
            fragment=watch.fragment,
            progress_notify=watch.wants_progress,
        )
        watch.start = start or self.store.revision + 1
        self.watches[index][watch_id] = watch

    def do_cancel(self, number, choices) -> None:
        if self.clients:
            index = number % len(self.clients)
            watches = self.watches[index]
            if watches:
                watch_id = list(watches)[choices[0] % len(watches)]
                watches[watch_id].is_cancelling = True
                self.clients[index].stream.cancel(watch_id)

    def do_room(self, number, choices) -> None:
        if self.clients:
            self.set_room(number % len(self.clients), choices[0] % 5)

    def do_drain(self, number, choices) -> None:
        if self.clients:
            index = number % len(self.clients)
            self.set_room(index, choices[0] % 7 if choices and choices[0] % 2 else None)
            self.clients[index].stream.drained()

    def set_room(self, index: int, room: int | None) -> None:
        self.clients[index].sink.room = room
        for watch in self.watches[index].values():
            watch.never_behind = watch.never_behind and room is None

    def do_close(self, number, choices) -> None:
        if self.clients:
            index = number % len(self.clients)
            self.clients.pop(index).stream.close()
            self.watches.pop(index)

    def do_step(self, number, choices) -> None:
        for _ in range(number**2 if step_sizes.STEP_ROWS == 1 else number % 4 + 1):
            self.hub.catch_up_step()

    def do_progress(self, number, choices) -> None:
        if self.clients:
            self.clients[number % len(self.clients)].stream.progress()

    def do_tick(self, number, choices) -> None:
        self.hub.progress_tick()

    # -- what must hold ------------------------------------------------------------------------

    def check(self, index: int) -> None:
        for response in self.clients[index].take():
            self.received += len(response.events)
            watches = self.watches[index]
            if response.created:
                assert response.header.revision == watches[response.watch_id].created_at
            elif response.canceled and not response.compact_revision:
                watch = watches.pop(response.watch_id)
                assert watch.is_cancelling and not watch.in_fragments
            elif response.canceled:
                self.check_cancelled(watches[response.watch_id], response)
            elif response.events:
                self.check_events(watches[response.watch_id], response)
            elif response.watch_id == -1:
                for watch in watches.values():
                    self.check_progress(watch, response)
            else:
                assert watches[response.watch_id].wants_progress
                self.check_progress(watches[response.watch_id], response)

    def check_cancelled(self, watch: Expectation, response: WatchResponse) -> None:
        assert not watch.never_behind and not watch.cancelled and not watch.in_fragments
        assert response.compact_revision <= self.store.compact_revision
        assert watch.start < response.compact_revision
        assert response.header.revision == 0
        watch.cancelled = True
        self.cancelled_by_compaction += 1

    def check_events(self, watch: Expectation, response: WatchResponse) -> None:
        assert not watch.cancelled
        expected = watch.wanted(self.happened)
        for event in response.events:
            assert event.kv is not None
            change = expected[len(watch.came)]
            assert (event.kv.mod_revision, event.kv.key) == (change.revision, change.key)
            assert (event.type == 1, event.kv.value) == (change.is_delete, change.value)
            self.check_before(watch, change, event.prev_kv and event.prev_kv.value)
            watch.came.append(change)
        last = watch.came[-1].revision
        assert last <= response.header.revision <= self.store.revision
        if response.fragment:
            assert watch.fragment
        else:
            assert watch.has_exactly(self.happened, last)
        watch.in_fragments = response.fragment

    def check_before(self, watch: Expectation, change: Happened, before: bytes | None) -> None:
        if not watch.prev_kv:
            assert before is None
        elif before != change.before:
            assert before is None
            assert change.revision - 1 < self.store.compact_revision

    def check_progress(self, watch: Expectation, response: WatchResponse) -> None:
        if watch.cancelled:
            return
        revision = response.header.revision
        assert revision == self.hub.notified_revision
        assert watch.has_exactly(self.happened, revision)


KINDS = (
    *("write",) * 16,
    *("create", "step") * 6,
    *("drain",) * 4,
    *("room", "progress", "tick", "trim", "retry") * 2,
    *("compact", "cancel", "snapshot", "close", "open"),
)
steps = st.lists(
    st.tuples(
        st.sampled_from(KINDS),
        st.integers(0, 11),
        st.lists(st.integers(0, 15), min_size=1, max_size=4),
    ),
    max_size=60,
)


def make_limits_small(limits: pytest.MonkeyPatch) -> None:
    """So that a handful of changes reaches every bound."""
    limits.setattr(step_sizes, "STEP_ROWS", 1)
    limits.setattr(step_sizes, "STEP_KEYS", 1)
    limits.setattr(sorted_keys, "RUN_KEYS", 1)
    limits.setattr(watch_delivery, "LARGE_RESPONSE_WORK", 10)
    limits.setattr(watch_delivery, "PREV_KV_WORK", 4)
    limits.setattr(watch_delivery, "HITS_MAX", 3)
    limits.setattr(watch_delivery, "UNFINISHED_FREE_BYTES", 0)
    limits.setattr(watch_output, "FLUSH_BYTES", 200)
    limits.setattr(watch_output, "CHUNKS_PER_STEP", 1)
    limits.setattr(watch_events, "CHUNK_EVENTS", 2)
    limits.setattr(watch_events, "EVENTS_BYTES_MAX", 100)


@settings(max_examples=400, deadline=None)
@given(steps=steps)
@pytest.mark.parametrize("small", [True, False])
def test_every_watcher_receives_exactly_its_events(make_world, new_store, steps, small):
    with pytest.MonkeyPatch.context() as limits:
        if small:
            make_limits_small(limits)
        watched = Watched(make_world, new_store)
        watched.run(steps)
        watched.finish()


@pytest.mark.parametrize("seed", range(6))
def test_every_watcher_receives_exactly_its_events_in_a_long_life(
    make_world, new_store, seed, monkeypatch
):
    random = Random(seed)
    if seed % 2:
        make_limits_small(monkeypatch)
    watched = Watched(make_world, new_store)
    watched.run(
        (random.choice(KINDS), random.randrange(12), [random.randrange(16) for _ in range(4)])
        for _ in range(3000)
    )
    watched.finish()
    assert watched.received > 1500
    assert watched.cancelled_by_compaction > 10
