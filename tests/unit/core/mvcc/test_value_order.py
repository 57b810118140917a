"""Sorted by value in slices is sorted by value."""

import random

import pytest

from petcd.base import steps as step_sizes
from petcd.core.mvcc.value_order import sort_by_value


@pytest.mark.parametrize("seed", range(60))
def test_incremental_sorting_equals_a_full_sort(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(step_sizes, "STEP_ROWS", rng.choice([1, 2, 3, 100]))
    monkeypatch.setattr(step_sizes, "STEP_BYTES", rng.choice([1, 7, 1000]))
    keys = [b"%03d" % n for n in range(rng.randrange(40))]
    values = {key: b"v" * rng.randrange(4) + b"%d" % rng.randrange(3) for key in keys}
    descending, limit = rng.random() < 0.5, rng.choice([0, 1, 5, 50])
    steps = sort_by_value(keys, values.__getitem__, limit, descending)
    slices = 1
    while True:
        try:
            next(steps)
            slices += 1
        except StopIteration as done:
            found = done.value
            break
    expected = sorted(keys, key=values.__getitem__, reverse=descending)
    assert found == expected[: limit or None]
    assert slices >= len(keys) // 100
