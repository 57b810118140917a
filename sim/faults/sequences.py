"""Faults that strike at a certain step of an election, a membership change or a snapshot.

Independent faults would need many hours to coincide with these steps. Each function returns whether
it applied.
"""

from collections.abc import Callable
from functools import partial

from petcd.core.raft.kinds import MessageType
from petcd.core.raft.node import Node
from petcd.core.raft.types import Message, Snapshot
from sim.admin import Admin
from sim.check.raft_state import has_change
from sim.cluster import Slot, running
from sim.faults import links, machines
from sim.faults.injector import TRIGGER_S_MAX, Injector, between, from_to
from sim.small_steps import prolong_entry

CHANGES = (Admin.add_learner, Admin.add_voter, Admin.remove, Admin.update)
# The steps of a membership change on one member, each as the index that passes the change's entry.
CHANGE_STEPS: tuple[Callable[[Node], int], ...] = (
    lambda raft: raft.log.last,
    lambda raft: raft.log.committed,
    lambda raft: raft.log.applied,
)


def delay_across_an_election(faults: Injector, leader: Slot) -> bool:
    """Delay one direction of a member's links, so that its messages arrive in a later term."""
    random, late = faults.random, faults.random.choice([leader.id, *faults.others()])
    direction = from_to(*random.sample([[late], faults.others(late)], 2))
    faults.delay(direction, random.choice((0.05, 1.0, 4.0)) * random.random(), random.uniform(1, 4))
    faults.after(random.random(), depose, faults, leader)
    return True


def elect_while_applying_is_slow(faults: Injector, leader: Slot) -> bool:
    """Hold an election while the apply queues have writes and a membership change."""
    for slot in faults.sim.slots:
        if slot is not leader and faults.random.random() < 0.8:
            slot.applies_from_s = faults.sim.schedule.now_s + faults.random.uniform(1.0, 4.0)
    change_membership(faults)
    faults.after(faults.random.uniform(0.0, 0.5), depose, faults, leader)
    faults.after(faults.random.uniform(0.5, 2.5), change_membership, faults)
    return True


def crash_after_a_membership_change(faults: Injector, leader: Slot) -> bool:
    """Cut the power when a member has just appended, committed or applied a membership change.

    The administrator then requests the next change, which waits for the next leader.
    """
    random, first = faults.random, raft_of(leader).log.last + 1
    index_of = random.choices(CHANGE_STEPS, (2, 1, 1))[0]
    watched = random.choice((leader, random.choice(faults.sim.slots)))
    victims = random.choice(([leader], [watched], list(faults.sim.slots)))

    def has_passed(slot: Slot) -> bool:
        raft = raft_of(slot)
        return slot is watched and has_change(raft.log, first - 1, index_of(raft))

    def crash(_: Slot) -> None:
        for slot in victims:
            faults.crash(slot, power_lost=True)
        faults.after(random.uniform(0.0, 2.0), change_membership, faults)

    faults.when(has_passed, crash)
    return change_membership(faults)


def overlap_membership_changes(faults: Injector, leader: Slot) -> bool:
    """Request a second membership change while the first is uncommitted or unapplied."""
    if faults.random.random() < 0.3:
        faults.delay(from_to(faults.others(), [leader.id]), 0.5, 2.0)
    else:
        is_leader_slow = faults.random.random() < 0.5
        for slot in faults.sim.slots:
            if (slot is leader) == is_leader_slow:
                slot.applies_from_s = faults.sim.schedule.now_s + faults.random.uniform(0.5, 2.0)
    faults.after(faults.random.uniform(0.0, 0.5), change_membership, faults)
    return change_membership(faults)


def depose_the_next_leader(faults: Injector, leader: Slot) -> bool:
    """Replace two leaders in a row, the second before it commits (figure 8 of the Raft paper)."""
    term, delay_s = (
        raft_of(leader).term,
        faults.random.choice((0.0, 0.01)) * faults.random.random(),
    )
    faults.when(
        lambda slot: raft_of(slot).term > term and raft_of(slot).leader_id == slot.id,
        lambda slot: faults.after(delay_s, depose, faults, slot),
    )
    depose(faults, leader)
    return True


def reelect_a_deposed_leader(faults: Injector, leader: Slot) -> bool:
    """Give leadership back to a process whose uncommitted entries have just been replaced."""
    term, admin = raft_of(leader).term, faults.admin
    if admin is None:
        return False
    faults.when(
        lambda slot: slot is leader and raft_of(slot).log.last_term > term,
        admin.transfer_leadership,
    )
    return faults.cut(between([leader.id], faults.others(leader.id)), faults.random.uniform(1.5, 3))


