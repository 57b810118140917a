"""Faults that follow events: random faults strike each member right after it has taken a step.

One kind of fault starts an election, a burst of writes, a membership change or a snapshot, and then
watches the steps of that protocol for a few seconds. The seed chooses the steps, and the faults
that strike. A strike often causes further steps, which leads to sequences such as figure 8 of the
Raft paper.
"""

from collections.abc import Callable, Mapping, Sequence

from petcd.server.engine import Engine
from sim.admin import voters_of
from sim.check.raft_state import has_change
from sim.cluster import Slot, running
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
# The strikes that most often lead from each step to a rare situation.
Favored = Mapping[Step, Sequence[Strike]]

WATCHED_S = 8.0
# The number of steps that one fault follows, and of strikes for each of these steps.
STEPS_MAX = 2
STRIKES_MAX = 3
# The chance that a step gets one of its favored strikes, and not any of `STRIKES`.
FAVORED_CHANCE = 0.8
# The larger bursts have more entries than the clients write between two elections.
BURST_ENTRIES = (3, 30, 150)


def disturb_elections(faults: Injector, leader: Slot) -> bool:
    """Depose a leader that may have a burst of writes, and strike candidates and new leaders."""
    favored: Favored = {
        _campaigns: (_mute, _delay, _stall_the_disk),
        _has_voted: (_mute_the_candidates,),
        _leads: (_mute, _isolate),
        _has_applied_its_term: (_reboot_all,),
    }
    _watch(faults, favored)
    faults.random.choice((depose, _isolate, _isolate))(faults, leader)
    write_a_burst(faults, leader)
    return True


def disturb_votes(faults: Injector, leader: Slot) -> bool:
    """Let a leader send but not receive, so that it competes with its successor; strike voters."""
    _watch(faults, {_follows: (_reboot,)})
    _deafen(faults, leader)
    return True


def disturb_replication(faults: Injector, leader: Slot) -> bool:
    """Lose a follower's responses to a burst, and strike followers with uncommitted entries."""
    follower = draw_follower(faults, leader)
    if follower is None:
        return False
    _watch(faults, {_has_uncommitted_entries: (_reboot,)})
    _mute(faults, follower)
    write_a_burst(faults, leader, faults.random.choice(BURST_ENTRIES[:-1]))
    return True


def disturb_membership_changes(faults: Injector, leader: Slot) -> bool:
    """Request a membership change, and strike the members that append or apply changes."""
    favored: Favored = {
        _has_pending_change: (_depose_the_leader, _remove, machines.slow_down_applying),
        _has_changed_voters: (_depose_the_leader, _remove),
        _campaigns: (_remove, machines.slow_down_applying),
    }
    _watch(faults, favored)
    if faults.random.random() < 0.5:
        _remove_a_successor(faults, draw_follower(faults, leader) or leader)
        return True
    return change_membership(faults)


def disturb_promotions(faults: Injector, leader: Slot) -> bool:
    """Add a learner, and strike the members that append or apply its promotion."""
    favored: Favored = {
        _awaits_promotion: (machines.slow_down_applying,),
        _has_changed_voters: (_transfer_leadership,),
    }
    if faults.admin is None or not faults.admin.add_learner():
        return False
    _watch(faults, favored)
    return True


def disturb_snapshots(faults: Injector, leader: Slot) -> bool:
    """Isolate a member until it may need a snapshot, and strike its senders and receivers."""
    random = faults.random
    lagging = random.choice((leader, draw_follower(faults, leader) or leader))
    duration_s = random.uniform(2.0, 4.0)
    faults.cut(between([lagging.id], faults.others(lagging.id)), duration_s)
    write_a_burst(faults, leader, max(BURST_ENTRIES) if lagging is leader else 0)
    favored: Favored = {
        _sends_snapshot: (_delay, machines.slow_down_the_disk),
        _prepares_snapshot: (_crash_in_a_write, machines.slow_down_the_disk),
        _has_prepared_snapshot: (_crash_in_a_write,),
    }
    faults.after(duration_s, _watch, faults, favored)
    return True


