"""Reads past changes from the key bucket, and the previous value of a changed key.

Rows are append-only, so a scan may pause for any length of time and resume after the last row it
read. A scan does not notice when a compaction deletes rows that it has not reached yet. A caller
that needs the complete history must therefore check, after each pause, that its next revision is
not below ``compact_revision``.

The watch modules decide which changes a watcher receives.
"""

from collections.abc import Generator, Iterator
from typing import Final

from petcd.base import steps
from petcd.base.steps import StepBudget
from petcd.core.mvcc.index import Record
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.revision import (
    DELETE,
    KEY_BUCKET,
    PUT,
    TOMBSTONE,
    Change,
    main_bound,
    mod_revision_field,
    parse_row_key,
    row_key,
)
from petcd.wire.fast.hot import decode_kv_key_meta

# A read returns this many rows more than a step handles, so that a step reads the backend once.
EXTRA_ROWS = 50
# The most changes that a search in the index returns, which bounds its memory.
FOUND_MAX = 1024
# Reading a row costs as much as looking up this many keys in the index.
ROW_WORK: Final = 4


def read_history(
    space: KeySpace, start: int, start_sub: int, end: int, with_prev: bool
) -> Iterator[Change]:
    """Yield the changes of completed revisions from (start, start_sub) to before ``end``."""
    low, high = row_key(max(start, 0), start_sub), main_bound(min(end, space.revision + 1))
    for rows in space.backend.scan_chunks(KEY_BUCKET, low, high, steps.STEP_ROWS + EXTRA_ROWS):
        for row, kv in rows:
            if kv:  # skip the empty row that `snapshot restore --bump-revision` writes
                yield _change(space, row, kv, with_prev)


def search_steps(
    space: KeySpace, start: bytes, end: bytes | None, first: int, work: int
) -> Generator[None, None, list[Record] | None]:
    """Find the changes of [start, end) since the revision ``first`` in the index, in order.

    An ``end`` of None selects only the key ``start``. The search ends at the store's revision as of
    the first step. It returns None if finding and reading the changes takes more than ``work`` key
    lookups. Until ``first`` is compacted, a changed key stays among the index's known keys.
    """
    index, last, budget = space.index, space.revision, StepBudget(steps.STEP_KEYS)
    found: list[Record] = []
    while True:
        keys, stop = [start], end
        if end is not None:
            run, stop = index.ordered.run_at(start, end)
            keys = index.known_keys(start, stop, steps.STEP_KEYS) if run.changed >= first else []
            if len(keys) == steps.STEP_KEYS:
                stop = keys[-1] + b"\0"
        work -= 1 + len(keys)
        if work < 0:
            return None
        found_max = min(work // ROW_WORK, FOUND_MAX)
        for key in keys:
            found += index.changes_of(key, first, last, found_max + 1)
            if len(found) > found_max:
                return None
        if stop is None or stop == end:
            return sorted(found)
        start = stop
        if budget.spend(1 + len(keys)):
            yield


def read_records(space: KeySpace, records: list[Record], with_prev: bool) -> Iterator[Change]:
    """Yield the changes that `search_steps` has found. Like a scan, this skips compacted rows."""
    for main, sub, is_tombstone in records:
        row = row_key(main, sub) + TOMBSTONE if is_tombstone else row_key(main, sub)
        kv = space.backend.get(KEY_BUCKET, row)
        if kv:
            yield _change(space, row, kv, with_prev)


def _change(space: KeySpace, row: bytes, kv: bytes, with_prev: bool) -> Change:
    main, sub, is_tombstone = parse_row_key(row)
    key, create, _, _, _ = decode_kv_key_meta(kv)
    prev = None
    if with_prev and create != main:
        prev = space.index.at(key, main - 1)
    if is_tombstone:
        return Change(main, sub, DELETE, key, kv + mod_revision_field(main), prev)
    return Change(main, sub, PUT, key, kv, prev)


def prev_kv(space: KeySpace, change: Change) -> bytes | None:
    """Return the encoded KeyValue that a changed key had before the change.

    Returns None if the key did not exist, or if that value is compacted or hidden from v3 clients.
    """
    prev = change.prev_revision
    if prev is None or change.revision - 1 < space.retained:
        return None
    if space.hidden.revisions and space.hidden.has(change.key, prev[0]):
        return None
    return space.backend.get(KEY_BUCKET, row_key(prev[0], prev[1]))
