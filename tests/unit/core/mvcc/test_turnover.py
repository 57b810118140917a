"""Pages at a recent revision: the results are those of the walk, without its cost."""

import pytest

from petcd.core.mvcc import turnover
from petcd.core.mvcc.turnover import Turnover
from petcd.wire.kv import DeleteRangeRequest, KeyValue, RangeRequest


def test_keys_that_came_and_went_again_are_neither_new_nor_gone():
    known = Turnover(1)
    records = [(b"a", True), (b"b", False), (b"a", False), (b"b", True)]
    records += [(b"c", True), (b"b", False)]
    for main, (key, has_come) in enumerate(records, 2):
        known.note(main, key, has_come)
    assert known.since(1, b"", b"") == ({b"c"}, {b"b"})
    assert known.since(3, b"", b"") == ({b"c"}, {b"a"})
    assert known.since(1, b"c", b"") == ({b"c"}, set())
    assert known.since(1, b"a", b"c") == (set(), {b"b"})
    assert known.since(7, b"", b"") == (set(), set())
    assert known.since(0, b"", b"") is None


def test_revisions_before_dropped_records_are_unavailable(monkeypatch):
    monkeypatch.setattr(turnover, "RECORDS_MAX", 2)
    known = Turnover(1)
    for key in (b"a", b"b", b"c"):
        known.note(2, key, True)
    assert known.since(1, b"", b"") is None
    assert known.since(2, b"", b"") == (set(), set())


def test_a_compaction_drops_older_records_and_keeps_later_ones(store):
    for key in (b"a", b"b", b"c"):
        store.put_plain(key, b"")
    store.compact(3)
    known = store._space.index.turnover
    assert known.since(2, b"", b"") is None
    assert known.since(3, b"", b"") == ({b"c"}, set())


@pytest.fixture
def listed(store):
    """3,000 keys at revision 3,001; then the first ten go, and others come among the next."""
    for number in range(3000):
        store.put_plain(b"/%04d" % number, b"old")
    store.delete_range(DeleteRangeRequest(key=b"/0000", range_end=b"/0010"))
    for number in range(5, 20):
        store.put_plain(b"/%04d" % number, b"new")
        store.put_plain(b"/%04d+" % number, b"new")
    return store


def page(store):
    """The first page at that revision: pauses on the way, count, pairs."""
    steps = store.range_steps(RangeRequest(key=b"/", range_end=b"0", limit=30, revision=3001))
    pauses = 0
    try:
        while True:
            next(steps)
            pauses += 1
    except StopIteration as end:
        pairs = [KeyValue.decode(kv) for kv in end.value.kvs]
        assert end.value.more
        return pauses, end.value.count, [(kv.key, kv.value) for kv in pairs]


FIRST_PAGE = [(b"/%04d" % number, b"old") for number in range(30)]


def test_a_page_of_a_recent_revision_does_not_walk_the_range(listed):
    assert page(listed) == (0, 3000, FIRST_PAGE)


def test_after_a_restart_the_same_page_is_found_by_the_walk(listed):
    pauses, *answer = page(listed.restarted())
    assert pauses > 0
    assert answer == [3000, FIRST_PAGE]
