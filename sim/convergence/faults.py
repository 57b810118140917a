"""The faults of a convergence run. Each returns False if it is not possible at the moment."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from copy import copy

from petcd.client import methods
from petcd.core.cluster.join_rules import is_meant_to_vote
from petcd.core.cluster.quorum_check import quorum, voters_of
from petcd.wire.cluster import MemberAddRequest
from sim.cluster import Slot
from sim.convergence.machine import Machine
from sim.convergence.state import CLOSED, CORRECT, OUTBOUND_BLOCKED, State
from sim.network import HEALTHY, LinkQuality

# The durations of faults: shorter and longer than the leader waits before it removes a member.
DURATIONS_S = (0.0, 2.0, 8.0, 12.0)
EXTRA_MACHINES_MAX = 2
INTERRUPTION_S = 3.0  # long enough for a leader to step down


class Faults:
    """Injects faults into `machines`, and adds and removes machines."""

    def __init__(self, state: State, machines: list[Machine]) -> None:
        self._state, self._machines, self._random = state, machines, state.random
        self._named = len(machines)
        self.standby_urls: set[str] = set()
        self._never_voting: set[tuple[str, ...]] = set()
        self._unmounted: set[Machine] = set()
        self._repairs: list[Callable[[], object]] = []
        self.kinds: dict[str, Callable[[Machine], bool]] = {
            "deaths": self._die,
            "wipes": self._wipe,
            "late volumes": self._unmount,
            "clones": self._clone,
            "abandoned joins": self._abandon_join,
            "wrong URLs": self._join_with_wrong_url,
            "standby learners": self._add_standby,
            "partitions": self._partition,
            "outages": self._stop,
            "lossy networks": self._lose_messages,
        }
        self._interruptions = self._random.choice((0, 2, 3, 4))
        state.on_change = self._interrupt_change

    def inject(self, kinds: list[str]) -> None:
        """Inject one of `kinds`, if any is possible."""
        for kind in self._random.sample(kinds, len(kinds)):
            victim = self._random.choice(self._machines)
            if self.kinds[kind](victim):
                self._state.counts[kind] += 1
                self._state.log.info(kind, victim=victim.name, isolated=self._state.isolated)
                return

    def heal(self) -> None:
        """End all faults, except that some machines keep their wrong URL."""
        self._state.is_healed = True
        while self._repairs:
            self._repairs.pop(0)()
        for machine in self._machines:
            machine.down_until_s = 0.0

    def _later(self, repair: Callable[[], object]) -> None:
        def once() -> None:
            if repair in self._repairs:
                self._repairs.remove(repair)
                repair()

        self._repairs.append(repair)
        self._state.process.call_later(1.0 + self._random.choice(DURATIONS_S), once)

    # -- lost data ----------------------------------------------------------------------------

    def _may_lose(self, victim: Machine) -> bool:
        is_busy = victim in self._unmounted or victim.abandons_join or victim.port != CORRECT
        return not is_busy and self._is_dispensable(victim)

    def _is_dispensable(self, victim: Machine) -> bool:
        """Whether a quorum keeps its data without `victim`, whichever pending change commits."""
        volumes = [machine.volume for machine in self._machines if machine is not victim]
        kept = {volume.slot.id for volume in volumes if volume.slot and volume.is_trusted}
        found = [len(voters & kept) >= quorum(len(voters)) for voters in self._voter_sets(kept)]
        return all(found) if found else not self._state.slots

    def _voter_sets(self, viewers: set[int]) -> Iterator[set[int]]:
        """Yield the voters as each of `viewers` knows them, and after each possible next change."""
        for members in (self._state.views[viewer] for viewer in viewers):
            voters = {voter.id for voter in voters_of(members)}
            yield voters
            for member in filter(is_meant_to_vote, members):
                if member.is_learner and member.peer_urls not in self._never_voting:
                    yield voters | {member.id}
                elif self._state.removes_dead and len(voters) > self._state.size:
                    yield voters - {member.id}

    def _die(self, victim: Machine) -> bool:
        if not (self._state.removes_dead and self._state.slots and self._may_lose(victim)):
            return False
        victim.kill()
        self._machines.remove(victim)
        return self._stop(self._add())

    def _wipe(self, victim: Machine) -> bool:
        if not self._may_lose(victim):
            return False
        victim.kill()
        victim.volume = self._state.new_volume()
        return True

    def _unmount(self, victim: Machine) -> bool:
        """Boot `victim` on the empty mount point, and mount its volume later."""
        volume = victim.volume
        if not self._wipe(victim):
            return False
        self._unmounted.add(victim)

        def mount() -> None:
            if victim.volume.slot and not self._is_dispensable(victim):
                return  # a quorum now needs the data in the mount point
            victim.kill()
            victim.volume, volume.is_trusted = volume, False
            self._unmounted.remove(victim)
            self._state.log.info("mounted", victim=victim.name)

        self._later(mount)
        return True

    # -- new machines -------------------------------------------------------------------------

    def _may_add_machine(self) -> bool:
        state = self._state
        is_formed = any(machine.volume.is_trusted for machine in self._machines)
        return is_formed and len(self._machines) < state.size + EXTRA_MACHINES_MAX

    def _add(self, port: int = CORRECT) -> Machine:
        self._named += 1
        machine = Machine(self._state, self._machines, f"m{self._named}", port)
        self._machines.append(machine)
        return machine

    def _clone(self, original: Machine) -> bool:
        """Start a new machine from a copy of a disk."""
        if not self._may_add_machine() or original.volume.slot is None:
            return False
        volume = self._add().volume = copy(original.volume)
        slot = volume.slot = copy(original.volume.slot)
        slot.run, slot.disk = None, slot.disk.clone()
        volume.is_copy, volume.is_trusted = True, False
        return True

    def _abandon_join(self, _: Machine) -> bool:
        if not self._may_add_machine():
            return False
        machine = self._add()
        machine.abandons_join = True
        self._never_voting.add(machine.applicant.peer_urls)
        return True

    def _join_with_wrong_url(self, _: Machine) -> bool:
        if not self._may_add_machine():
            return False
        machine = self._add(self._random.randint(CLOSED, OUTBOUND_BLOCKED))
        self._never_voting.add(machine.applicant.peer_urls)

        def correct() -> None:
            machine.kill()
            machine.port = CORRECT

        if self._random.random() < 0.3:
            self._later(correct)
        return True

    def _add_standby(self, asked: Machine) -> bool:
        """Add a learner as an operator does. It never starts, so it looks like a dead member."""
        if asked.run is None or not asked.serves:
            return False
        self._named += 1
        url = f"http://standby{self._named}:{CORRECT}"

        def responded(outcome: object) -> None:
            if isinstance(outcome, bytes):
                self.standby_urls.add(url)

        request = MemberAddRequest(peerURLs=[url], isLearner=True)
        self._state.call(asked.run, methods.MEMBER_ADD, request.encode(), responded)
        return True

    # -- outages ------------------------------------------------------------------------------

    def _stop(self, victim: Machine) -> bool:
        victim.kill()
        victim.down_until_s = victim.now_s() + self._random.choice(DURATIONS_S)
        return True

    def _partition(self, victim: Machine) -> bool:
        self._state.partition({victim.name, self._random.choice(self._machines).name})
        self._later(lambda: self._state.partition(set()))
        return True

    def _interrupt_change(self, leader: Slot) -> None:
        """Isolate a leader before it can commit its membership change, also after `heal`."""
        state = self._state
        if self._interruptions and not state.isolated:
            self._interruptions -= 1
            state.counts["interrupted changes"] += 1
            state.partition({leader.info.name})
            state.process.call_later(INTERRUPTION_S, state.partition, set())

    def _lose_messages(self, _: Machine) -> bool:
        self._state.wires.quality = LinkQuality(delay_s=0.02, jitter_s=0.1, lost=0.1, late=0.05)
        self._later(lambda: setattr(self._state.wires, "quality", HEALTHY))
        return True
