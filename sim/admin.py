"""A simulated administrator who changes membership, transfers leadership and copies snapshots.

The administrator sends Cluster and Maintenance requests to any member while faults are injected. A
request that is rejected or gets no response is not retried. The member list shows its effect:

    listed, but has no slot     the member was added: give it a disk and start it
    has a slot, but removed     stop the member permanently

Every added member therefore eventually runs, and a quorum can always be reached. A slot whose disk
was lost, or found corrupt at startup, is not restarted. The administrator keeps requesting the
removal of its member until the removal succeeds.

The administrator does not add, remove or promote a member that runs with `--join` (see `joiner`),
and leaves a dead member to the leader if `--remove-dead-members-after` applies.
"""

from collections.abc import Callable
from itertools import combinations
from random import Random

from petcd.core.cluster import MemberInfo, Membership
from petcd.server.membership.conf_changes import HEALTH_INTERVAL_S
from petcd.wire.cluster import (
    MemberAddRequest,
    MemberPromoteRequest,
    MemberRemoveRequest,
    MemberUpdateRequest,
)
from petcd.wire.maintenance import DefragmentRequest, MoveLeaderRequest
from sim.check.raft_state import has_change
from sim.cluster import Slot, leader_of, running
from sim.joiner import Joiner
from sim.state import SimulationState

_CLUSTER = b"/etcdserverpb.Cluster/"
_MAINTENANCE = b"/etcdserverpb.Maintenance/"
# The administrator's client number, which determines its user.
NUMBER = 0
POLL_S = 0.5
# The timeout of the administrator's requests.
TIMEOUT_S = 10.0
MEMBERS_MIN = 3
MEMBERS_MAX = 5
# Upper bounds on the delay between two concurrent removal requests.
BETWEEN_TWO_S = (0.01, 0.1, 2.0)


def voters_of(membership: Membership) -> set[int]:
    """Return the IDs of the voters in a member list."""
    return {member.id for member in membership.members() if not member.is_learner}


