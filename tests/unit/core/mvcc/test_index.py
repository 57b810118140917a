"""The layout of the key index: packed entries, loading, trimming, and the memory per key."""

import operator
import random
import sys
import tracemalloc
from itertools import product

import pytest

from petcd.base import steps
from petcd.base.steps import finish
from petcd.core.mvcc import key_map, key_queue, sorted_keys
from petcd.core.mvcc.entry import pack_entry, unpack_entry, unpack_revision
from petcd.core.mvcc.index import KeyIndex
from petcd.wire.kv import RangeRequest, SortOrder, SortTarget


def test_an_entry_survives_packing_at_the_limits_of_every_field():
    revisions = (0, 1, 2, (1 << 44) - 1, 1 << 44, (1 << 63) - 1)
    versions = (-1, 0, 1, 2, 1 << 18, (1 << 63) - 1)
    subs = (0, 1, (1 << 16) - 1, 1 << 16, 1 << 40)
    for numbers in product((-1, *revisions), versions, revisions, subs):
        packed = pack_entry(*numbers)
        assert unpack_entry(packed, b"k") == (*numbers, b"k")
        assert unpack_revision(packed) == numbers[2:]


class Model:
    """An index beside the list of rows that a backend would hold."""

    def __init__(self) -> None:
        self.index = KeyIndex()
        self.revision = 1
        self.rows = {}  # main -> (key, create revision, version), with version 0 for a tombstone
        self.live = {}

    def write(self, chance):
        key = b"%d" % chance.randrange(chance.choice((3, 300)))
        main = self.revision = self.revision + 1
        if key not in self.live:
            self.index.add(key, main, 0)
            self.rows[main] = self.live[key] = (key, main, 1)
        elif chance.random() < 0.4:
            self.index.add_tombstone(self.index.entry(key), main, 0)
            self.index.move_to_dead([key], main)
            self.rows[main] = (self.live.pop(key)[0], 0, 0)
        else:
            self.index.overwrite(self.index.entry(key), main, 0)
            self.rows[main] = self.live[key] = (key, self.live[key][1], self.live[key][2] + 1)

    def newest_until(self, revision):
        return {row[0]: main for main, row in self.rows.items() if main <= revision}

    def compact(self, revision, chance):
        """Trim the index, with writes between the steps, and check which rows remain."""
        newest = self.newest_until(revision).values()
        kept = sorted(main for main in newest if self.rows[main][2] or main == revision)
        for key, dropped in self.index.trim_steps(revision, chance.choice((1, 2, 64))):
            for main, _, is_tombstone in dropped:
                row = self.rows.pop(main)
                assert (row[0], row[2] == 0) == (key, is_tombstone)
            if chance.random() < 0.5:
                self.write(chance)
        assert [main for main in self.rows if main <= revision] == kept

    def restart(self):
        self.index = KeyIndex()
        for main, (key, create, version) in self.rows.items():
            if version:
                self.index.load_put(key, main, 0, create, version)
            else:
                self.index.load_tombstone(key, main, 0)
        finish(self.index.finish_load_steps())

    def check(self, revision):
        index, known, live = self.index, {row[0] for row in self.rows.values()}, sorted(self.live)
        assert [index.count(b"", key) for key in live] == list(range(len(live)))
        assert index.ordered.by_rank(0, len(known)) == live
        assert list(index.dead) == sorted(known - set(live))
        assert index.to_trim.size == len(index.history)
        assert all(index.entry(key)[:2] == row[1:] for key, row in self.live.items())
        newest = self.newest_until(revision)
        for key in known:
            exists = key in newest and self.rows[newest[key]][2]
            assert index.at(key, revision) == ((newest[key], 0) if exists else None)


@pytest.mark.parametrize("seed", range(8))
def test_the_index_matches_its_rows_through_compactions_and_restarts(seed, monkeypatch):
    monkeypatch.setattr(key_queue, "BLOCK_KEYS", 3)
    monkeypatch.setattr(sorted_keys, "RUN_KEYS", 16)
    monkeypatch.setattr(sorted_keys, "GROUP_RUNS", 3)
    monkeypatch.setattr(steps, "STEP_ITEMS", 7)
    monkeypatch.setattr(sorted_keys, "BATCH_RUNS", 2)
    monkeypatch.setattr(key_map, "SAMPLE_SHARDS", 60)
    monkeypatch.setattr(key_map, "SAMPLE_SHARE", 5)
    chance, model, compacted = random.Random(seed), Model(), 1
    for _ in range(20):
        for _ in range(chance.choice((1, 20, 150))):
            model.write(chance)
        if chance.random() < 0.5:
            compacted = chance.choice((model.revision, chance.randint(compacted, model.revision)))
            model.compact(compacted, chance)
        if chance.random() < 0.3:
            model.restart()
        model.check(chance.randint(compacted, model.revision))


def test_the_dicts_of_a_growing_map_resize_at_different_times():
    keys, sizes, resized = key_map.KeyMap(), [], []
    for number in range(2**19):
        keys[b"%d" % number] = number
        if number >= 2**18 and number % 2**13 == 0:  # 32 parts of one doubling
            before, sizes = sizes, [sys.getsizeof(shard) for shard in keys._shards]
            resized.append(sum(map(operator.ne, before, sizes, strict=False)))
    assert len(sizes) == key_map.SHARDS
    assert sum(resized) > 0.9 * len(sizes)
    assert max(resized) < 0.11 * len(sizes)
    sampled = sum(map(len, keys.chunks(1000, key_map.SAMPLE_SHARDS)))
    assert sampled == pytest.approx(len(keys) / key_map.SAMPLE_SHARE, rel=0.12)


KEYS = 20_000


def key_of(number):
    """Return a new object with a key of 40 bytes."""
    return b"/registry/pods/%025d" % (number * 7919 % KEYS)


def bytes_per_key(work):
    """Return the memory that `work` still holds at its end, and its peak, per key."""
    tracemalloc.start()
    try:
        work()
        held, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    return held / KEYS, peak / KEYS


def test_a_loaded_key_takes_under_175_bytes_also_at_the_peak():
    index = KeyIndex()

    def load():
        for number in range(KEYS):
            index.load_put(key_of(number), 1_000_000 + number, 0, 1_000_000 + number, 1)
        finish(index.finish_load_steps())

    assert max(bytes_per_key(load)) < 175


def test_a_further_revision_of_a_key_takes_only_its_record():
    index = KeyIndex()
    index.add(key_of(0), 2, 0)

    def overwrite():
        for number in range(KEYS):
            index.overwrite(index.entry(key_of(0)), 3 + number, 0)

    assert bytes_per_key(overwrite)[0] < 20


def test_a_sorted_range_does_not_hold_an_entry_for_each_key(store):
    for number in range(KEYS):
        store.put_plain(key_of(number), b"")
    request = RangeRequest(key=b"/", range_end=b"0", limit=1)
    request.sort_target, request.sort_order = SortTarget.MOD, SortOrder.DESCEND
    assert bytes_per_key(lambda: store.range(request))[1] < 50
