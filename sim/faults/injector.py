"""The operations from which faults are built."""

from collections.abc import Callable, Iterable
from random import Random

from sim.admin import Admin
from sim.check.v2_records import ClockSet
from sim.cluster import Slot, leader_of, running
from sim.state import SimulationState

Links = set[tuple[int, int]]

RESTART_S = (0.1, 4.0)
# How long a fault waits for the state in which it strikes.
TRIGGER_S_MAX = 5.0


class Injector:
    """What a fault can use. Nothing that it schedules runs once `is_stopped` is set."""

    def __init__(self, sim: SimulationState, random: Random, admin: Admin | None) -> None:
        self.sim = sim
        self.wires = sim.wires
        self.random = random
        self.admin = admin
        self.is_stopped = False

    def after(self, delay_s: float, work: Callable[..., object], *args: object) -> None:
        """Call `work` after a delay."""

        def due() -> None:
            if not self.is_stopped:
                work(*args)

        self.sim.clients_process.call_later(delay_s, due)

    def when(self, is_reached: Callable[[Slot], bool], work: Callable[[Slot], object]) -> None:
        """Call `work` right after the first step that leaves a member in a certain state."""
        until_s = self.sim.schedule.now_s + TRIGGER_S_MAX

        def trigger(slot: Slot) -> bool:
            if self.is_stopped or self.sim.schedule.now_s > until_s:
                return True
            is_due = slot.engine is not None and is_reached(slot)
            if is_due:
                work(slot)
            return is_due

        self.sim.triggers.append(trigger)

    def duration_s(self) -> float:
        """Draw the duration of a fault."""
        return self.random.choice((0.2, 1.5, 4.0, 10.0)) * (0.5 + self.random.random())

    def leader(self) -> Slot | None:
        """Return the leader with the highest term."""
        return leader_of(self.sim.slots)

    def victim(self) -> Slot | None:
        """Draw a running member, and the leader more often than the others."""
        leader = self.leader()
        if leader is not None and self.random.random() < 0.4:
            return leader
        alive = running(self.sim.slots)
        return self.random.choice(alive) if alive else None

    def others(self, *ids: int) -> list[int]:
        """Return the IDs of all members except these, in random order."""
        others = [slot.id for slot in self.sim.slots if slot.id not in ids]
        return self.random.sample(others, len(others))

    def crash(self, slot: Slot, *, power_lost: bool) -> None:
        """Kill a member if it runs, and restart it later."""
        if slot.run is not None:
            slot.end(power_lost)
            self.sim.supervise(slot, self.random.uniform(*RESTART_S))

    def cut(self, links: Links, duration_s: float = 0.0) -> bool:
        """Block these links, by default for a random time, and restore all other links."""
        wires, schedule = self.wires, self.sim.schedule

        def restore() -> None:
            if wires.cut is links:
                wires.cut_links(set(), schedule.now_s)

        wires.cut_links(links, schedule.now_s)
        self.after(duration_s or self.duration_s(), restore)
        return True

    def set_for_a_while(self, owner: object, name: str, value: object, normal: object) -> bool:
        """Set an attribute, and reset it later unless a newer fault has replaced the value."""

        def restore() -> None:
            if getattr(owner, name) is value:
                setattr(owner, name, normal)

        setattr(owner, name, value)
        self.after(self.duration_s(), restore)
        return True

    def delay(self, links: Links, delay_s: float, duration_s: float) -> None:
        """Delay everything that is sent on these links."""
        self.wires.delays_s.update(dict.fromkeys(links, delay_s))
        for link in sorted(links):
            self.after(duration_s, self.wires.delays_s.pop, link, None)

    def set_clock(self, slot: Slot, offset_s: float) -> None:
        """Make a member's wall clock wrong by `offset_s`."""
        slot.wall_offset_s = offset_s
        self.sim.history.clocks.append(ClockSet(slot.number, self.sim.schedule.now_s, offset_s))


def from_to(senders: Iterable[int], receivers: list[int]) -> Links:
    """Return the links in one direction."""
    return {(one, other) for one in senders for other in receivers if one != other}


def between(one: list[int], other: list[int]) -> Links:
    """Return the links in both directions."""
    return from_to(one, other) | from_to(other, one)