class Admin:
    """Requests membership changes, and starts or stops members accordingly."""

    def __init__(self, sim: SimulationState, random: Random) -> None:
        self._sim = sim
        self._random = random
        self._number = len(sim.slots)
        self._gone: set[int] = set()  # ids of removed members, which never come back
        self._joiners: list[Joiner] = []
        self._dead: set[int] = set()  # IDs of the members that the leader has to remove
        self._removal_ends_s = 0.0  # when the last removal request times out
        self._poll()

    # -- operations ---------------------------------------------------------------------------

    def add_learner(self) -> bool:
        """Add a learner, which is promoted once it has caught up."""
        if self._changing() or len(self._sim.slots) >= MEMBERS_MAX:
            return False
        self._add(is_learner=True)
        return True

    def add_voter(self) -> bool:
        """Add a member that is a voter immediately."""
        if self._changing() or len(self._sim.slots) >= MEMBERS_MAX:
            return False
        self._add(is_learner=False)
        return True

    def update(self) -> bool:
        """Set an additional peer URL on a random member, preferably a learner."""
        membership = self.membership()
        if membership is None:
            return False
        members = membership.members()
        learners = [member for member in members if member.is_learner]
        member = self._random.choice(learners or members)
        first = member.peer_urls[0]
        urls = [first, f"{first.removesuffix('0')}{self._random.randint(1, 9)}"]
        body = MemberUpdateRequest(ID=member.id, peerURLs=urls).encode()
        self._call_any_member(b"MemberUpdate", body)
        return True

    def remove(self, slot: Slot | None = None) -> bool:
        """Remove a member, by default a random one, which may be the leader."""
        slots = self._sim.slots
        if self._changing() or len(slots) == 1:
            return False
        self._ask_to_remove(slot or self._random.choice(slots))
        return True

    def two_leave(self) -> bool:
        """Make two of three followers request their removal concurrently; destroy the third's disk.

        If both removals succeeded, the leader would permanently lose its quorum.
        """
        sim, random = self._sim, self._random
        leader = leader_of(sim.slots)
        followers = [slot for slot in sim.slots if slot is not leader]
        if len(followers) != MEMBERS_MIN or not self.can_spare_a_disk():
            return False
        if not self._all_count_as_healthy():
            return False  # both removals would be rejected
        lost, first, second = random.sample(followers, MEMBERS_MIN)
        lost.is_lost = True
        lost.end(power_lost=True)
        self._ask_to_remove(first, at=first)
        delay_s = random.choice(BETWEEN_TWO_S) * random.random()
        sim.clients_process.call_later(delay_s, self._ask_to_remove, second, second)
        return True

    def can_spare_a_disk(self) -> bool:
        """Whether a quorum remains if any one member loses its disk."""
        if len(self._sim.slots) < MEMBERS_MIN or self._changing() or not self._all_vote_alike():
            return False
        return not self._may_still_remove()

    def _may_still_remove(self) -> bool:
        """Whether a removal is on its way, or a log has a membership change that is not applied."""
        if self._sim.schedule.now_s < self._removal_ends_s:
            return True
        for slot in self._sim.slots:
            assert slot.engine is not None, slot
            member = slot.engine.member
            log = member.log
            if has_change(log, member.applied_index, log.last):
                return True
        return False

    def lose_a_disk(self) -> bool:
        """Destroy a member's disk. The member is later removed and replaced."""
        slots = self._sim.slots
        if not self.can_spare_a_disk():
            return False
        slot = self._random.choice(slots)
        slot.is_lost = True
        slot.end(power_lost=True)
        return True

    def join(self) -> bool:
        """Start a new host with `--join`, possibly while other hosts are joining."""
        slots = self._sim.slots
        hosts = len(slots) + sum(joiner.slot is None for joiner in self._joiners)
        if hosts >= MEMBERS_MAX or any(slot.is_lost or slot.disk.is_corrupt for slot in slots):
            return False
        self._joiners.append(Joiner(self._sim, self, self._random, f"m{self.next_number()}"))
        return True

    def wipe(self) -> bool:
        """Erase the disk of a voter, or of a joining learner, and restart its host with --join."""
        membership = self.membership()
        learners = (
            [] if membership is None else [m.id for m in membership.members() if m.is_learner]
        )
        slots = [j.slot for j in self._joiners if j.slot is not None and j.slot.id in learners]
        if not slots or any(not self._is_permanent_learner(slot) for slot in slots):
            slots = self._sim.slots if self.can_spare_a_disk() else []
        if not slots:
            return False
        slot = self._random.choice(slots)
        slot.is_lost = True
        if slot.run is not None:
            slot.end(power_lost=True)
        self._joiners = [joiner for joiner in self._joiners if joiner.slot is not slot]
        self._joiners.append(Joiner(self._sim, self, self._random, slot.info.name))
        return True

    def _is_permanent_learner(self, slot: Slot) -> bool:
        """Whether no promotion of this learner can be in flight, because it has never served."""
        return slot.runs == 1 and slot.run is not None and not slot.run.ready

    def let_a_member_die(self) -> bool:
        """Destroy a host, and leave the removal of its member to the leader.

        If the cluster cannot shrink, a new host starts with `--join`.
        """
        if not self.lose_a_disk():
            return False
        if len(self._sim.slots) <= MEMBERS_MIN:
            self._joiners.append(Joiner(self._sim, self, self._random, f"m{self.next_number()}"))
        self._dead |= {slot.id for slot in self._sim.slots if slot.is_lost}
        return True

    def transfer_leadership(self, to: Slot | None = None) -> bool:
        """Transfer leadership, by default to a random member."""
        leader = leader_of(self._sim.slots)
        if leader is None:
            return False
        to = to or self._random.choice(self._sim.slots)
        self.ask(leader, _MAINTENANCE + b"MoveLeader", MoveLeaderRequest(targetID=to.id).encode())
        return True

    def defragment(self) -> bool:
        """Defragment a random member's backend while the member serves requests."""
        slots = running(self._sim.slots)
        if not slots:
            return False
        slot = self._random.choice(slots)
        self.ask(slot, _MAINTENANCE + b"Defragment", DefragmentRequest().encode())
        return True

    # -- requests -----------------------------------------------------------------------------

    def _changing(self) -> bool:
        """Whether a member is joining, is a learner, or has a lost or corrupt disk."""
        membership = self.membership()
        return (
            membership is None
            or bool(self._joiners)
            or any(slot.is_lost or slot.disk.is_corrupt for slot in self._sim.slots)
            or any(member.is_learner for member in membership.members())
        )

    def _all_vote_alike(self) -> bool:
        """Whether every member is running and lists exactly the current members as voters.

        A promotion that some members have not applied is not enough: if only the member with the
        faulty disk has applied it, the others wait for that member's vote.
        """
        slots = self._sim.slots
        ids = {slot.id for slot in slots}
        return all(
            slot.engine is not None and voters_of(slot.engine.member.membership) == ids
            for slot in slots
        )

    def _all_count_as_healthy(self) -> bool:
        """Whether all members have been connected for as long as the quorum check requires."""
        sim = self._sim
        since_s = sim.schedule.now_s - 1.2 * HEALTH_INTERVAL_S  # clocks may be fast
        connected_s = [
            sim.wires.connected_since_s(one.id, other.id)
            for one, other in combinations(sim.slots, 2)
        ]
        return all(each_s is not None and each_s < since_s for each_s in connected_s)

    def next_number(self) -> int:
        """Return a number that no member has had."""
        self._number += 1
        return self._number

    def _add(self, is_learner: bool) -> None:
        urls = [f"http://m{self.next_number()}:2380"]
        body = MemberAddRequest(peerURLs=urls, isLearner=is_learner).encode()
        self._call_any_member(b"MemberAdd", body)

    def _ask_to_remove(self, slot: Slot, at: Slot | None = None) -> None:
        body = MemberRemoveRequest(ID=slot.id).encode()
        self._removal_ends_s = self._sim.schedule.now_s + TIMEOUT_S
        if at is None:
            self._call_any_member(b"MemberRemove", body)
        else:
            self.ask(at, _CLUSTER + b"MemberRemove", body)

    def _call_any_member(self, name: bytes, body: bytes) -> None:
        slots = running(self._sim.slots)
        if slots:
            self.ask(self._random.choice(slots), _CLUSTER + name, body)

    def ask(
        self,
        slot: Slot,
        path: bytes,
        body: bytes,
        responded: Callable[[bytes], object] = lambda response: None,
        failed: Callable[[int, str], object] = lambda code, text: None,
    ) -> None:
        """Send a request as root. Neither callback is called if no response arrives."""
        sim = self._sim
        connection = sim.connect_to(slot, self._random)
        if connection is None:
            return
        users = sim.users
        if users is not None:
            connection.token = users.token_of(NUMBER)

        def refused(code: int, text: str) -> None:
            sim.refused(text)
            if users is not None:
                users.refused(NUMBER, text, connection.token)
            failed(code, text)

        connection.call(path, body, responded, refused)
        sim.clients_process.call_later(TIMEOUT_S, connection.close)

    # -- following the member list ------------------------------------------------------------

    def membership(self) -> Membership | None:
        """Return the member list of the member with the highest applied index."""
        members = [s.engine.member for s in self._sim.slots if s.engine is not None]
        known = [member for member in members if member.membership.members()]
        newest = max(known, key=lambda member: member.applied_index, default=None)
        return None if newest is None else newest.membership

    def _poll(self) -> None:
        membership = self.membership()
        if membership is not None:
            self._apply_membership(membership)
            self._follow_joiners(membership)
        self._sim.clients_process.call_later(POLL_S, self._poll)

    def _follow_joiners(self, membership: Membership) -> None:
        voters = voters_of(membership)
        for joiner in list(self._joiners):
            slot = joiner.slot
            if slot is not None and (slot.id in voters or slot.is_retired):
                self._joiners.remove(joiner)
            else:
                joiner.poll(membership.members())

    def _is_joining(self, member: MemberInfo) -> bool:
        return any(joiner.url in member.peer_urls for joiner in self._joiners)

    def _apply_membership(self, membership: Membership) -> None:
        sim = self._sim
        may_shrink = len(voters_of(membership)) + len(self._joiners) > MEMBERS_MIN
        for slot in list(sim.slots):
            if membership.is_removed(slot.id):
                self._gone.add(slot.id)
                sim.retire(slot)
            elif self._is_joining(slot.info) or (slot.id in self._dead and may_shrink):
                continue
            elif slot.is_lost and self._random.random() < 0.2:
                self._ask_to_remove(slot)
        places = {slot.id for slot in sim.slots}
        members = membership.members()
        for member in members:
            if member.id in self._gone:
                continue  # this member list predates the removal
            if self._is_joining(member):
                continue
            if member.id not in places:
                self._place(member, tuple(members))
            elif member.is_learner and self._random.random() < 0.2:
                self._call_any_member(b"MemberPromote", MemberPromoteRequest(ID=member.id).encode())
        hosts = len(members) + len(self._joiners)
        if hosts < min(sim.features.members, MEMBERS_MIN) and self._random.random() < 0.2:
            self._add(is_learner=self._random.random() < 0.5)

    def _place(self, member: MemberInfo, hosts: tuple[MemberInfo, ...]) -> None:
        """Start a newly added member."""
        name = member.peer_urls[0].removeprefix("http://").removesuffix(":2380")
        self.start_member(int(name[1:]), MemberInfo(member.id, member.peer_urls, name), hosts)

    def start_member(self, number: int, info: MemberInfo, hosts: tuple[MemberInfo, ...]) -> Slot:
        """Start a member on an empty disk. `hosts` is the member list that it was given."""
        sim = self._sim
        slot = sim.make_slot(number, info, sim.cluster_id, ())
        slot.hosts = hosts
        sim.add(slot)
        slot.start()
        return slot

    @property
    def is_idle(self) -> bool:
        """Whether the listed voters are exactly the members with slots, and no host is joining."""
        membership = self.membership()
        ids = {slot.id for slot in self._sim.slots}
        return membership is not None and not self._joiners and voters_of(membership) == ids
