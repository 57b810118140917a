"""Operations that skip blocks of keys or rows return what a complete scan returns."""

from random import Random

import pytest

from petcd.base import steps as step_sizes
from petcd.base.steps import finish
from petcd.core.mvcc import range as ranges
from petcd.core.mvcc import row_sums, sorted_keys, walk
from petcd.wire.kv import (
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    RangeRequest,
    RequestOp,
    SortTarget,
    TxnRequest,
)

KEYS = [b"%02d" % number for number in range(100)]
FILTERS = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
pytestmark = pytest.mark.parametrize("seed", range(2))


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(sorted_keys, "RUN_KEYS", 16)
    monkeypatch.setattr(row_sums, "BLOCK_ROWS", 4)
    for module in (walk, ranges):
        monkeypatch.setattr(module, "FEW_KEYS", 3)
    monkeypatch.setattr(step_sizes, "STEP_KEYS", 7)


def random_write(random):
    first = random.randrange(len(KEYS))
    if random.random() < 0.3:
        end = b"%02d" % min(99, first + random.choice((1, 1, 1, 1, 1, 3, 30)))
        ops = [RequestOp(request_delete_range=DeleteRangeRequest(key=KEYS[first], range_end=end))]
    else:
        near = KEYS[first : first + 12]
        keys = random.sample(near, min(len(near), random.choice((1, 1, 9))))
        ops = [RequestOp(request_put=PutRequest(key=key, value=b"v")) for key in keys]
    return TxnRequest(success=ops)


def finish_during(steps, interfere):
    while True:
        try:
            next(steps)
        except StopIteration as done:
            return done.value
        interfere()


def test_sorted_and_filtered_ranges_match_the_model_during_writes(store, new_model, seed):
    random, model = Random(seed), new_model()

    def maybe_write():
        if random.random() < 0.3:
            write = random_write(random)
            assert store.txn(write).revision == model.txn(write).header.revision

    for number in range(500):
        maybe_write()
        if number % 170 == 0:
            store = store.restarted()
        request = RangeRequest(
            key=random.choice(KEYS[:60]),
            range_end=random.choice((b"\0", random.choice(KEYS))),
            revision=random.choice((0, 0, max(1, store.revision - 2))),
            limit=random.randrange(4),
            sort_order=random.randrange(3),
            sort_target=random.choice((SortTarget.CREATE, random.randrange(5))),
        )
        for name in random.sample(FILTERS, random.choice((0, 1, 1, 2))):
            setattr(request, name, max(0, store.revision - random.choice((-1, 0, 1, 3, 10, 40))))
        expected = model.range(request)
        found = finish_during(store.range_steps(request), maybe_write)
        assert [KeyValue.decode(kv) for kv in found.kvs] == expected.kvs, request
        assert (found.more, found.count) == (expected.more, expected.count), request


def test_search_finds_the_changes_of_a_history_scan_during_writes(store, seed):
    random = Random(seed)

    def fields(changes):
        return [(c.revision, c.sub, c.kind, c.kv, c.prev_revision) for c in changes]

    def write():
        store.txn(random_write(random))

    for number in range(400):
        write()
        if number % 50 == 0:
            store = store.restarted()
        if number % 30 == 29:
            store.compact_fully(store.revision - 3)
        key, end = random.choice(KEYS), random.choice((None, b"", random.choice(KEYS)))
        first = max(store.compact_revision, store.revision - random.choice((0, 1, 3, 30)), 1)
        stop = key + b"\0" if end is None else end or b"\xff"
        expected = [c for c in store.history(first, store.revision + 1) if key <= c.key < stop]
        work = random.choice((30, 10**6))
        found = finish_during(store.search_steps(key, end, first, work), write)
        if found is not None or work > 30:
            assert fields(store.read_records(found, True)) == fields(expected)


def test_compaction_hash_equals_the_hash_of_all_rows_before_the_compaction(new_store, seed):
    random, store, scanned = Random(seed), new_store(), new_store(hash_compactions=False)
    expected, compared = {}, set()
    for _ in range(200):
        while store.revision < store.compact_revision + 5:
            write = random_write(random)
            store.txn(write)
            scanned.txn(write)
        revision = store.revision - random.randrange(3)
        expected[revision] = repr(scanned.hash_kv(revision)[0])
        scanned.compact_fully(revision)
        pin = store.pin(revision - 1)
        store.compact(revision)
        for _ in range(random.randrange(30)):
            store.compact_step()
        pin.release()
        if random.random() < 0.8:  # otherwise the next compaction overlaps this compaction
            finish(store.compaction_steps())
        for found in store.compaction_hashes:
            assert repr(found) == expected[found.revision]
            compared.add(found.revision)
        if random.random() < 0.03:
            store = store.restarted()
    assert len(compared) > 100
