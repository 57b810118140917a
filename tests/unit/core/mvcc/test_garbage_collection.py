"""A garbage collection does not read the keys of a store, so its pause does not grow with them."""

import gc
from pathlib import Path
from types import FunctionType, ModuleType

from petcd.core.lease import Lessor
from petcd.core.mvcc.store import Store
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.wire.kv import DeleteRangeRequest

KEYS = 8000
LEASES = 20


def references_read(root: object) -> int:
    """Count the references that a collection follows in the tracked objects under `root`."""
    seen, ahead, count = {id(root)}, [root], 0
    while ahead:
        referents = gc.get_referents(ahead.pop())
        count += len(referents)
        for each in referents:
            is_code = isinstance(each, type | ModuleType | FunctionType)
            if gc.is_tracked(each) and not is_code and id(each) not in seen:
                seen.add(id(each))
                ahead.append(each)
    return count


def opened(backend: LmdbBackend) -> tuple[Store, Lessor]:
    lessor = Lessor(backend=backend)
    lessor.load()
    store = Store(backend, lessor)
    for _ in store.load():
        pass
    return store, lessor


def write(store: Store, lessor: Lessor, part: int) -> None:
    """Create keys with and without leases, overwrite them all, and delete half of them."""
    for lease in range(part * LEASES + 1, (part + 1) * LEASES + 1):
        lessor.grant(lease, 60, 0.0)
    for _ in range(2):
        for number in range(KEYS):
            lease = part * LEASES + 1 + number % LEASES if number % 3 else 0
            store.put(b"%d/%d/%d" % (part, number % 2, number), b"", lease)
    store.delete_range(DeleteRangeRequest(key=b"%d/0" % part, range_end=b"%d/1" % part))
    store.take_changes()


def test_the_collector_reads_few_references_per_key(tmp_path: Path) -> None:
    backend = LmdbBackend(str(tmp_path / "db"))
    store, lessor = opened(backend)
    running, restarted = [], []
    for part in range(2):  # The first part fills the buffers that have a fixed size.
        write(store, lessor, part)
        backend.commit()
        gc.collect(0)
        running.append(references_read(store))
        restarted.append(references_read(opened(backend)[0]))
    backend.close()
    assert running[1] - running[0] < KEYS // 10
    assert restarted[1] - restarted[0] < KEYS // 10
