"""The usage scan of a store, against a brute-force count of the model's rows."""

import itertools
import random
import re
from collections import defaultdict
from unittest.mock import Mock

import pytest

from petcd.api.usage import row_scan
from petcd.api.usage.row_scan import RowScan
from petcd.api.usage.storage import StorageUsage
from petcd.base.steps import STEP_ROWS, finish
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.usage import UsageRequest


def figures(stored):
    return [stored.keys, stored.live_bytes, stored.old_revisions, stored.history_bytes]


def measured(store, request=None, recent_after=1 << 60, may_read=None):
    request = request or UsageRequest()
    scan = RowScan(store, store.backend, request, recent_after=recent_after, may_read=may_read)
    while scan.step():
        pass
    return finish(scan.response_steps(100))


def counted(model, name_of):
    """Sums the rows that the model has kept, by `name_of(key)`. None skips a key."""
    rows, sums = model.kept(), defaultdict(lambda: [0, 0, 0, 0])
    last = {row.kv.key: row for row in rows}
    for row in rows:
        if (name := name_of(row.kv.key)) is not None:
            at = 0 if last[row.kv.key] is row and not row.is_delete else 2
            sums[name][at] += 1
            sums[name][at + 1] += sum(map(len, row.encode()))
    return dict(sums)


def random_key(chance):
    parts = [chance.choice([b"a", b"b", b"c" * 70]) for _ in range(chance.randint(1, 3))]
    return chance.choice([b"", b"/"]) + b"/".join(parts)


def change(store, model, chance):
    """Applies one random change to both, and returns the store, which a restart replaces."""
    kind, key = chance.random(), random_key(chance)
    if kind < 0.8:
        keys = {random_key(chance) for _ in range(3)}
        values = [bytes(chance.choice([0, 10, 300, 20_000])) for _ in keys]
        ops = [
            RequestOp(request_put=PutRequest(key=k, value=v))
            for k, v in zip(sorted(keys), values, strict=True)
        ]
        if kind < 0.2:
            ops = [
                RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=key + b"0"))
            ]
        store.txn(TxnRequest(success=ops))
        model.txn(TxnRequest(success=ops))
    elif kind < 0.9:
        return store.restarted()
    elif model.compact_revision < (revision := chance.randint(1, model.revision)):
        store.compact_fully(revision)
        model.compact(revision)
    return store


@pytest.mark.parametrize("seed", range(4))
def test_the_figures_equal_a_brute_force_count(seed, store, new_model):
    chance, model = random.Random(seed), new_model()
    for _ in range(8):
        for _ in range(10):
            store = change(store, model, chance)
        prefix, depth = chance.choice([b"", b"/", b"/a/", b"b"]), chance.randint(1, 2)
        pattern = re.escape(prefix) + (b"" if prefix else b"/?") + b"(?:[^/]*/){1,%d}" % depth

        def prefix_of(key, prefix=prefix, pattern=pattern):
            match = re.match(pattern.replace(b"/?", b"/?+"), key)
            return (match[0] if match else prefix) if key.startswith(prefix) else None

        found = measured(store, UsageRequest(prefix=prefix, depth=depth))
        assert {each.name: figures(each) for each in found.prefixes} == counted(model, prefix_of)
        assert figures(found.other) == [0, 0, 0, 0] and found.scanned_percent == 100
        keys = counted(model, lambda key, prefix=prefix: key if key.startswith(prefix) else None)
        for listed, column in (
            (found.largest_keys, 1),
            (found.rewritten_keys, 2),
            (found.history_keys, 3),
        ):
            expected = {key: sums for key, sums in keys.items() if sums[column]}
            assert {each.name: figures(each) for each in listed} == expected
            ranks = [figures(each)[column] for each in listed]
            assert ranks == sorted(ranks, reverse=True)


def test_live_and_history_bytes_add_up_to_all_rows_and_name_the_rewritten_key(store):
    for number in range(300):
        store.put_plain(b"/small/%d" % number, bytes(1000))
        store.put_plain(b"/app/state", bytes(10_000))
    found = measured(store, recent_after=store.revision - 10)
    all_bytes = sum(len(row) + len(kv) for row, kv in store.rows())
    assert found.total.live_bytes + found.total.history_bytes == all_bytes
    assert [(each.name, each.writes) for each in found.prefixes] == [(b"/app/", 5), (b"/small/", 5)]
    (key,) = found.history_keys
    assert (key.name, key.old_revisions, key.writes) == (b"/app/state", 299, 5)
    assert key.history_bytes == found.total.history_bytes > 299 * 10_000


def test_an_unfinished_scan_estimates_and_ignores_later_writes(store):
    for number in range(4096):
        store.put_plain(b"/a/%d" % number if number < 3072 else b"/b/%d" % number, b"v")
    scan = RowScan(store, store.backend, UsageRequest(), recent_after=0, may_read=None)
    for number in range(65):
        scan.step()
        store.put_plain(b"/a/%d" % (number * 40), b"later")
    estimate = finish(scan.response_steps(10))
    assert estimate.scanned_percent == 12
    assert [each.keys for each in estimate.prefixes] == pytest.approx([3072, 1024], rel=0.1)
    while scan.step():
        pass
    exact = finish(scan.response_steps(10))
    assert [figures(each)[::2] for each in exact.prefixes] == [[3072, 0], [1024, 0]]


def test_a_compaction_during_the_scan_is_reported(store):
    for _ in range(STEP_ROWS):
        store.put_plain(b"k", b"v")
    scan = RowScan(store, store.backend, UsageRequest(), recent_after=0, may_read=None)
    scan.step()
    store.compact_fully(store.revision)
    while scan.step():
        pass
    assert finish(scan.response_steps(1)).is_compacting
    assert not measured(store).is_compacting


def test_keys_that_the_user_may_not_read_leave_no_trace(store):
    store.put_plain(b"/mine/a", b"1")
    alone = measured(store)
    for _ in range(3):
        store.put_plain(b"/mine/secret", b"22")
        store.put_plain(b"/theirs/a", b"333")
    assert measured(store, may_read=lambda key: key == b"/mine/a") == alone


@pytest.mark.parametrize("limit", ["SMALL_ROWS", "SMALL_BYTES"])
def test_a_busy_machine_estimates_only_a_large_store(store, monkeypatch, limit):
    host = Mock(member=Mock(store=store), monotonic_s=itertools.count().__next__)
    usage = StorageUsage(host, store.backend)
    for count in range(1, 20):
        store.txn(TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"%d" % count))]))
        found = finish(usage._steps(UsageRequest(), None))
        assert (found.scanned_percent, found.total.keys) == (100, count)
    monkeypatch.setattr(row_scan, limit, 5)
    assert finish(usage._steps(UsageRequest(), None)).scanned_percent < 100