def overtake_a_snapshot(faults: Injector, leader: Slot) -> bool:
    """Deliver a snapshot to a follower that already has entries beyond the snapshot.

    Snapshots have their own connection. A leader sends one whenever it has compacted the entries
    after the last acknowledgement that it received, which this fault does not wait for.
    """
    follower, wires = draw_follower(faults, leader), faults.wires
    if follower is None:
        return False
    faults.delay(from_to(faults.others(), [leader.id]), faults.random.uniform(0.2, 0.6), 3.0)

    def has_uncommitted(slot: Slot) -> bool:
        return slot is follower and raft_of(slot).log.last > raft_of(slot).log.committed + 1

    def stall_appends(_: Slot) -> None:
        committed = raft_of(follower).log.committed
        wires.stalled_streams.add((leader.id, follower.id))
        faults.after(faults.random.uniform(0.5, 1.5), wires.stalled_streams.clear)
        faults.when(lambda slot: slot is leader and raft_of(slot).log.applied > committed, send)

    def send(_: Slot) -> None:
        assert leader.run is not None and leader.engine is not None
        raft = raft_of(leader)
        if raft.leader_id == leader.id and follower.id in raft.replicas:
            message = Message(MessageType.SNAP, follower.id, leader.id, raft.term)
            message.snapshot = Snapshot()
            leader.run.process.call_soon(leader.engine.snapshots.sender.send, message)

    faults.after(0.5, faults.when, has_uncommitted, stall_appends)
    return True


def force_a_snapshot(faults: Injector, leader: Slot) -> bool:
    """Isolate a follower until it needs a snapshot, which may arrive late or meet a crash."""
    random, wires = faults.random, faults.wires
    follower = draw_follower(faults, leader)
    if follower is None:
        return False
    last = raft_of(follower).log.last

    def is_installing(slot: Slot) -> bool:
        return (
            slot is follower and slot.engine is not None and slot.engine.snapshots.receiver.is_busy
        )

    def reconnect(_: Slot) -> None:
        faults.cut(set())
        wires.snapshot_delay_s = random.choice((0.0, 3.0)) * random.random()
        faults.after(1.0, setattr, wires, "snapshot_delay_s", 0.0)
        fault = random.choice((machines.crash_in_a_disk_call, machines.slow_down_the_disk))
        faults.when(is_installing, partial(fault, faults))

    faults.when(lambda slot: slot is leader and raft_of(slot).log.compacted > last + 1, reconnect)
    return faults.cut(between([follower.id], faults.others(follower.id)), TRIGGER_S_MAX)


def isolate_while_applying(faults: Injector, slot: Slot) -> bool:
    """Make a member's next entry of several steps take seconds, and start with an isolation.

    The member falls behind meanwhile, so a snapshot arrives in the middle of the entry.
    """
    sim = faults.sim

    def isolate() -> None:
        if not faults.is_stopped:
            faults.cut(between([slot.id], faults.others(slot.id)), 0.9)
            until_s = sim.schedule.now_s + 3.0
            prolong_entry(slot, lambda: sim.schedule.now_s < until_s)

    sim.small_steps.when_paused[slot.number] = isolate
    return sim.features.has("small-steps")


def depose(faults: Injector, leader: Slot) -> None:
    """Cause an election, in one of the ways in which leaders are lost."""
    if faults.admin is not None and faults.random.random() < 0.2:
        faults.admin.transfer_leadership()
    elif leader.engine is not None:
        ways = (machines.kill, machines.pause, links.isolate, links.refuse_connections)
        faults.random.choice(ways)(faults, leader)


def change_membership(faults: Injector) -> bool:
    """Request any change, and then an update, which the strict quorum check cannot reject."""
    if faults.admin is None:
        return False
    faults.random.choice(CHANGES)(faults.admin)
    faults.after(0.01, faults.admin.update)
    return True


def draw_follower(faults: Injector, leader: Slot) -> Slot | None:
    """Draw a running member other than the leader."""
    followers = [slot for slot in running(faults.sim.slots) if slot is not leader]
    return faults.random.choice(followers) if followers else None


def raft_of(slot: Slot) -> Node:
    """Return the Raft state of a running member."""
    assert slot.engine is not None
    return slot.engine.member.node
