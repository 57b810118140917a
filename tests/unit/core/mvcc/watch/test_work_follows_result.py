"""The work of an operation follows its result, not the size of the store.

Work is counted as function calls. An operation that scans makes several calls per key or row.
"""

import sys

import pytest

from petcd.wire.kv import DeleteRangeRequest, RangeRequest, SortOrder, SortTarget

SIZES = (2_000, 12_000)


def calls_of(operation):
    calls = 0

    def count(frame, event, argument):
        nonlocal calls
        calls += event in ("call", "c_call")

    sys.setprofile(count)
    try:
        operation()
    finally:
        sys.setprofile(None)
    return calls


def key(number):
    return b"/%06d" % (number * 7919 % 100_003)


def filled(new_store, size):
    store = new_store()
    for number in range(size):
        store.put_plain(key(number), b"v")
    store.backend.commit()
    return store


def resuming_quiet_watchers(store, make_world):
    for number in range(20):
        store.put_plain(b"quiet/%02d/key" % number, b"v")
    world = make_world(store)
    client = world.client()

    def resume():
        for number in range(20):
            prefix = b"quiet/%02d" % number
            client.created(prefix + b"/", range_end=prefix + b"0", start_revision=2 + number)
        world.catch_up()
        assert [len(response.events) for response in client.take()] == [1] * 20

    return resume


def compacting_one_revision(store, make_world):
    store.compact_fully(store.revision)

    def compact():
        store.compact_fully(store.put_plain(key(1_000), b"v"))
        assert (store.compacted_rows, len(store.compaction_hashes)) == (1, 2)

    return compact


def passing_a_lock_on(store, make_world):
    def first(order, **filters):
        options = {"sort_target": SortTarget.CREATE, "sort_order": order, "limit": 1}
        return store.pairs(b"/", b"0", **options, **filters)[0].key

    def pass_on():
        store.delete_range(DeleteRangeRequest(key=key(0)))
        revision = store.put_plain(b"/new", b"")
        assert first(SortOrder.ASCEND) == key(1)
        assert first(SortOrder.DESCEND, max_create_revision=revision - 1) == key(len(store) - 1)

    assert first(SortOrder.ASCEND) == key(0)
    return pass_on


def filtering_by_revision(store, make_world):
    request = RangeRequest(key=b"/", range_end=b"0", min_mod_revision=store.revision + 1)

    def read():
        found = store.range(request)
        assert (found.kvs, found.count) == ([], len(store))

    return read


def paging_backward_past_a_hidden_key(store, make_world):
    store.put_plain(b"/directory/", b"")
    store.hide([b"/directory/"])
    options = {"revision": store.put_plain(b"/new", b"") - 1, "sort_order": SortOrder.DESCEND}
    return lambda: store.pairs(b"/", b"0", limit=3, **options)


@pytest.mark.parametrize(
    "prepare",
    [
        resuming_quiet_watchers,
        compacting_one_revision,
        passing_a_lock_on,
        filtering_by_revision,
        paging_backward_past_a_hidden_key,
    ],
)
def test_operation_does_not_visit_keys_or_rows_outside_its_result(prepare, new_store, make_world):
    small, large = (calls_of(prepare(filled(new_store, size), make_world)) for size in SIZES)
    assert large - small < (SIZES[1] - SIZES[0]) / 2, (small, large)


def test_busy_watchers_at_many_revisions_read_the_history_at_most_twice(
    new_store, make_world, monkeypatch
):
    store = filled(new_store, 6_000)
    world, rows, history = make_world(store), [], type(store).history

    def counted(*arguments):
        for change in history(*arguments):
            rows.append(change.revision)
            yield change

    monkeypatch.setattr(type(store), "history", counted)
    client = world.client()
    for revision in range(2, 6_000, 500):
        client.created(b"/", range_end=b"0", start_revision=revision)
    world.catch_up()
    assert world.hub.events_total == sum(range(500, 6_001, 500))
    assert len(rows) < 2.2 * 6_000


def test_many_watchers_that_missed_few_revisions_share_one_read(new_store, make_world):
    world = make_world(filled(new_store, 100))
    client = world.client()
    for number in range(2_000):
        client.create(key(number), start_revision=2)
    assert world.catch_up() < 30 and world.hub.events_total == 100


def test_compaction_waits_for_a_queued_search(new_store, make_world):
    store = new_store()
    for value in (b"1", b"2", b"3"):
        store.put_plain(b"k", value)
    world = make_world(store)
    client = world.client()
    client.created(start_revision=2)
    store.compact(store.revision)
    assert all(store.compact_step() for _ in range(20))
    world.catch_up()
    assert [event.kv.value for event in client.take()[0].events] == [b"1", b"2", b"3"]
    assert not all(store.compact_step() for _ in range(20))


def test_compaction_waits_for_a_watcher_that_is_parked_behind_the_members_backlog(
    new_store, make_world, monkeypatch
):
    monkeypatch.setattr("petcd.core.mvcc.watch.events.CHUNK_EVENTS", 1)
    monkeypatch.setattr("petcd.core.mvcc.watch.output.CHUNKS_PER_STEP", 1)
    store = new_store()
    world = make_world(store)
    client = world.client()
    client.created()
    for _ in range(2):
        for _ in range(5):
            store.put_plain(b"k", b"v")
        world.hub.notify(store.take_changes())
    store.compact(store.revision)
    world.catch_up()
    assert sum(len(response.events) for response in client.take()) == 10


def test_quiet_watchers_do_not_read_a_few_large_revisions(new_store, make_world, monkeypatch):
    store = new_store()
    for _ in range(10):
        store.txn_of_puts([(key(number), b"v", 0) for number in range(100)])
    monkeypatch.setattr(type(store), "history", lambda *_: pytest.fail("read the history"))
    for world in (make_world(store), make_world(store.restarted())):
        for number in range(50):
            world.client().create(b"quiet%d" % number, start_revision=2)
        world.catch_up()
        assert world.hub.slow_watcher_count == 0


def test_a_watcher_of_a_key_that_has_not_changed_since_its_start_needs_no_catch_up(
    new_store, make_world
):
    store = new_store()
    for each in (b"quiet", b"deleted", b"other"):
        store.put_plain(each, b"v")
    store.delete_range(DeleteRangeRequest(key=b"deleted"))
    store.take_changes()
    world = make_world(store)
    client = world.client()
    client.created(b"quiet", start_revision=3)
    assert world.hub.slow_watcher_count == world.signals == 0
    client.created(b"quiet", start_revision=2)
    client.created(b"deleted", start_revision=5)
    assert world.hub.slow_watcher_count == 2
    store.put_plain(b"quiet", b"v")
    world.hub.notify(store.take_changes())
    world.catch_up()
    seen = [(one.watch_id, e.kv.mod_revision) for one in client.take() for e in one.events]
    assert sorted(seen) == [(0, 6), (1, 2), (1, 6), (2, 5)]
