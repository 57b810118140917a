"""A large delete needs little memory, and no step of it grows with the number of keys."""

import tracemalloc
from itertools import pairwise

import pytest

from petcd.base.steps import StepBudget, finish
from petcd.core.lease import Lessor
from petcd.core.mvcc.errors import StoreReplaced
from petcd.core.mvcc.store import Store
from petcd.storage.memory import MemoryBackend
from petcd.wire.kv import DeleteRangeRequest

KEYS = 25_000


def test_a_revocation_allocates_little_per_key_and_per_step():
    backend = MemoryBackend()
    lessor = Lessor(backend=backend)
    store = Store(backend, lessor)
    lessor.grant(1, 60, 0.0)
    for number in range(KEYS):
        store.put(b"%d" % (number * 7919 % KEYS), b"", 1)
    store.take_changes()
    assert lessor.keys(1) == sorted(b"%d" % number for number in range(KEYS))
    tracemalloc.start()
    try:
        steps = store.delete_keys_steps(b"", b"", 1, StepBudget(store.step_work))
        used_bytes = [0, *(tracemalloc.get_traced_memory()[0] for _ in steps)]
    finally:
        tracemalloc.stop()
    assert (len(store), lessor.keys(1)) == (0, [])
    # The index needs about 200 bytes per deleted key. A row and a change would each add as much.
    assert used_bytes[-1] < 330 * KEYS
    # Resizing one dict of all deleted keys would add 600 kB in a single step.
    assert max(after - before for before, after in pairwise(used_bytes)) < 400_000
    deleted = [change.key for change in store.history(store.revision, store.revision + 1)]
    assert deleted == sorted(b"%d" % number for number in range(KEYS))


def test_a_deferred_response_notices_a_snapshot_before_its_first_step(store):
    for number in range(1_000):
        store.put_plain(b"%d" % number, b"")
    outcome = store.delete_range(DeleteRangeRequest(key=b"0", range_end=b"\0", prev_kv=True))
    steps = store.delete_response_steps(outcome, store.pin(outcome.revision - 1))
    store.adopt(finish(store.read_steps(store.backend)))
    with pytest.raises(StoreReplaced):
        finish(steps)
