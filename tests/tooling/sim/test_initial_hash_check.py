"""A starting member compares its hash with its peers: equal, different or not comparable."""

from types import SimpleNamespace
from typing import cast

import pytest

from petcd.core.mvcc.revision import row_key
from petcd.core.mvcc.store import Store
from petcd.server.start.opening import DataUnusable
from petcd.storage.backend import KEY
from petcd.storage.checksums import CHECKSUM_BYTES, seal
from petcd.storage.errors import BackendCorrupt
from petcd.wire.codec import DecodeError
from sim.cluster import Slot
from sim.disk import FlippedRow
from sim.initial_hash_check import compare_with_others, counts, hash_of
from sim.network import Port
from sim.options import Options
from sim.simulation import Simulation

pytestmark = pytest.mark.slow


@pytest.fixture
def sim() -> Simulation:
    """Three members with the same history."""
    sim = Simulation(Options(seed=3, members=3, features="none"))
    sim._start()
    sim.schedule.run(3.0)
    for client in sim.clients:
        client.stop()
    sim.schedule.run(5.0)
    return sim


def port_of(slot: Slot) -> Port:
    assert slot.run is not None and slot.run.port is not None
    return slot.run.port


def compared(slot: Slot) -> bool:
    assert slot.engine is not None
    return compare_with_others(slot.engine.member.store, port_of(slot))


def test_members_with_the_same_history_have_equal_hashes(sim: Simulation) -> None:
    assert [compared(slot) for slot in sim.slots] == [True, True, True]


def test_a_member_with_another_history_does_not_start(sim: Simulation) -> None:
    slot = sim.slots[0]
    rows = slot.disk.store.buckets[KEY]
    row, value = rows.items()[-1]
    plain = value[:-CHECKSUM_BYTES]
    ((_, changed),), _ = seal([(row, plain[:-1] + bytes((plain[-1] ^ 1,)))])
    slot.disk.corrupt_row(FlippedRow(row, value, changed))
    with pytest.raises(DataUnusable, match=f"{slot.id:x} found data inconsistency with peers"):
        compared(slot)


def test_a_member_with_a_row_that_cannot_be_read_does_not_start(sim: Simulation) -> None:
    def hash_kv(revision: int) -> None:
        raise DecodeError("KeyValue: wrong wire type 1 for field 2")

    store = SimpleNamespace(compacting=False, compact_revision=2, revision=9, hash_kv=hash_kv)
    with pytest.raises(BackendCorrupt, match="an invalid row"):
        compare_with_others(cast(Store, store), port_of(sim.slots[0]))


def test_a_partitioned_member_cannot_compare_hashes(sim: Simulation) -> None:
    slot = sim.slots[0]
    others = [other.id for other in sim.slots[1:]]
    sim.wires.cut_links({(other, slot.id) for other in others}, sim.schedule.now_s)
    assert not compared(slot)


def test_only_retained_revisions_have_a_hash(sim: Simulation) -> None:
    engine = sim.slots[0].engine
    assert engine is not None
    store = engine.member.store
    newest = hash_of(store, 0)
    assert store.revision > 20
    assert newest is not None and newest == hash_of(store, store.revision)
    assert hash_of(store, store.revision + 1) is None
    assert store.compact_revision <= 1 or hash_of(store, store.compact_revision - 1) is None


def test_rows_above_the_compacted_revision_are_in_every_hash() -> None:
    store = cast(Store, SimpleNamespace(compact_revision=7))
    rows = [FlippedRow(row_key(main, 0), b"a", b"b") for main in (6, 7, 8)]
    assert [counts(row, store) for row in rows] == [False, False, True]
