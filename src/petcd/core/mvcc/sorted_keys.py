"""A sorted set of keys with rank queries. New keys are sorted lazily, when they are first read.

The keys are stored in blocks of adjacent keys, called runs. The keys that separate the runs are
called bounds, and keys that were added to a run but are not sorted yet are called fresh.

    bounds         b1        b2              run n holds the keys in [bound n, bound n + 1)
    runs     [keys]    [keys]    [keys]      sorted
             [fresh]   [fresh]   [fresh]     in insertion order

With a million keys, nearly every comparison is a cache miss. A new key is therefore compared only
with the bounds, which fit in the CPU cache, and new keys are later sorted into their run in
batches.

Invariants: there is at least one run. A change that leaves a run with fewer than ``RUN_KEYS // 8``
keys merges it with a neighbour. ``_sizes`` holds the number of keys in each run, including fresh
keys, and ``_group_sizes`` holds the total for each group of ``GROUP_RUNS`` runs.

The caller must ensure that an added key is not already in the set. A caller that reads a run's
``changed``, ``by_age`` or ``notes`` must write only through the methods that take a revision.
"""

from array import array
from bisect import bisect_left, bisect_right, insort
from collections.abc import Generator, Iterable, Iterator
from typing import Final

from petcd.base.untracked import untracked

# Keys are stored in blocks of adjacent keys, called runs, and a run that grows too large is split.
# This is the number of keys per run after a split. Sorting a run of twice this size takes about 0.3
# ms.
RUN_KEYS = 512
GROUP_RUNS = 32
BATCH_RUNS = 128
# If a block has at most this many unsorted new keys, each is inserted by binary search. That is
# cheaper than sorting the block, which reads all of its keys.
FEW_KEYS = 32
# A prime multiplier that varies the size at which a block of keys is split, from block to block.
# With a single size limit, blocks that grow at the same rate would all be split, and therefore
# sorted, in the same event-loop iteration.
_SCATTER: Final = 197
# The number of blocks whose keys `parts` returns individually.
_LAST_RUNS: Final = 16
_SAMPLES: Final = 64


class Run:
    """A block of adjacent keys. It is split when it grows beyond ``keys_max``.

    Attributes:
        changed: No key between the run's bounds was added, touched or removed after this revision.
        by_age: Empty, or all keys in the order of their creation. Only a reader fills this list.
    """

    __slots__ = ("_notes", "_touched", "by_age", "changed", "fresh", "keys", "keys_max")

    def __init__(self, keys: list[bytes], keys_max: int, changed: int = 0) -> None:
        self.changed = changed
        self.by_age: list[bytes] = []
        self.keys = untracked(keys)
        self.fresh: list[bytes] = untracked([])
        self.keys_max = keys_max
        self._notes: array[int] | None = None
        self._touched: list[bytes] = untracked([])  # the keys whose notes are outdated

    def notes(self) -> array[int]:
        """Return a number for each key of `in_order`, which a reader may set.

        Touching a key resets its number to 0. Adding or removing a key, or many touches, reset all
        numbers, so that a write never searches the block.
        """
        keys, notes = self.in_order(), self._notes
        if notes is None:
            notes = self._notes = array("q", bytes(8 * len(keys)))
        while self._touched:
            notes[bisect_left(keys, self._touched.pop())] = 0
        return notes

    def touch(self, key: bytes, revision: int) -> None:
        """Record that the value of one of the block's keys has changed."""
        self.changed = revision
        if self._notes is not None:
            self._touched.append(key)
            if len(self._touched) > FEW_KEYS:
                self.drop_notes()

    def drop_notes(self) -> None:
        """Free the notes."""
        if self._notes is not None:
            self._notes = None
            self._touched.clear()

    def in_order(self) -> list[bytes]:
        """Sort the newly added keys into the run's key list, and return that list (not a copy)."""
        keys, fresh = self.keys, self.fresh
        if fresh:
            if len(fresh) <= FEW_KEYS:
                for key in fresh:
                    insort(keys, key)
            else:
                keys.extend(fresh)
                keys.sort()
            fresh.clear()
        return keys


