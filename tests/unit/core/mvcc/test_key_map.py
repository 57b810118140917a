"""The map of keys gives back the tables that it no longer needs."""

import sys

from petcd.core.mvcc.key_map import KeyMap


def test_the_tables_shrink_when_most_keys_are_removed():
    def table_bytes():
        return sum(map(sys.getsizeof, keys.parts()))

    keys = KeyMap()
    for number in range(100_000):
        keys[b"%d" % number] = number
    before = table_bytes()
    for number in range(5_000, 100_000):
        assert keys.pop(b"%d" % number) == number
    assert table_bytes() < before // 3
    assert {key: keys[key] for key in keys} == {b"%d" % n: n for n in range(5_000)}
