"""The map of keys gives back the tables that it no longer needs."""

import sys

import pytest

from petcd.core.mvcc.key_map import SHARDS, KeyMap


def test_the_tables_shrink_when_most_keys_are_removed():
    def table_bytes():
        return sum(map(sys.getsizeof, keys._shards))

    keys = KeyMap()
    for number in range(100_000):
        keys[b"%d" % number] = number
    before = table_bytes()
    for number in range(5_000, 100_000):
        assert keys.pop(b"%d" % number) == number
    assert table_bytes() < before // 3
    assert {key: keys[key] for key in keys} == {b"%d" % n: n for n in range(5_000)}


@pytest.mark.parametrize("size", [0, 1, 200, SHARDS, 1000])
def test_the_number_of_parts_does_not_depend_on_hash_collisions(size):
    keys = KeyMap()
    for number in range(size):
        keys[b"%d" % number] = number
    parts = keys.parts()
    assert len(parts) == min(size, SHARDS)
    assert sorted(key for part in parts for shard in part for key in shard) == sorted(keys)
