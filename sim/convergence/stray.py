"""An old disk returns: a member of an earlier cluster that had the same cluster and member IDs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from petcd.core.raft.types import Message
from sim.check.invariants import Invariants, InvariantViolation
from sim.cluster import Slot
from sim.convergence.state import SEGMENT_BYTES, State
from sim.network import Wires


def _earlier_member(state: State, like: Slot) -> Slot:
    """Run a separate cluster with the initial members of `like`, and return its stopped member."""
    wires, invariants = Wires(state.random), Invariants(None, state.size)
    slots = {
        info.id: Slot(
            0, state.schedule, wires, state.random, info, like.identity.ClusterID,
            like.initial_members, like.config, SEGMENT_BYTES, invariants,
        )
        for info in like.initial_members
    }  # fmt: skip
    for _ in range(state.random.randint(1, 3)):  # Each restart raises the term.
        for slot in slots.values():
            slot.start()
        while not all(slot.run and slot.run.ready for slot in slots.values()):
            state.schedule.run(state.schedule.now_s + 1.5)
        for slot in slots.values():
            slot.end(power_lost=False)
    return slots[like.id]


@contextmanager
def stray_in_place_of(state: State, stopped: Slot) -> Iterator[None]:
    """Run a stray with the ID of an initial member.

    Raises InvariantViolation if it finds a leader.
    """
    stray, wires, observe = _earlier_member(state, stopped), state.wires, state.wires.observe

    def sent(sender: int, message: Message) -> None:
        if sender != stray.id:
            observe(sender, message)
        elif stray.engine and stray.engine.member.leader_id:
            raise InvariantViolation("another history is accepted", stopped.info.name)

    stray.wires, wires.stray_id, wires.observe = wires, stray.id, sent
    stray.start()
    yield
    if stray.deaths:
        raise InvariantViolation("another history is accepted", stray.deaths[0])
    stray.end(power_lost=False)
    wires.stray_id, wires.observe = 0, observe