class SortedKeys:
    """A sorted set of keys with rank queries. Do not modify it while iterating over it."""

    __slots__ = ("_bounds", "_group_sizes", "_runs", "_runs_created", "_size", "_sizes")

    def __init__(self, keys: Iterable[bytes] = ()) -> None:
        ascending = sorted(keys)
        self._runs = [Run(ascending, 0)]
        self._bounds: list[bytes] = []
        self._sizes = [len(ascending)]
        self._group_sizes: list[int] = []
        self._size = len(ascending)
        self._runs_created = 0
        self._redistribute(0, 1)

    def parts(self) -> list[object]:
        """Return the objects that hold the keys, to be freed one at a time, last part first.

        Python returns a megabyte of memory to the system when its last object is freed, so the
        last keys of a large set release most of its memory. Each of these keys is its own part.
        """
        parts: list[object] = []
        if len(self._runs) > _LAST_RUNS:
            for run in self._runs[:_LAST_RUNS]:
                parts += run.keys
                parts += run.fresh
        parts += [run for run in self._runs if run.keys or run.fresh]
        return parts

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[bytes]:
        return self.following(b"")

    # ------------------------------------------------------------ reading

    def estimate_bytes(self) -> int:
        """Estimate the total length of the keys from evenly spaced blocks, in constant time."""
        runs = self._runs[:: 1 + len(self._runs) // _SAMPLES]
        per_list = _SAMPLES // len(runs)
        lengths: list[int] = []
        for run in runs:
            for keys in (run.keys, run.fresh):
                lengths += map(len, keys[:: 1 + len(keys) // per_list])
        return self._size * sum(lengths) // max(1, len(lengths))

    def rank(self, key: bytes) -> int:
        """Return the number of keys below ``key``, which does not have to be in the set."""
        n = bisect_right(self._bounds, key)
        rank = bisect_left(self._runs[n].in_order(), key)
        group = n // GROUP_RUNS
        return rank + sum(self._group_sizes[:group]) + sum(self._sizes[group * GROUP_RUNS : n])

    def count(self, start: bytes, end: bytes) -> int:
        """Count the keys in [start, end). An empty ``end`` is unbounded."""
        if not end:
            return self._size - (self.rank(start) if start else 0)
        n = bisect_right(self._bounds, start)
        if n < len(self._bounds) and self._bounds[n] < end:
            return self.rank(end) - self.rank(start)
        keys = self._runs[n].in_order()  # the range is inside this run
        low = bisect_left(keys, start)
        return bisect_left(keys, end, low) - low

    def by_rank(self, low: int, high: int) -> list[bytes]:
        """Return the keys at positions [low, high) of the sorted order.

        Positions past the last key are ignored.
        """
        wanted = min(high, self._size) - low
        if wanted <= 0:
            return []
        n = 0
        for size in self._group_sizes:
            if low < size:
                break
            low -= size
            n += GROUP_RUNS
        while low >= self._sizes[n]:
            low -= self._sizes[n]
            n += 1
        found = self._runs[n].in_order()[low : low + wanted]
        while len(found) < wanted:
            n += 1
            found.extend(self._runs[n].in_order()[: wanted - len(found)])
        return found

    def first(self, start: bytes, end: bytes, limit: int) -> list[bytes]:
        """Return the first ``limit`` keys in [start, end). An empty ``end`` is unbounded."""
        found: list[bytes] = []
        for n in range(bisect_right(self._bounds, start), len(self._runs)):
            keys = self._runs[n].in_order()
            low = bisect_left(keys, start)
            high = bisect_left(keys, end) if end else len(keys)
            found.extend(keys[low : min(high, low + limit - len(found))])
            if high < len(keys) or len(found) >= limit:
                break
        return found

    def following(self, start: bytes) -> Iterator[bytes]:
        """Iterate in ascending order over the keys that are at or above ``start``.

        Unlike with the method ``first``, the caller need not say in advance how many keys it wants.
        """
        for n in range(bisect_right(self._bounds, start), len(self._runs)):
            keys = self._runs[n].in_order()
            for at in range(bisect_left(keys, start), len(keys)):
                yield keys[at]

    def run_at(self, start: bytes, end: bytes) -> tuple[Run, bytes]:
        """Return the first run that overlaps [start, end), and the end of the overlap."""
        bounds = self._bounds
        n = bisect_right(bounds, start)
        return self._runs[n], bounds[n] if n < len(bounds) and (not end or bounds[n] < end) else end

    # ------------------------------------------------------------ writing

    def fill_steps(
        self, chunks: Iterable[list[bytes]], sample: SortedKeys, sample_share: int
    ) -> Generator[None]:
        """Fill an empty set with the keys of ``chunks``, in steps.

        ``sample`` holds a random selection of one in ``sample_share`` of these keys. The bounds are
        taken from the sample, so no run has to be sorted or split.
        """
        assert not self._size, self._size
        bounds, runs = self._bounds, self._runs
        stride = max(1, RUN_KEYS // sample_share)
        for count, key in enumerate(sample, 1):
            if count % stride == 0:
                bounds.append(key)
                runs.append(Run([], 0))
            if count % RUN_KEYS == 0:
                yield
        fresh = [run.fresh for run in runs]
        yield from _distribute_steps(chunks, bounds, fresh)
        for run in runs:
            run.keys_max = self._next_keys_max(max(len(run.fresh), RUN_KEYS))
        self._sizes = [len(keys) for keys in fresh]
        self._size = sum(self._sizes)
        self._sum_groups(0)

    def touch_all(self, revision: int) -> None:
        """Record that any key may have changed up to ``revision``."""
        for run in self._runs:
            run.changed = revision
            run.drop_notes()

    def touch(self, key: bytes, revision: int) -> None:
        """Record that the value of a key in the set has changed."""
        self._runs[bisect_right(self._bounds, key)].touch(key, revision)

    def add(self, key: bytes, revision: int = 0) -> None:
        """Add a key that is not in the set."""
        n = bisect_right(self._bounds, key)
        run = self._runs[n]
        run.changed = revision
        run.fresh.append(key)
        if run.by_age:
            run.by_age.append(key)
        self._resize(n, 1)

    def add_all(self, keys: list[bytes]) -> None:
        """Add keys, given in ascending order, that are not in the set."""
        at = 0
        while at < len(keys):
            n, stop = self._next_of_one_run(keys, at)
            self._runs[n].fresh.extend(keys[at:stop])
            self._resize(n, stop - at)
            at = stop

    def remove(self, key: bytes) -> None:
        """Remove a key that is in the set."""
        n = bisect_right(self._bounds, key)
        _remove(self._runs[n].in_order(), key)
        self._resize(n, -1)

    def discard(self, key: bytes) -> None:
        """Remove a key if it is in the set."""
        n = bisect_right(self._bounds, key)
        keys = self._runs[n].in_order()
        at = bisect_left(keys, key)
        if at < len(keys) and keys[at] == key:
            del keys[at]
            self._resize(n, -1)

    def remove_all(self, keys: list[bytes], revision: int = 0) -> None:
        """Remove keys, given in ascending order, that are in the set."""
        at = 0
        while at < len(keys):
            n, stop = self._next_of_one_run(keys, at)
            run = self._runs[n]
            present, removed = run.in_order(), keys[at:stop]
            run.changed = revision
            if len(removed) > FEW_KEYS:
                run.by_age.clear()
            elif run.by_age:
                for key in removed:
                    run.by_age.remove(key)
            low = bisect_left(present, removed[0])
            if present[low : low + len(removed)] == removed:
                del present[low : low + len(removed)]
            else:
                for key in removed:
                    _remove(present, key)
            self._resize(n, -len(removed))
            at = stop

    def _next_of_one_run(self, keys: list[bytes], at: int) -> tuple[int, int]:
        """Find the consecutive keys from ``keys[at]`` on that belong to one block (``Run``).

        Returns the index of that block, and the position in ``keys`` of the first key that belongs
        to a later block, or ``len(keys)`` if there is none.
        """
        bounds = self._bounds
        n = bisect_right(bounds, keys[at])
        return n, bisect_left(keys, bounds[n], at) if n < len(bounds) else len(keys)

    def _resize(self, n: int, change: int) -> None:
        """Record that the number of keys in block ``n`` has changed by ``change``.

        The block is split if it is now too large, or merged with a neighbour if it is too small.
        """
        size = self._sizes[n] = self._sizes[n] + change
        self._group_sizes[n // GROUP_RUNS] += change
        self._size += change
        run = self._runs[n]
        run.drop_notes()
        if size > run.keys_max:
            self._redistribute(n, n + 1)
        elif size < RUN_KEYS // 8 and self._bounds:
            n = min(n, len(self._bounds) - 1)
            self._redistribute(n, n + 2)

    def _redistribute(self, first: int, stop: int) -> None:
        """Replace the blocks [first, stop) with new blocks of about ``RUN_KEYS`` keys each."""
        keys: list[bytes] = []
        changed = 0
        for run in self._runs[first:stop]:
            keys.extend(run.in_order())
            changed = max(changed, run.changed)
        count = max(1, (len(keys) + RUN_KEYS // 2) // RUN_KEYS)
        runs = []
        for n in range(count):
            part = keys[len(keys) * n // count : len(keys) * (n + 1) // count]
            runs.append(Run(part, self._next_keys_max(RUN_KEYS), changed))
        self._runs[first:stop] = runs
        self._bounds[first : stop - 1] = [run.keys[0] for run in runs[1:]]
        self._sizes[first:stop] = [len(run.keys) for run in runs]
        self._sum_groups(first // GROUP_RUNS)

    def _next_keys_max(self, size: int) -> int:
        """Return the size beyond which a new block of ``size`` keys is split."""
        self._runs_created += 1
        return size + RUN_KEYS // 2 + self._runs_created * _SCATTER % RUN_KEYS

    def _sum_groups(self, group: int) -> None:
        """Recompute ``_group_sizes`` from position ``group`` on."""
        sizes = self._sizes
        starts = range(group * GROUP_RUNS, len(sizes), GROUP_RUNS)
        self._group_sizes[group:] = [sum(sizes[at : at + GROUP_RUNS]) for at in starts]


def _distribute_steps(
    chunks: Iterable[list[bytes]], bounds: list[bytes], fresh: list[list[bytes]]
) -> Generator[None]:
    """Append each key to the list in ``fresh`` that ``bounds`` selects.

    The bounds and lists of ten million keys do not fit in the CPU cache. The keys are therefore
    first divided into batches of ``BATCH_RUNS`` runs, and then distributed one batch at a time.
    """
    batch_bounds = bounds[BATCH_RUNS - 1 :: BATCH_RUNS]
    batches: list[list[bytes]] = [untracked([]) for _ in range(len(batch_bounds) + 1)]
    for chunk in chunks:
        _distribute(chunk, batch_bounds, batches)
        yield
    for number, keys in enumerate(batches):
        first = number * BATCH_RUNS
        its_bounds = bounds[first : first + BATCH_RUNS - 1]
        its_fresh = fresh[first : first + BATCH_RUNS]
        while keys:
            _distribute(keys[-RUN_KEYS:], its_bounds, its_fresh)
            del keys[-RUN_KEYS:]
            yield


def _distribute(keys: list[bytes], bounds: list[bytes], fresh: list[list[bytes]]) -> None:
    find = bisect_right
    for key in keys:
        fresh[find(bounds, key)].append(key)


def _remove(keys: list[bytes], key: bytes) -> None:
    at = bisect_left(keys, key)
    assert keys[at] == key, key
    del keys[at]
