"""Deletes any number of keys in bounded steps, as part of the revision that is being written.

Keys are deleted in ascending order, a chunk at a time, and the keys to delete are never listed all
at once. The caller completes the revision with ``KeySpace.publish``.

Source: etcd's server/mvcc/kvstore_txn.go (deleteRange) and server/lease/lessor.go (Revoke).
"""

from collections.abc import Generator

from petcd.base import steps
from petcd.base.steps import ROW_BYTES, StepBudget
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.range import open_end


def delete_steps(
    space: KeySpace, key: bytes, range_end: bytes, lease: int, budget: StepBudget
) -> Generator[None, None, int]:
    """Delete the keys of a range and the keys of ``lease`` (0 for none).

    ``key`` and ``range_end`` have the same meaning as in a request, and select nothing if both are
    empty. Returns the number of deleted keys that were visible to v3 clients.
    """
    limit, bytes_max = budget.step_work, steps.STEP_BYTES
    shown = 0
    while True:
        # Deleting a key removes it from both sources, so each chunk starts at their beginning.
        keys = first_keys(space, key, range_end, limit)
        if lease:
            keys = sorted({*keys, *space.leases.keys_from(lease, b"", limit)})[:limit]
        if not keys:
            return shown
        is_last = len(keys) < limit
        size = 0
        for count, each in enumerate(keys):
            if size >= bytes_max:
                keys, is_last = keys[:count], False
                break
            size += len(each)
        shown += len(space.shown(keys))
        space.delete_next(keys)
        if budget.spend(len(keys) + size // ROW_BYTES):
            yield
        if is_last:
            return shown


def first_keys(space: KeySpace, key: bytes, range_end: bytes, limit: int) -> list[bytes]:
    """Return the first ``limit`` live keys that a delete request matches, in ascending order."""
    if range_end:
        return space.index.ordered.first(key, open_end(range_end), limit)
    return [key] if key and key in space.index.live else []


def read_prev_kvs(
    space: KeySpace, key: bytes, range_end: bytes, bytes_max: int
) -> list[bytes] | None:
    """Return the encoded KeyValues that a delete is about to remove, except hidden values.

    Returns None if there are more than STEP_KEYS keys, or if ``bytes_max`` bytes have been read
    before the last key.
    """
    keys = first_keys(space, key, range_end, steps.STEP_KEYS + 1)
    if len(keys) > steps.STEP_KEYS:
        return None
    pairs: list[bytes] = []
    for each in space.shown(keys):
        if bytes_max <= 0:
            return None
        pairs.append(space.current(each) or b"")
        bytes_max -= len(pairs[-1])
    return pairs
