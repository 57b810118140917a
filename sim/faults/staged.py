"""Faults that take several seconds of preparation, and a cluster in which little else fails.

The seed never draws these kinds, because other faults would interrupt them. `sim.suites` lists the
runs that select them. Each function returns whether it applied.
"""

from petcd.client import methods
from petcd.core.raft.replica import SNAPSHOT
from petcd.wire.cluster import MemberRemoveRequest
from sim.cluster import Slot
from sim.faults.injector import TRIGGER_S_MAX, Injector, between
from sim.faults.sequences import draw_follower, raft_of, reelect_a_deposed_leader
from sim.faults.surges import append_entries

# More entries than the clients write between two elections.
LONG_TAIL_ENTRIES = 100


def deliver_entries_with_a_snapshot(faults: Injector, leader: Slot) -> bool:
    """Delay a follower's appends until the Raft cycle in which it accepts a snapshot."""
    follower, wires = draw_follower(faults, leader), faults.wires
    if follower is None or wires.cut:
        return False
    port, last = wires.ports[follower.id], raft_of(follower).log.last

    def needs_snapshot(slot: Slot) -> bool:
        return slot is leader and raft_of(slot).log.compacted > last + 1

    def is_sending(slot: Slot) -> bool:
        progress = raft_of(slot).replicas.get(follower.id)
        return progress is not None and progress.flow is SNAPSHOT

    def is_prepared(slot: Slot) -> bool:
        return (
            slot is follower
            and slot.engine is not None
            and slot.engine.snapshots.receiver.has_offer
        )

    def reconnect(_: Slot) -> None:
        faults.cut(set())
        faults.when(is_sending, delay_appends)

    def delay_appends(_: Slot) -> None:
        port.hold_appends(2.0)
        wires.snapshot_delay_s = faults.random.uniform(0.1, 0.4)
        faults.after(1.0, setattr, wires, "snapshot_delay_s", 0.0)
        faults.when(is_prepared, lambda _: port.release_appends())

    faults.when(needs_snapshot, reconnect)
    return faults.cut(between([follower.id], faults.others(follower.id)), TRIGGER_S_MAX)


def replace_entries_during_a_write(faults: Injector, leader: Slot) -> bool:
    """Let a new leader replace the second half of the entries that a follower is still writing.

    One slow sync lets entries from before and after a partition gather in the next write, which
    outlasts the election.
    """
    follower, schedule = draw_follower(faults, leader), faults.sim.schedule
    slots = faults.sim.slots
    if follower is None or len(slots) < 5 or any(slot.disk.sync_s() for slot in slots):
        return False
    ends_s = (schedule.now_s + 1.0, schedule.now_s + faults.random.uniform(2.5, 4.0))
    follower.disk.sync_s = lambda: next(
        (end_s - schedule.now_s for end_s in ends_s if end_s > schedule.now_s + 0.01), 0.0
    )
    majority = faults.others(leader.id, follower.id)
    faults.after(0.5, faults.cut, between([leader.id], majority), 3.0)
    for delay_s in (0.0, 0.3, 0.6):
        faults.after(delay_s, append_entries, faults, leader, 1)
    return True


def reelect_after_a_long_tail(faults: Injector, leader: Slot) -> bool:
    """Re-elect a leader whose log is then shorter than it was in the leader's previous term.

    Only appends are lost at first, so the leader still confirms reads and expires leases.
    """
    if faults.wires.cut:
        return False
    for port in faults.wires.ports.values():
        port.hold_appends(1.0)
        faults.after(0.8, port.held_appends.clear)
    append_entries(faults, leader, LONG_TAIL_ENTRIES)
    faults.after(0.7, lambda: leader.engine and reelect_a_deposed_leader(faults, leader))
    return True


def repeat_a_removal_on_a_lagging_member(faults: Injector, leader: Slot) -> bool:
    """Remove a voter, and request a removal from a member that has not applied the first one."""
    admin, lagging = faults.admin, draw_follower(faults, leader)
    if admin is None or lagging is None or not admin.can_spare_a_disk():
        return False
    others = faults.others(leader.id, lagging.id)
    first, second = (MemberRemoveRequest(ID=faults.random.choice(others)) for _ in range(2))
    lagging.applies_from_s = faults.sim.schedule.now_s + 1.5
    faults.after(0.2, admin.ask, leader, methods.MEMBER_REMOVE, first.encode())
    faults.after(0.6, admin.ask, lagging, methods.MEMBER_REMOVE, second.encode())
    return True


def repeat_a_removal_on_a_slow_leader(faults: Injector, leader: Slot) -> bool:
    """Let the leader apply one removal between its check and its proposal of another."""
    admin, follower, schedule = faults.admin, draw_follower(faults, leader), faults.sim.schedule
    if admin is None or follower is None or not admin.can_spare_a_disk():
        return False
    others = faults.others(leader.id, follower.id)
    first, second = (MemberRemoveRequest(ID=faults.random.choice(others)) for _ in range(2))
    applies_s = leader.applies_from_s = schedule.now_s + 1.0
    # A proposal waits for the running WAL write, and applying does not.
    leader.disk.sync_s = lambda: 0.5 if applies_s - 0.3 < schedule.now_s < applies_s else 0.0
    faults.after(0.1, admin.ask, follower, methods.MEMBER_REMOVE, first.encode())
    faults.after(0.75, append_entries, faults, leader, 1)
    faults.after(0.9, admin.ask, leader, methods.MEMBER_REMOVE, second.encode())
    return True


def remove_one_of_two_voters(faults: Injector, leader: Slot) -> bool:
    """Cut the remaining voter's power as soon as the other voter has applied its own removal."""
    admin, follower = faults.admin, draw_follower(faults, leader)
    if admin is None or follower is None or len(faults.sim.slots) != 2:
        return False
    removed, remaining = faults.random.sample((leader, follower), 2)

    def crash(_: Slot) -> None:
        faults.crash(remaining, power_lost=True)

    remaining.disk.sync_s = lambda: 0.01
    faults.wires.stalled_streams.add((leader.id, follower.id))  # loses a leadership transfer
    faults.after(0.02, faults.wires.stalled_streams.clear)
    admin.ask(leader, methods.MEMBER_REMOVE, MemberRemoveRequest(ID=removed.id).encode())
    faults.when(
        lambda slot: slot is removed and slot.engine is not None and slot.engine.member.is_removed,
        crash,
    )
    return True


def depose_during_an_expiry_pass(faults: Injector, leader: Slot) -> bool:
    """Transfer leadership while the leader waits for the confirmation to expire a v2 key."""
    admin, successor = faults.admin, draw_follower(faults, leader)
    if admin is None or successor is None:
        return False

    def is_confirming(slot: Slot) -> bool:
        assert slot.engine is not None
        timers = slot.engine.timers
        return (
            slot is leader and timers._confirming and timers._has_expired_v2_node(timers._wall_ns())
        )

    def depose(_: Slot) -> None:
        if faults.wires.cut:
            return
        faults.cut(between([leader.id], faults.others(leader.id)), 0.005)
        faults.after(0.006, admin.transfer_leadership, successor)

    faults.when(is_confirming, depose)
    return True
