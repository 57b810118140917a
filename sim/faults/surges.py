"""Surges of writes that reach a member together with a fault.

The few clients of a run each wait for their response, so a member that cannot commit appends only a
few entries. In production, it appends thousands. A surge gives a deposed leader a long uncommitted
tail, a follower a backlog of forwarded proposals, and a healthy leader a log that outruns its
peers.
"""

from random import Random

from petcd.client import methods
from petcd.wire.lease import LeaseRevokeRequest
from sim.check.history import Note
from sim.cluster import Slot, running
from sim.faults.injector import Injector, between

# No client grants this lease, so its revocations change nothing.
UNUSED_LEASE = 1 << 33
# The chance and the sizes of a surge, if a fault cuts the leader off from a quorum, and otherwise.
# The former can be larger than all that the majority writes meanwhile, and is cheap to simulate.
CUT_OFF = (0.8, (20, 150, 300, 300))
OTHERWISE = (0.1, (10, 40))
# Few fault kinds depose a leader that keeps running. Unless `--kinds` selects the faults, the
# leader is therefore also isolated at these intervals, for one to a few election timeouts.
ISOLATION_INTERVAL_S, ISOLATION_S = (3.0, 10.0), (1.5, 5.0)


def append_entries(faults: Injector, slot: Slot, count: int) -> None:
    """Send a member `count` simultaneous requests, each of which becomes an entry."""
    assert faults.admin is not None
    for _ in range(count):
        faults.admin.ask(slot, methods.LEASE_REVOKE, LeaseRevokeRequest(ID=UNUSED_LEASE).encode())


class Surges:
    """Sends surges until `faults` is stopped."""

    def __init__(self, faults: Injector, random: Random) -> None:
        self._faults = faults
        self._random = random
        if not faults.sim.options.kinds:
            faults.after(random.uniform(*ISOLATION_INTERVAL_S), self._isolate_leader)

    def accompany_fault(self) -> None:
        """Call this right after a fault has begun."""
        faults, random = self._faults, self._random
        leader, slots, cut = faults.leader(), running(faults.sim.slots), faults.wires.cut
        if leader is None:
            return
        linked = sum(not {(leader.id, each.id), (each.id, leader.id)} & cut for each in slots)
        is_cut_off = linked <= len(faults.sim.slots) // 2
        chance, sizes = CUT_OFF if is_cut_off else OTHERWISE
        if random.random() < chance:
            slot = leader if is_cut_off else random.choice(slots)
            append_entries(faults, slot, random.choice(sizes))

    def _isolate_leader(self) -> None:
        faults, sim = self._faults, self._faults.sim
        leader = faults.leader()
        if leader is not None and len(sim.slots) > 2 and not faults.wires.cut:
            links = between([leader.id], faults.others(leader.id))
            faults.cut(links, self._random.uniform(*ISOLATION_S))
            sim.history.notes.append(Note(sim.schedule.now_s, "leader-isolated"))
            self.accompany_fault()
        faults.after(self._random.uniform(*ISOLATION_INTERVAL_S), self._isolate_leader)