def _watch(faults: Injector, favored: Favored) -> None:
    """Follow some of the steps for a while, mostly with the strikes that each step favors."""
    random, schedule = faults.random, faults.sim.schedule
    steps = random.sample(list(favored), min(len(favored), STEPS_MAX))
    strikes = [
        random.choice(favored[step] if random.random() < FAVORED_CHANCE else STRIKES)
        for step in steps
    ]
    until_s = schedule.now_s + WATCHED_S
    left = [random.randint(1, STRIKES_MAX) for _ in steps]
    seen: dict[int, list[object]] = {}

    def trigger(slot: Slot) -> bool:
        if faults.is_stopped or schedule.now_s > until_s or not any(left):
            return True
        if slot.engine is not None:
            now = [step(slot.engine) for step in steps]
            before, seen[slot.number] = seen.get(slot.number, now), now
            for position, strike in enumerate(strikes):
                if left[position] and now[position] and now[position] != before[position]:
                    left[position] -= 1
                    strike(faults, slot)
                    break
        return False

    for slot in faults.sim.slots:
        trigger(slot)
    faults.sim.triggers.append(trigger)


# -- steps -----------------------------------------------------------------------------------------


def _campaigns(engine: Engine) -> object:
    return engine.member.state_name == "StateCandidate" and engine.member.term


def _has_voted(engine: Engine) -> object:
    member = engine.member
    return member.node.state.vote not in (0, member.id) and member.term


def _follows(engine: Engine) -> object:
    return engine.member.leader_id not in (0, engine.member.id) and engine.member.term


def _leads(engine: Engine) -> object:
    return engine.member.is_leader and engine.member.term


def _has_applied_its_term(engine: Engine) -> object:
    return engine.member.is_primary and engine.member.term


def _has_uncommitted_entries(engine: Engine) -> object:
    member = engine.member
    return not member.is_leader and member.log.last > member.committed_index + 1


def _has_pending_change(engine: Engine) -> object:
    log = engine.member.log
    return has_change(log, log.applied, log.last)


def _awaits_promotion(engine: Engine) -> object:
    member = engine.member
    is_learner = any(m.id == member.id and m.is_learner for m in member.membership.members())
    return is_learner and _has_pending_change(engine)


def _has_changed_voters(engine: Engine) -> object:
    return voters_of(engine.member.membership)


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


def _deafen(faults: Injector, slot: Slot) -> None:
    faults.cut(from_to(faults.others(slot.id), [slot.id]), faults.random.uniform(3.0, 5.0))


def _mute_the_candidates(faults: Injector, slot: Slot) -> None:
    for each in faults.sim.slots:
        if each.engine is not None and _campaigns(each.engine):
            _mute(faults, each)


def _delay(faults: Injector, slot: Slot) -> None:
    faults.delay(_one_direction(faults, slot), faults.random.uniform(0.1, 3.0), 1.0)


def _reboot(faults: Injector, slot: Slot) -> None:
    faults.crash(slot, power_lost=True)
    faults.sim.supervise(slot, faults.random.uniform(0.0, 0.1))


def _reboot_all(faults: Injector, slot: Slot) -> None:
    """Reboot all members and end the partition, so that every member may campaign."""
    faults.cut(set())
    for each in running(faults.sim.slots):
        _reboot(faults, each)


def _crash_in_a_write(faults: Injector, slot: Slot) -> None:
    slot.disk.crash_in = faults.random.randint(1, 5)


def _stall_the_disk(faults: Injector, slot: Slot) -> None:
    schedule = faults.sim.schedule
    until_s = schedule.now_s + faults.random.uniform(1.0, 3.0)
    slot.disk.sync_s = lambda: max(0.0, until_s - schedule.now_s)


def _make_leader(faults: Injector, slot: Slot) -> None:
    if faults.admin is not None:
        faults.admin.transfer_leadership(slot)


def _transfer_leadership(faults: Injector, slot: Slot) -> None:
    _make_leader(faults, draw_follower(faults, slot) or slot)


def _remove(faults: Injector, slot: Slot) -> None:
    if faults.admin is not None and not slot.is_retired:
        faults.admin.remove(slot)


def _remove_a_successor(faults: Injector, slot: Slot) -> None:
    """Remove a member while it becomes the leader. An established leader would resign first."""
    _make_leader(faults, slot)
    _remove(faults, slot)


def _depose_the_leader(faults: Injector, slot: Slot) -> None:
    if (leader := faults.leader()) is not None:
        faults.random.choice((depose, elect_while_applying_is_slow))(faults, leader)


STRIKES: tuple[Strike, ...] = (
    *(_isolate, _mute, _deafen, _delay, _reboot, _crash_in_a_write, _stall_the_disk),
    *(machines.slow_down_the_disk, machines.slow_down_applying),
    *(write_a_burst, _make_leader, _remove, _depose_the_leader),
)
