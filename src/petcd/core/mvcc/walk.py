"""Reads the index entries of a range at a revision, in chunks between which the store may change.

`walk` yields every entry. `walk_candidates` omits entries that a request cannot return, by two
facts that each block of adjacent keys records (see `sorted_keys.Run`):

* A block whose last change is below a minimum revision has no key that passes this filter.
* A request for the n first or last created keys, as in a lock, needs only the n first or last
  created keys of each block, and one more key to compute ``more``.

The `range` module applies filters, sort order and limit to the candidates as to any other entries,
so a candidate too many never changes a result.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator

from petcd.base import steps
from petcd.base.steps import StepBudget
from petcd.base.untracked import untracked
from petcd.core.mvcc.entry import (
    Entry,
    revision_in_word,
    revision_word,
    unpack_entry,
    unpack_revision,
)
from petcd.core.mvcc.index import KeyIndex
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.revision import SUB_END, row_key
from petcd.core.mvcc.sorted_keys import Run
from petcd.wire.kv import RangeRequest, SortOrder, SortTarget

# Reading this many entries is as fast as a search in a block's keys by age.
FEW_KEYS = 32


def walk(
    space: KeySpace, start: bytes, end: bytes, revision: int, sub_end: int = SUB_END
) -> Iterator[list[Entry]]:
    """Yield the index entries in [start, end) at ``revision``, ``STEP_KEYS`` keys at a time.

    The caller must keep ``revision`` pinned against compaction. If a key was overwritten or deleted
    after ``revision``, its entry has 0 as create revision and version, because the index stores
    these fields only for current values.
    """
    while True:
        keys = next_keys(space, start, end, revision, sub_end)
        yield entries_at(space, keys, revision, sub_end)
        if len(keys) < steps.STEP_KEYS:
            return
        start = keys[-1] + b"\0"


def entries_at(
    space: KeySpace, keys: list[bytes], revision: int, sub_end: int = SUB_END
) -> list[Entry]:
    """Return the index entries of the given keys that exist at ``revision``.

    If a key was overwritten or deleted after ``revision``, its entry has 0 as create revision and
    version, because the index stores these fields only for current values.
    """
    index = space.index
    live = index.live
    entries: list[Entry] = []
    for key in keys:
        packed = live.get(key)
        if packed is not None:
            entry = unpack_entry(packed, key)
            if entry[2] < revision or (entry[2] == revision and entry[3] < sub_end):
                entries.append(entry)
                continue
        found = index.in_history(key, revision, sub_end)
        if found is not None:
            entries.append((0, 0, found[0], found[1], key))
    return entries


def current_rows(index: KeyIndex, start: bytes, count: int) -> tuple[list[bytes], bytes]:
    """Return the row keys of the first ``count`` live keys from ``start`` on, and the last key.

    These keys must exist, and no write may be in progress. A lookup in the key map costs several
    cache misses, so each block's notes keep the revisions of the keys that were listed before.
    """
    rows: list[bytes] = []
    while True:
        run, following = index.ordered.run_at(start, b"")
        keys, notes = run.in_order(), run.notes()
        at = bisect_left(keys, start)
        words: list[int] = notes[at : at + count - len(rows)].tolist()
        for word in words:
            if word:
                main, sub = revision_in_word(word)
            else:
                main, sub = unpack_revision(index.live[keys[at]])
                notes[at] = revision_word(main, sub)
            rows.append(row_key(main, sub))
            at += 1
        if len(rows) == count:
            return rows, keys[at - 1]
        assert following, (len(rows), count)
        start = following


def next_keys(
    space: KeySpace, start: bytes, end: bytes, revision: int, sub_end: int
) -> list[bytes]:
    """Return the first ``STEP_KEYS`` keys in [start, end) that may exist at ``revision``."""
    if space.is_newest(revision, sub_end):
        return space.index.ordered.first(start, end, steps.STEP_KEYS)
    return space.index.known_keys(start, end, steps.STEP_KEYS)


def walk_candidates(
    space: KeySpace, request: RangeRequest, end: bytes, revision: int, sub_end: int, hidden: int
) -> Iterator[list[Entry]]:
    """Yield the entries of `walk` that may be in the result of ``request``, in key order.

    ``hidden`` is the number of keys in the range that the caller will omit.
    """
    index, start, budget = space.index, request.key, StepBudget(steps.STEP_KEYS)
    changed_min = max(request.min_mod_revision, request.min_create_revision)
    wants_few = _wants_few_by_age(request) and not hidden
    entries: list[Entry] = []
    while True:
        run, stop = index.ordered.run_at(start, end)
        if run.changed >= changed_min:
            keys = next_keys(space, start, stop, revision, sub_end)
            is_current = run.changed < revision or space.is_newest(revision, sub_end)
            if wants_few and is_current and len(keys) > FEW_KEYS:
                keys = _first_by_age(index, run, request, start, stop, budget)
            elif len(keys) == steps.STEP_KEYS:
                stop = keys[-1] + b"\0"
            entries += entries_at(space, keys, revision, sub_end)
            budget.charge(len(keys))
        if stop == end:
            yield entries
            return
        start = stop
        if budget.spend():
            yield entries
            entries = []


def _wants_few_by_age(request: RangeRequest) -> bool:
    """Whether a request has a small limit, and sorts and filters only by create revision."""
    return (
        0 < request.limit <= FEW_KEYS
        and request.sort_target == SortTarget.CREATE
        and request.sort_order != SortOrder.NONE
        and not (request.min_mod_revision or request.max_mod_revision)
    )


def _first_by_age(
    index: KeyIndex, run: Run, request: RangeRequest, start: bytes, end: bytes, budget: StepBudget
) -> list[bytes]:
    """Return the first ``limit + 1`` keys of a block in the request's order, and their ties.

    Only keys in [start, end) that pass the filters count. The result is in key order.
    """
    revision_of = index.create_revision
    if not run.by_age:
        run.by_age = untracked(sorted(run.in_order(), key=revision_of))
        budget.charge(len(run.by_age))
    budget.charge(FEW_KEYS // 2)
    lowest, highest = request.min_create_revision, request.max_create_revision
    low = bisect_left(run.by_age, lowest, key=revision_of) if lowest else 0
    high = bisect_right(run.by_age, highest, key=revision_of) if highest else len(run.by_age)
    passing = run.by_age[low:high]
    if request.sort_order == SortOrder.DESCEND:
        passing.reverse()
    found: list[bytes] = []
    for key in passing:
        if start <= key and (not end or key < end):
            if len(found) > request.limit and revision_of(key) != revision_of(found[-1]):
                break
            found.append(key)
    return sorted(found)
