"""Faults that follow events: random faults strike each member right after it has taken a step.

One kind of fault starts an election, a membership change or a snapshot, and then watches the steps
of that protocol for a few seconds. The seed chooses the steps, and the faults that strike. A strike
often causes further steps, which leads to sequences such as figure 8 of the Raft paper.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from petcd.core.raft.kinds import StateType
from petcd.server.engine import Engine
from sim.cluster import Slot
from sim.faults import machines
from sim.faults.injector import Injector, Links, between, from_to
from sim.faults.sequences import (
    change_membership,
    depose,
    draw_follower,
    elect_while_applying_is_slow,
)
from sim.faults.surges import append_entries

# A step has happened when this function's result changes to a true value.
Step = Callable[[Engine], object]
Strike = Callable[[Injector, Slot], object]

WATCHED_S = 8.0
STRIKES_MAX = 6
# The larger bursts have more entries than the clients write between two elections.
BURST_ENTRIES = (3, 30, 150)


def disturb_elections(faults: Injector, leader: Slot) -> bool:
    """Depose a leader that may have a burst of writes, and strike candidates and voters."""
    _watch(faults, (_campaigns, _campaigns, _has_voted, _leads), (_mute, _reboot))
    faults.random.choice((depose, _isolate, _isolate))(faults, leader)
    write_a_burst(faults, leader)
    return True


def disturb_membership_changes(faults: Injector, leader: Slot) -> bool:
    """Request a membership change, and strike the members that append or apply changes."""
    steps = (_has_pending_change, _has_pending_change, _has_changed_members, _campaigns)
    _watch(faults, steps, (_depose_the_leader, _remove, machines.slow_down_applying))
    if faults.admin is not None and faults.random.random() < 0.5:
        faults.admin.add_learner()  # Its promotion follows.
    return change_membership(faults)


def disturb_snapshots(faults: Injector, leader: Slot) -> bool:
    """Isolate a member until it may need a snapshot, and strike its senders and receivers."""
    random = faults.random
    lagging = random.choice((leader, draw_follower(faults, leader) or leader))
    duration_s = random.uniform(2.0, 4.0)
    faults.cut(between([lagging.id], faults.others(lagging.id)), duration_s)
    write_a_burst(faults, leader, max(BURST_ENTRIES) if lagging is leader else 0)
    steps = (_sends_snapshot, _prepares_snapshot, _has_prepared_snapshot)
    faults.after(
        duration_s, _watch, faults, steps, (_crash_in_a_write, machines.slow_down_the_disk)
    )
    return True


def _watch(faults: Injector, steps: Sequence[Step], favored: Sequence[Strike]) -> None:
    """Follow two of the steps with two kinds of strike, of which one is among the `favored`."""
    random, schedule = faults.random, faults.sim.schedule
    steps, strikes = random.sample(steps, 2), (random.choice(favored), random.choice(STRIKES))
    until_s, left = schedule.now_s + WATCHED_S, random.randint(1, STRIKES_MAX)
    seen: dict[int, list[object]] = {}

    def trigger(slot: Slot) -> bool:
        nonlocal left
        if faults.is_stopped or schedule.now_s > until_s or not left:
            return True
        if slot.engine is not None:
            now = [step(slot.engine) for step in steps]
            before, seen[slot.number] = seen.get(slot.number, now), now
            if any(new and new != old for new, old in zip(now, before, strict=True)):
                left -= 1
                random.choice(strikes)(faults, slot)
        return False

    for slot in faults.sim.slots:
        trigger(slot)
    faults.sim.triggers.append(trigger)


# -- steps -----------------------------------------------------------------------------------------


def _campaigns(engine: Engine) -> object:
    return engine.member.node.raft.state == StateType.CANDIDATE and engine.member.term


def _has_voted(engine: Engine) -> object:
    return engine.member.node.raft.vote and engine.member.term


def _leads(engine: Engine) -> object:
    return engine.member.is_leader and engine.member.term


def _has_pending_change(engine: Engine) -> object:
    log = engine.member.node.raft.log
    start, end = max(log.applied + 1, log.first_index()), log.last_index() + 1
    return start < end and log.has_conf_change(start, end)


def _has_changed_members(engine: Engine) -> object:
    return engine.member.node.raft.tracker.config.voters.ids()


def _sends_snapshot(engine: Engine) -> object:
    return any(peer.is_sending for peer in engine.snapshots.sender._peers.values())


def _prepares_snapshot(engine: Engine) -> object:
    return engine.snapshots.receiver.is_busy


def _has_prepared_snapshot(engine: Engine) -> object:
    return engine.snapshots.receiver.has_offer


# -- strikes ---------------------------------------------------------------------------------------


def write_a_burst(faults: Injector, slot: Slot, count: int = 0) -> None:
    """Send `count` writes without an effect to a member, or by default a random number."""
    if faults.admin is not None:
        append_entries(faults, slot, count or faults.random.choice(BURST_ENTRIES))


def _one_direction(faults: Injector, slot: Slot) -> Links:
    return from_to(*faults.random.sample([[slot.id], faults.others(slot.id)], 2))


def _isolate(faults: Injector, slot: Slot) -> None:
    faults.cut(between([slot.id], faults.others(slot.id)), faults.random.uniform(1.0, 4.0))


def _mute(faults: Injector, slot: Slot) -> None:
    faults.cut(from_to([slot.id], faults.others(slot.id)), faults.random.uniform(1.0, 4.0))


def _delay(faults: Injector, slot: Slot) -> None:
    faults.delay(_one_direction(faults, slot), faults.random.uniform(0.1, 3.0), 1.0)


def _reboot(faults: Injector, slot: Slot) -> None:
    faults.crash(slot, power_lost=True)
    faults.sim.supervise(slot, faults.random.uniform(0.0, 0.1))


def _crash_in_a_write(faults: Injector, slot: Slot) -> None:
    slot.disk.crash_in = faults.random.randint(1, 5)


def _make_leader(faults: Injector, slot: Slot) -> None:
    if faults.admin is not None:
        faults.admin.transfer_leadership(slot)


def _remove(faults: Injector, slot: Slot) -> None:
    if faults.admin is not None and not slot.is_retired:
        faults.admin.remove(slot)


def _depose_the_leader(faults: Injector, slot: Slot) -> None:
    if (leader := faults.leader()) is not None:
        faults.random.choice((depose, elect_while_applying_is_slow))(faults, leader)


STRIKES: tuple[Strike, ...] = (
    *(_isolate, _mute, _delay, _reboot, _crash_in_a_write),
    *(machines.slow_down_the_disk, machines.slow_down_applying),
    *(write_a_burst, _make_leader, _remove, _depose_the_leader),
)
