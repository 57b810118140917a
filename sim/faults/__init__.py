"""Fault injection. The seed determines which faults occur, when, and for how long.

Each run enables a random subset of the fault kinds, and most subsets are small, because faults hide
each other: a member that keeps crashing never holds a stale message (Groce et al., "Swarm Testing",
2012).

The cluster always remains recoverable. A supervisor restarts any process that exits, a disk is lost
or corrupted only if its member is replaced, and partitions heal. Faults may overlap. The history
records every fault.

To add a fault kind, write a function in one of this package's modules, and add it to `FAULTS`.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from sim.admin import Admin
from sim.check.history import Note
from sim.cluster import Slot
from sim.faults import links, machines, reactions, sequences, staged
from sim.faults.injector import Injector
from sim.faults.old_messages import OldMessages
from sim.faults.surges import Surges
from sim.network import HEALTHY
from sim.state import SimulationState

Fault = Callable[[Injector], bool]

KINDS_PER_RUN = (3, 5, 8, 12, 24)
INTERVALS_S = (1.0, 2.0, 3.0)
DRIFTS = (0.0, 0.01, 0.1)
# `--remove-dead-members-after`, in the runs that have the fault `member-died`.
DEAD_AFTER_S = 6.0


def _on_any(fault: Callable[[Injector, Slot], bool]) -> Fault:
    return lambda faults: (slot := faults.victim()) is not None and fault(faults, slot)


def _on_leader(fault: Callable[[Injector, Slot], bool]) -> Fault:
    return lambda faults: (slot := faults.leader()) is not None and fault(faults, slot)


def _by_admin(operation: Callable[[Admin], bool]) -> Fault:
    return lambda faults: faults.admin is not None and operation(faults.admin)


FAULTS: dict[str, Fault] = {
    "kill": _on_any(machines.kill),
    "power-cut": _on_any(machines.cut_power),
    "power-cut-of-all": machines.cut_power_of_all,
    "crash-in-a-disk-call": _on_any(machines.crash_in_a_disk_call),
    "crash-while-applying": _on_any(machines.crash_while_applying),
    "clean-stop": _on_any(machines.stop_cleanly),
    "pause": _on_any(machines.pause),
    "slow-apply": _on_any(machines.slow_down_applying),
    "failed-sync": _on_any(machines.fail_a_sync),
    "full-disk": _on_any(machines.fill_the_disk),
    "slow-disk": _on_any(machines.slow_down_the_disk),
    "bit-rot": _on_any(machines.flip_wal_bits),
    "misplaced-write": _on_any(machines.misplace_a_write),
    "rotten-row": _on_any(machines.flip_a_row_bit),
    "corrupt-row": _on_any(machines.corrupt_a_row),
    "clock-set": _on_any(machines.step_the_clock),
    "clock-reset": _on_any(machines.reset_the_clock),
    "split": links.split,
    "leader-isolated": _on_leader(links.isolate),
    "leader-in-minority": _on_leader(links.isolate_with_a_follower),
    "firewall": _on_leader(links.refuse_connections),
    "one-way-links": _on_any(links.cut_one_way),
    "bridge": links.leave_a_bridge,
    "links-cut": links.cut_some_links,
    "lossy-network": links.degrade,
    "garbled-message": links.garble,
    "high-latency": _on_any(links.raise_latency),
    "delay-across-election": _on_leader(sequences.delay_across_an_election),
    "slow-apply-in-election": _on_leader(sequences.elect_while_applying_is_slow),
    "crash-after-member-change": _on_leader(sequences.crash_after_a_membership_change),
    "two-member-changes": _on_leader(sequences.overlap_membership_changes),
    "leader-reelected": _on_leader(sequences.reelect_a_deposed_leader),
    "two-elections": _on_leader(sequences.depose_the_next_leader),
    "snapshot-overtaken": _on_leader(sequences.overtake_a_snapshot),
    "snapshot-delayed": _on_leader(sequences.force_a_snapshot),
    "isolated-while-applying": _on_any(sequences.isolate_while_applying),
    "disturbed-elections": _on_leader(reactions.disturb_elections),
    "disturbed-votes": _on_leader(reactions.disturb_votes),
    "disturbed-replication": _on_leader(reactions.disturb_replication),
    "disturbed-member-changes": _on_leader(reactions.disturb_membership_changes),
    "disturbed-promotions": _on_leader(reactions.disturb_promotions),
    "disturbed-snapshots": _on_leader(reactions.disturb_snapshots),
    "learner-added": _by_admin(Admin.add_learner),
    "voter-added": _by_admin(Admin.add_voter),
    "member-updated": _by_admin(Admin.update),
    "member-removed": _by_admin(Admin.remove),
    "two-leave": _by_admin(Admin.two_leave),
    "disk-lost": _by_admin(Admin.lose_a_disk),
    "member-joined": _by_admin(Admin.join),
    "disk-wiped": _by_admin(Admin.wipe),
    "member-died": _by_admin(Admin.let_a_member_die),
    "leadership-transfer": _by_admin(Admin.transfer_leadership),
    "defragmented": _by_admin(Admin.defragment),
}
# Only `--kinds` selects these.
STAGED_FAULTS: dict[str, Fault] = {
    "snapshot-with-entries": _on_leader(staged.deliver_entries_with_a_snapshot),
    "replaced-while-writing": _on_leader(staged.replace_entries_during_a_write),
    "reelected-after-long-tail": _on_leader(staged.reelect_after_a_long_tail),
    "outdated-member-change": _on_leader(staged.repeat_a_removal_on_a_lagging_member),
    "outdated-change-on-leader": _on_leader(staged.repeat_a_removal_on_a_slow_leader),
    "deposed-during-expiry": _on_leader(staged.depose_during_an_expiry_pass),
    "one-of-two-removed": _on_leader(staged.remove_one_of_two_voters),
}
_ALL_FAULTS = FAULTS | STAGED_FAULTS


class Nemesis:
    """Injects one of the run's fault kinds every few seconds. `counts` has the total per kind."""

    def __init__(self, sim: SimulationState, random: Random, admin: Admin | None = None) -> None:
        """Raises ValueError if the options name an unknown fault kind."""
        self.counts: dict[str, int] = {}
        self._sim = sim
        self._random = random
        self._faults = Injector(sim, random, admin)
        options = sim.options
        self._surges: Surges | None = None
        self.kinds = sorted(options.kinds.split(",") if options.kinds else draw_kinds(options.seed))
        if unknown := [kind for kind in self.kinds if kind not in _ALL_FAULTS]:
            raise ValueError(f"unknown fault type: {', '.join(unknown)}")
        self.interval_s = options.interval_s or random.choice(INTERVALS_S)
        self.drift = random.choice(DRIFTS)
        sim.leases.rate_max = 1 + self.drift
        for slot in sim.slots:
            self.prepare(slot)
        if sim.features.has("surges") and admin is not None:
            self._surges = Surges(self._faults, Random(f"surges {options.seed}"))
        if sim.features.has("old-messages"):
            OldMessages(self._faults, Random(f"old messages {options.seed}"))
        self._schedule_next()

    def prepare(self, slot: Slot) -> None:
        """Give a member the settings that this run's faults need."""
        slot.drift = self.drift
        slot.compares_first = "rotten-row" in self.kinds
        slot.checks_integrity = "corrupt-row" in self.kinds
        slot.power_lost = self._random.random() < 0.7
        if "member-died" in self.kinds:
            slot.config = replace(slot.config, remove_dead_members_after_s=DEAD_AFTER_S)

    def text(self) -> str:
        """Describe the faults of this run."""
        return (
            f"faults about every {self.interval_s:g} s, clocks off by up to {self.drift:.0%}: "
            f"{','.join(self.kinds)}"
        )

    def _schedule_next(self) -> None:
        self._faults.after(self._random.expovariate(1 / self.interval_s), self._inject)

    def _inject(self) -> None:
        kind = self._random.choice(self.kinds)
        if _ALL_FAULTS[kind](self._faults):
            self.counts[kind] = self.counts.get(kind, 0) + 1
            self._note(kind)
            if self._surges is not None:
                self._surges.accompany_fault()
        self._schedule_next()

    def _note(self, text: str) -> None:
        self._sim.history.notes.append(Note(self._sim.schedule.now_s, text))

    def heal(self) -> None:
        """End all faults, and inject no more."""
        self._faults.is_stopped = True
        sim, wires = self._sim, self._sim.wires
        wires.cut_links(set(), sim.schedule.now_s)
        wires.firewalled.clear()
        wires.delays_s.clear()
        wires.stalled_streams.clear()
        wires.quality, wires.snapshot_delay_s = HEALTHY, 0.0
        for slot in sim.slots:
            slot.disk.full = slot.disk.sync_fails = False
            slot.disk.crash_in = 0
            slot.disk.sync_s = lambda: 0.0
            slot.applies_from_s = 0.0
            self._faults.set_clock(slot, 0.0)
        self._note("healed")


def draw_kinds(seed: int) -> list[str]:
    """Draw each kind separately, so that a new kind changes few of the runs that lack it."""
    count = Random(f"kinds {seed}").choice(KINDS_PER_RUN)
    return sorted(FAULTS, key=lambda kind: Random(f"{kind} {seed}").random())[:count]
