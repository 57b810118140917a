"""The size of many entries is the sum of theirs, also where a number gets a byte longer."""

from itertools import product

from petcd.core.raft.sizes import entries_size, entry_size
from petcd.core.raft.types import Entry


def test_entries_together_are_as_large_as_one_by_one():
    edges = [0, 1, 127, 128, 16383, 16384]
    entries = [
        Entry(kind, term, index, bytes(size))
        for size, kind, term, index in product(edges, (0, 1), edges, edges)
    ]
    for count in range(len(entries)):
        some = entries[count : count + 8]
        assert entries_size(some) == sum(map(entry_size, some))
