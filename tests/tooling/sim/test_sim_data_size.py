"""The simulator's check of the size of the data fails on a wrong count."""

import pytest

from petcd.storage.memory import MemoryBackend, MemoryStore
from sim.check.data_size import DataSizes
from sim.check.invariants import InvariantViolation


def store_with(value: bytes) -> MemoryStore:
    backend = MemoryBackend()
    backend.put(b"lease", bytes(8), value)
    backend.commit()
    return backend.store


def test_a_count_that_differs_from_the_rows_is_a_violation() -> None:
    store = store_with(b"a")
    store.data_bytes += 1
    with pytest.raises(InvariantViolation, match="differs from a recount"):
        DataSizes().observe(1, store)


def test_different_sizes_at_one_index_are_a_violation() -> None:
    sizes = DataSizes()
    sizes.observe(1, store_with(b"a"))
    with pytest.raises(InvariantViolation, match="differs at one applied index"):
        sizes.observe(2, store_with(b"ab"))
