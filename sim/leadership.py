"""The feature `priorities`: members with random leader priorities, and disks that degrade.

While faults are injected, one disk at a time is slow for long enough to make a leader step down.
After the faults, leadership must settle twice: first with healthy disks, and then with a slow disk
on the member that leads. Each time, a healthy voter with the highest priority must become the
leader and remain the leader.
"""

from random import Random

from petcd.server.autopilot.leadership import DOUBLINGS_MAX
from sim.cluster import Slot, leader_of
from sim.features import HOLD_DOWN_S
from sim.state import SimulationState

SLOW_SYNCS_S = (0.15, 0.2, 0.4)
PAUSE_S = 20.0
SLOW_FOR_S = (1.0, 8.0)
# Leadership must settle within the longest hold-down period plus a margin, and then stay.
SETTLE_S = HOLD_DOWN_S * 2**DOUBLINGS_MAX + 30.0
STAY_S = 8.0


class DegradingDisks:
    """Slows down disks during a run, and checks at the end that leadership settles."""

    def __init__(self, sim: SimulationState, random: Random) -> None:
        self._sim = sim
        self._random = random
        self._is_stopped = False
        self._pause()

    def _pause(self) -> None:
        self._sim.clients_process.call_later(self._random.uniform(0, PAUSE_S), self._degrade)

    def _degrade(self) -> None:
        if self._is_stopped:
            return
        sim = self._sim
        slot = leader_of(sim.slots) or self._random.choice(sim.slots)
        _set_sync(slot, self._random.choice(SLOW_SYNCS_S))
        sim.clients_process.call_later(self._random.uniform(*SLOW_FOR_S), self._restore, slot)

    def _restore(self, slot: Slot) -> None:
        if not self._is_stopped:
            _set_sync(slot, 0.0)
            self._pause()

    def stop(self) -> None:
        """Slow down no more disks. `Nemesis.heal` restores the disks."""
        self._is_stopped = True

    def settle(self) -> str:
        """Run the healed cluster until leadership has settled. Return the failure, or ""."""
        voters = [slot for slot in self._sim.slots if _is_voter(slot)]
        failure = self._settle_on(voters)
        if any(_is_voter(slot) and slot not in voters for slot in self._sim.slots):
            return self.settle()  # A replacement became a voter, and may be the better leader.
        slow = leader_of(voters)
        if failure or slow is None or len(voters) == 1:
            return failure
        _set_sync(slow, self._random.choice(SLOW_SYNCS_S))
        failure = self._settle_on([slot for slot in voters if slot is not slow])
        _set_sync(slow, 0.0)
        return failure or self._settle_on(voters)

    def _settle_on(self, healthy: list[Slot]) -> str:
        schedule = self._sim.schedule
        highest = max(slot.config.leader_priority for slot in healthy)
        until_s = schedule.now_s + SETTLE_S
        while (leader := leader_of(healthy)) is None or leader.config.leader_priority < highest:
            if schedule.now_s >= until_s:
                return f"leadership does not settle: no healthy member of priority {highest} leads"
            schedule.run(schedule.now_s + 0.25)
        assert leader.engine is not None
        member = leader.engine.member
        term = member.term
        schedule.run(schedule.now_s + STAY_S)
        if member.term != term:
            return f"leadership does not settle: {leader.info.name} lost it without a fault"
        return ""


def _is_voter(slot: Slot) -> bool:
    return slot.engine is not None and not slot.engine.member.is_learner


def _set_sync(slot: Slot, sync_s: float) -> None:
    slot.disk.sync_s = lambda: sync_s
