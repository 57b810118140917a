"""Simulated members find corruption in rows that no client reads, and hand over leadership."""

import pytest

from sim.cluster import SCRUB_S, leader_of
from sim.disk import Corruption
from sim.member_files import WAL_DIR
from sim.options import Options
from sim.simulation import Simulation


@pytest.mark.parametrize("seed", [1, 2])
def test_a_leader_finds_a_missing_cold_row_and_resigns(seed: int) -> None:
    sim = Simulation(Options(seed=seed, members=3, features="none"))
    for slot in sim.slots:
        slot.checks_integrity = True
    sim._start()
    for client in sim.clients:
        client.stop()
    sim.schedule.run(now_s := 5.0)
    leader = leader_of(sim.slots)
    assert leader is not None and leader.engine is not None
    assert leader.engine.replication.scrub.age_s < 3 * SCRUB_S
    leader.disk.had_corrupt_row = True
    leader.disk.store.buckets[b"members"].popitem()
    while not leader.is_lost:
        sim.schedule.run(now_s := now_s + 0.01)
        assert now_s < 5.0 + 3 * SCRUB_S
    # The member's port does not refuse connections, so only a handover is this fast.
    assert leader.power_lost
    sim.schedule.run(now_s + leader.config.election_ms / 2000)
    assert leader_of(sim.slots) not in (None, leader)


@pytest.mark.parametrize("is_idle", [False, True])
def test_members_replace_corrupt_wal_segments_before_they_restart(is_idle: bool) -> None:
    sim = Simulation(Options(seed=3, members=3, features="none"))
    for slot in sim.slots:
        slot.checks_integrity = True
    sim._start()
    sim.schedule.run(3.0)
    if is_idle:
        for client in sim.clients:
            client.stop()
    sim.schedule.run(4.0)
    for slot in sim.slots:
        for name in slot.disk.names(WAL_DIR):
            if name.endswith(".wal"):
                path = f"{WAL_DIR}/{name}"
                slot.disk.corrupt([Corruption(path, 20, slot.disk.read(path)[20:21], b"\xff")])
    sim.schedule.run(4.0 + 4 * SCRUB_S)
    for slot in sim.slots:
        slot.end(power_lost=True)
        slot.disk.corruptions.clear()  # The next start must not undo the corruption.
    for slot in sim.slots:
        slot.start()
    sim.schedule.run(9.0 + 4 * SCRUB_S)
    assert leader_of(sim.slots) is not None
    assert not any(slot.is_lost or slot.engine is None for slot in sim.slots)
