"""Sorts keys by their values, with a merge sort that runs in steps.

    keys --(read and sort one batch per step)--> sorted runs --(k-way merge)--> result

To save memory, the merge reads the values from the backend again instead of retaining them. Memory
holds only the values of one batch and the first value of each sorted run. For small values this is
negligible. If the values are very large, each run has only one or two keys, so up to all values
are in memory at once, as they are in etcd.

The caller selects the keys and reads their rows for the response.
"""

from collections.abc import Callable, Generator
from heapq import heappop, heappush, heapreplace
from operator import itemgetter

from petcd.base import steps

ValueOf = Callable[[bytes], bytes]
# A sorted batch of keys, stored in reverse so that pop() returns the next key to merge.
Run = list[bytes]


def sort_by_value(
    keys: list[bytes], value_of: ValueOf, limit: int, descending: bool
) -> Generator[None, None, list[bytes]]:
    """Return the first ``limit`` keys (0 for all) in value order. The sort is stable."""
    if not descending:
        wanted = slice(0, limit or None)
        ordered = yield from _ascending(keys, value_of, wanted)
        return ordered[wanted]
    # To keep keys with equal values in their original order, reverse the input, sort it in
    # ascending order, and reverse the result.
    ordered = yield from _ascending(keys[::-1], value_of, slice(-limit, None))
    return ordered[: -limit - 1 : -1] if limit else ordered[::-1]


def _ascending(
    keys: list[bytes], value_of: ValueOf, wanted: slice
) -> Generator[None, None, list[bytes]]:
    """Sort keys by ascending value: sort them in batches, then merge the batches.

    `wanted` is the part of the sorted result that the caller needs (its first or last keys).
    Only that part of each sorted batch is kept for the merge.
    """
    runs: list[Run] = []
    # A heap with one item per sorted run: (the run's smallest value, its index in `runs`).
    firsts: list[tuple[bytes, int]] = []
    read: list[tuple[bytes, bytes]] = []

    def end_run() -> None:
        read.sort(key=itemgetter(0))
        kept = read[wanted]
        heappush(firsts, (kept[0][0], len(runs)))
        runs.append([key for _, key in reversed(kept)])
        read.clear()

    left = steps.STEP_BYTES
    for key in keys:
        if left <= 0 or len(read) == steps.STEP_ROWS:
            end_run()
            yield
            left = steps.STEP_BYTES
        value = value_of(key)
        read.append((value, key))
        left -= len(value)
    if read:
        end_run()
    if len(runs) == 1:
        return runs[0][::-1]
    return (yield from _merge(runs, firsts, value_of))


def _merge(
    runs: list[Run], firsts: list[tuple[bytes, int]], value_of: ValueOf
) -> Generator[None, None, list[bytes]]:
    ordered: list[bytes] = []
    left = 0
    while firsts:
        if left <= 0 or len(ordered) % steps.STEP_ROWS == 0:
            yield
            left = steps.STEP_BYTES
        value, number = firsts[0]
        run = runs[number]
        ordered.append(run.pop())
        left -= len(value)
        if run:
            heapreplace(firsts, (value_of(run[-1]), number))
        else:
            heappop(firsts)
    yield
    return ordered
