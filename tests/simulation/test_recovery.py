"""The rules of `petcd recover`, on the disks that simulated clusters leave in a power failure.

A cluster runs under load and faults. Then all members lose power, and the leader's disk is lost.
The other members include one member of every quorum, so the survivor with the most recent log
must have every acknowledged write, whatever its commit index says.
"""

import pytest

from petcd.core.member.meta import load_applied
from petcd.server.start.opening import wal_start
from petcd.storage.memory import MemoryBackend
from petcd.storage.snapshots.store import settle_memory
from petcd.storage.wal.reader import read_wal, valid_snapshots
from petcd.tools.recover.survivor import Survivor, apply_whole_log
from sim.check import history as h
from sim.cluster import Slot, leader_of
from sim.faults import Nemesis
from sim.member_files import WAL_DIR
from sim.options import Options
from sim.simulation import Simulation

SEEDS = range(1, 13)
KINDS = "kill,power-cut,split,pause"


def survivor_of(slot: Slot, *, keeps_uncommitted: bool) -> Survivor:
    disk = slot.disk
    records = [record.index for record in valid_snapshots(WAL_DIR, disk)]
    settle_memory(disk.store, lambda staged: load_applied(staged)[0], records.__contains__)
    backend = MemoryBackend(disk.store)
    start = wal_start(backend, WAL_DIR, disk)
    replay = read_wal(WAL_DIR, start, disk)
    if not keeps_uncommitted:
        commit = max(replay.hard_state.commit, load_applied(backend)[0])
        replay.entries = [entry for entry in replay.entries if entry.index <= commit]
    return apply_whole_log(slot.config, backend, replay, start)


def crashed_simulation(seed: int) -> tuple[Simulation, list[Slot]]:
    """Returns a simulation after the power failure, and the members whose disks survive."""
    options = Options(
        seed=seed, members=(3, 5)[seed % 2], kinds=KINDS, interval_s=1.0, features="none"
    )
    sim = Simulation(options)
    sim._start()
    sim.nemesis = Nemesis(sim, sim.random)
    sim.schedule.run(sim.random.uniform(5.0, 9.0))
    lost = leader_of(sim.slots) or sim.slots[0]
    for slot in sim.slots:
        if slot.run is not None:
            slot.end(power_lost=True)
    return sim, [slot for slot in sim.slots if slot is not lost]


def missing_writes(sim: Simulation, slots: list[Slot], *, keeps_uncommitted: bool) -> list[str]:
    """Returns the acknowledged puts that the best survivor lacks."""
    survivors = [survivor_of(slot, keeps_uncommitted=keeps_uncommitted) for slot in slots]
    store = max(survivors, key=lambda survivor: survivor.position).member.store
    compacted = max(store.compact_revision, 1)
    changes = store.history(compacted + 1, store.revision + 1, False)
    stored = {(change.revision, change.key) for change in changes}
    puts = [
        operation
        for operation in sim.history.operations
        if isinstance(operation.request, h.Put) and operation.revision > compacted
    ]
    return [str(put) for put in puts if (put.revision, put.request.key) not in stored]


@pytest.mark.timeout(600)
def test_the_best_survivor_has_every_acknowledged_write_only_with_its_whole_log() -> None:
    lossy_seeds = []
    for seed in SEEDS:
        sim, slots = crashed_simulation(seed)
        assert missing_writes(sim, slots, keeps_uncommitted=True) == [], f"seed {seed}"
        if missing_writes(sim, slots, keeps_uncommitted=False):
            lossy_seeds.append(seed)
    print("seeds that lose writes without the uncommitted entries:", lossy_seeds)
    assert lossy_seeds
