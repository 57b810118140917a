"""The checks of what a restart would find fail without a crash, and do not change a run."""

from random import Random

import pytest

from petcd.core.raft.types import HardState
from sim.check.invariants import InvariantViolation
from sim.check.loaded_state import check_database
from sim.check.sampler import Sampler
from sim.disk import Disk
from sim.options import Options
from sim.simulation import Simulation


def started(members: int = 1) -> Simulation:
    sim = Simulation(Options(members=members, faults=False, features="none", clients=3))
    sim._start()
    sim.schedule.run(2.0)
    return sim


def test_the_sampler_takes_a_rare_situation_among_frequent_ones():
    sampler = Sampler()
    assert [count for count in range(1, 100) if sampler.takes("frequent")] == [1, 32]
    assert sampler.takes("frequent", "rare")


def test_a_durable_copy_has_only_synced_names_and_contents():
    disk = Disk(Random(1))
    file = disk.create("/synced")
    file.write(0, b"old")
    file.sync()
    disk.sync_dir("/")
    file.write(1, b"newer")
    disk.create("/unlisted").sync()
    copy = disk.durable_copy()
    assert (copy.names("/"), copy.read("/synced")) == (["synced"], b"old")
    assert disk.read("/synced") == b"onewer"


def test_a_sync_that_leaves_an_unreadable_wal_is_a_violation():
    (slot,) = started().slots
    raft = slot.engine.member.node.state
    slot.run.wal.save(HardState(raft.term, raft.vote, raft.log.last + 1), [])
    slot.run.wal.sync()
    with pytest.raises(InvariantViolation, match="a restart would fail"):
        slot.observe()


@pytest.mark.parametrize(
    "change",
    [
        lambda member: member.membership._removed.add(7),
        lambda member: setattr(member.alarms, "nospace", True),
        lambda member: member.applier.users._hashes.update(ann=b"outdated"),
        lambda member: member.store._space.lease_of.add(b"unknown", 7),
    ],
)
def test_state_that_is_only_in_memory_is_a_violation(change):
    sim = started()
    (slot,) = sim.slots
    while slot.engine.storage.committer.is_running:
        sim.schedule.run(sim.schedule.now_s + 0.001)
    slot.engine.storage.committer.commit_now()
    check_database(slot.engine.member, slot.disk.store, slot.config)
    change(slot.engine.member)
    with pytest.raises(InvariantViolation, match="a restart would load another state"):
        check_database(slot.engine.member, slot.disk.store, slot.config)


def test_checking_every_moment_changes_no_event(monkeypatch):
    sampled = started(2).digest()
    monkeypatch.setattr(Sampler, "takes", lambda self, *situations: True)
    assert started(2).digest() == sampled
