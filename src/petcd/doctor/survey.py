"""The facts that the checks examine, and the interface that supplies the facts."""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from itertools import combinations, permutations
from typing import NamedTuple, Protocol

from petcd.base.data_faults import Fault
from petcd.client.failures import CertificateProblem, Failure, certificate_problems_in, failure_in
from petcd.doctor.quorum import has_connected_majority
from petcd.wire.cluster import Member
from petcd.wire.doctor import CRASHED, DiskFacts, MemberFacts, PeerFacts, StateFacts, Volume
from petcd.wire.maintenance import AlarmType, StatusResponse

LAG_ENTRIES_MAX = 1000
"""A member lags if it has not applied more than this many committed entries."""
CRASHES_MIN = 3
"""The unclean starts in one day that are a finding. A single power cut needs no operator."""
LOOP_SPAN_S_MAX = 600
"""Crashes that are spread over a longer time do not make a running member unhealthy."""
LOOP_PAUSE_S_MAX = 45
"""A member that has crashed often counts as healthy again once it has run for this long."""

HEALTHY, LAGGING, NO_LEADER = "healthy", "lagging", "no_leader"
WAITING, UNREACHABLE, NOT_STARTED = "waiting", "unreachable", "not_started"
FAILING, UNKNOWN = "failing", "unknown"
_ALARM = re.compile(r"(?:memberID:\s*(\d+)\s+)?alarm:\s*(NOSPACE|CORRUPT)")
_ALARM_TYPES = {"NOSPACE": AlarmType.NOSPACE, "CORRUPT": AlarmType.CORRUPT}


class Probe(NamedTuple):
    """The result of a member's health check. A member can fail although it has served the read."""

    has_read: bool
    failure: str = ""


def has_room_for_copy(facts: MemberFacts) -> bool:
    """Return False if a defragmentation or a catch-up certainly does not fit a member's disk."""
    size_bytes = facts.status.dbSizeInUse if facts.status else 0
    return all(one.free_bytes >= size_bytes for one in volumes_of(facts) if one.use == "data")


def volumes_of(facts: MemberFacts) -> list[Volume]:
    """Return the volumes of a member's data, WAL and backup directories."""
    return [one for part in (facts.disks, facts.backup_directory) if part for one in part.volumes]


def stored_members(responses: Iterable[MemberFacts | None]) -> list[Member]:
    """Return the member list of the member with the most recent data. It needs no quorum."""
    states = [facts.state for facts in responses if facts and facts.state]
    state = max(states, key=lambda one: (one.revision, one.last_index), default=StateFacts())
    return [
        Member(
            ID=peer.ID,
            name=_stored_name(peer),
            peerURLs=peer.peer_urls,
            clientURLs=peer.client_urls,
            isLearner=peer.is_learner,
        )
        for peer in state.peers
    ]


def _stored_name(peer: PeerFacts) -> str:
    """Replace a withheld name, because only a member that has never started has no name."""
    if peer.name or not peer.has_started:
        return peer.name
    return peer.client_urls[0] if peer.client_urls else f"{peer.ID:x}"


@dataclass(slots=True, eq=False)
class Surveyed:
    """One member. If the member did not respond, `facts` is None and `error` says why.

    `url` is the client URL at which the member has responded. `probe` is None unless the
    member's health check has run. `relayed` has the facts of a member that only its peers reach.
    `resolved` has the addresses of each host name in the URLs of a member that did not respond.
    """

    member: Member
    facts: MemberFacts | None = None
    error: str = ""
    url: str = ""
    probe: Probe | None = None
    relayed: MemberFacts | None = None
    resolved: dict[str, list[str]] = field(default_factory=dict)
    is_silent: bool = False  # A URL gave no response in time.
    is_unasked: bool = False  # A URL was not tried, or leads to another member.
    url_error: str = ""  # Why the advertised URLs fail, although the member responds at `url`.
    is_namesake: bool = False  # Another member has the same name.
    unit: str = ""  # What systemd on the member's host reports.
    host_differences: str = ""  # How that host's setup differs from that of the other hosts.

    @property
    def id(self) -> int:
        """The member's ID, or 0 if it is unknown."""
        return self.member.ID

    @property
    def is_learner(self) -> bool:
        """Whether the member has no vote."""
        return self.member.isLearner

    @property
    def peer_urls(self) -> list[str]:
        """The advertised peer URLs."""
        return self.member.peerURLs

    @property
    def client_urls(self) -> list[str]:
        """The advertised client URLs."""
        return self.member.clientURLs

    @property
    def name(self) -> str:
        """The member's name. Without a unique name, its peer URL or its ID."""
        name = "" if self.is_namesake else self.member.name
        return name or next(iter(self.peer_urls), f"{self.id:x}")

    @property
    def host(self) -> str:
        """The host in the member's first URL, or ""."""
        url = self.peer_urls[0] if self.peer_urls else self.client_url
        address = url.partition("://")[2]
        return address.rpartition(":")[0]

    @property
    def status(self) -> StatusResponse | None:
        """The member's status, or None if the member did not reveal it."""
        return None if self.facts is None else self.facts.status

    @property
    def client_url(self) -> str:
        """A client URL of the member, or ""."""
        return next(iter(self.client_urls), self.url)

    @property
    def state(self) -> StateFacts:
        """The member's startup state, which is empty if the member did not reveal it."""
        return (self.facts and self.facts.state) or StateFacts()

    @property
    def known(self) -> MemberFacts:
        """The member's own or relayed facts, which are empty if there are none."""
        return self.facts or self.relayed or MemberFacts()

    @property
    def disks(self) -> DiskFacts:
        """The member's disks, which are empty if the member did not reveal them."""
        return (self.facts and self.facts.disks) or DiskFacts()

    @property
    def has_crashed_often(self) -> bool:
        """Whether the member reports repeated unclean starts within the last day."""
        return len(self.disks.unclean_start_ages_s) >= CRASHES_MIN

    @property
    def settings(self) -> dict[str, str]:
        """The values of the member's flags, by name. A value that is withheld is empty."""
        return {one.name: one.value for one in (self.known.state or StateFacts()).settings}

    @property
    def is_stalling(self) -> bool:
        """Whether the member reports that its process gets too little CPU time, or is paused."""
        return any(each.code == "slow_process" for each in self.known.conditions)

    @property
    def is_waiting(self) -> bool:
        """Whether the member responds, but does not serve clients yet."""
        return self.state.phase not in ("", "ready")

    @property
    def fault(self) -> str:
        """The kind of the `Fault` because of which the member waits, or ""."""
        kind = Fault(self.state.fault).kind if self.state.fault in Fault else Fault.OTHER
        return "" if kind is Fault.OTHER else str(kind)

    @property
    def runs_raft(self) -> bool:
        """Whether the member responds, and takes part in elections and replication."""
        return self.facts is not None and (not self.is_waiting or self.state.runs_raft)

    @property
    def has_leader(self) -> bool:
        """Whether the member reports a leader."""
        return bool(self.status.leader) if self.status else self.state.has_leader

    @property
    def probe_timeout_s(self) -> float:
        """The time for a health check: three election timeouts, as far as the console can wait."""
        return min(max(3.0, self.known.election_ms * 3 / 1000), 6.0)

    @property
    def refuses_connections(self) -> bool:
        """Whether the member's host responds, but nothing listens at the member's client URL."""
        return failure_in(self.error) is Failure.REFUSED

    @property
    def has_tls_error(self) -> bool:
        """Whether a process listens at the member's URL, but the TLS handshake fails."""
        return self.facts is None and failure_in(self.error) is Failure.TLS

    @property
    def rejects_client(self) -> bool:
        """Whether the member has sent a TLS alert about the caller's certificate."""
        problems = certificate_problems_in(self.error)
        return self.facts is None and CertificateProblem.CLIENT_REJECTED in problems

    def link(self, peer: Surveyed) -> PeerFacts:
        """Return what this member knows about `peer`. The ID is 0 if it knows nothing."""
        return next((one for one in self.state.peers if peer.id == one.ID), PeerFacts())

    def is_too_far_from(self, peer: Surveyed) -> bool:
        """Return whether an election's two round trips to `peer` exceed the election timeout.

        It is False for an etcd member, whose figures cover the whole time since its start.
        """
        facts = self.known
        trips_us = (trip.time_us for trip in facts.round_trips if peer.id == trip.ID)
        return facts.is_complete and 2 * max(trips_us, default=0) > facts.election_ms * 1000

    def is_cut_off_from(self, peer: Surveyed) -> bool:
        """Return whether either member reports its peer connections, and has none to the other."""
        return any(
            a.facts and a.facts.connected and b.id not in a.facts.connected.IDs
            for a, b in ((self, peer), (peer, self))
        )


Pair = tuple[Surveyed, Surveyed]


class KeyHash(NamedTuple):
    """A hash of the key history. Two hashes are comparable only if both revisions are equal."""

    revision: int
    compact_revision: int
    hash: int


@dataclass(slots=True)
class Survey:
    """The facts about a cluster.

    Attributes:
        members: The members. If `is_listed` is false, the member list was unavailable, and
            `members` has one element for each endpoint instead.
        committed_index: A Raft index that was committed before or while the members responded.
        is_quorum_confirmed: Whether a linearizable read succeeded.
        has_auth: Whether authentication is enabled, or None if that is unknown.
        hashes: Comparable hashes of the voters, or the reason why there are none.
        clusters: The endpoints and client URLs that reported a cluster ID, grouped by that ID.
        strays: The user's endpoints that neither respond nor are a member's client URL.
        usage: What fills the quota, if it is nearly full.
    """

    members: list[Surveyed]
    is_listed: bool = True
    committed_index: int = 0
    is_quorum_confirmed: bool = False
    has_auth: bool | None = None
    hashes: dict[Surveyed, KeyHash] | str = "not_requested"
    clusters: dict[int, list[str]] = field(default_factory=dict)
    strays: list[Surveyed] = field(default_factory=list)
    usage: str = ""

    @property
    def voters(self) -> list[Surveyed]:
        """The members that are not learners. Empty if the member list is unknown."""
        return [each for each in self.members if self.is_listed and not each.is_learner]

    @property
    def responding(self) -> list[tuple[Surveyed, MemberFacts]]:
        """The members that have responded, ready or not, with their facts."""
        return [(each, each.facts) for each in self.members if each.facts is not None]

    @property
    def quorum(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1

    @property
    def leader(self) -> Surveyed | None:
        """The leader of the highest term that any member knows, if that leader responds."""
        statuses = [each.status for each in self.members if each.status is not None]
        term = max((status.raftTerm for status in statuses), default=0)
        # A status that was derived from metrics has no term.
        named = {status.leader for status in statuses if status.raftTerm in (term, 0)}
        for each in self.members:
            has_resigned = each.status is not None and each.status.leader != each.id
            if each.runs_raft and each.id in named - {0} and not has_resigned:
                return each
        return None

    @property
    def is_leaderless(self) -> bool:
        """Whether members respond, and all of them report that they have no leader."""
        healths = {self.health(each) for each in self.members if each.facts}
        return bool(healths) and healths <= {NO_LEADER, WAITING}

    @property
    def has_quorum(self) -> bool:
        """Whether a majority of the voters follows a leader."""
        following = self.count_voters(HEALTHY, LAGGING, UNKNOWN)
        return self.is_quorum_confirmed or (self.leader is not None and following >= self.quorum)

    @property
    def alarms(self) -> set[tuple[int, int]]:
        """The member ID and the `AlarmType` of each alarm that any member lists."""
        errors = [error for each in self.members if each.status for error in each.status.errors]
        matches = filter(None, map(_ALARM.search, errors))
        return {(int(match[1] or 0), _ALARM_TYPES[match[2]]) for match in matches}

    def link_conditions(self, code: str) -> dict[Pair, str]:
        """Return the details of the condition `code`, by the reporting member and its peer."""
        details = {}
        for reporter, peer in permutations(self.members, 2):
            for condition in reporter.known.conditions:
                if condition.code == code and condition.peer == peer.id:
                    details[reporter, peer] = condition.detail
        return details

    def restart_loop(self, member: Surveyed) -> str:
        """Return how a member has last stopped if it is restarting repeatedly now, or "".

        A member records its own crashes. Its peers count for graceful stops, and for a member that
        is down or keeps no record.
        """
        ages_s = sorted(member.disks.unclean_start_ages_s)
        is_rapid = member.has_crashed_often and ages_s[CRASHES_MIN - 1] < LOOP_SPAN_S_MAX
        if is_rapid and ages_s[0] < LOOP_PAUSE_S_MAX:
            return CRASHED
        has_no_crashes = member.disks.records_starts and not ages_s
        for (_, peer), how in self.link_conditions("member_restarting").items():
            if peer is member and not (how == CRASHED and has_no_crashes):
                return how or UNKNOWN
        return ""

    @property
    def broken_links(self) -> list[Pair]:
        """The pairs of healthy voters in which either voter cannot send entries to the other."""
        pairs = permutations(self.healthy_voters, 2)
        drops = self.link_conditions("link_drops_packets") | self.link_conditions("link_unstable")
        return [(a, b) for a, b in pairs if a.is_cut_off_from(b) or (a, b) in drops]

    @property
    def undialed(self) -> list[Surveyed]:
        """The members that connect to their peers, but whose own peer URL refuses connections."""
        running = [each for each in self.members if each.state.runs_raft]
        return [
            each
            for each in running
            if any(peer.link(each).is_one_way for peer in running)
            if not any(peer.link(each).is_dialed for peer in running)
        ]

    def fails_peer_tls(self, member: Surveyed) -> bool:
        """Return whether a peer reaches a member's process, but the TLS handshake fails."""
        is_reported = any(peer.link(member).has_tls_error for peer in self.members)
        return is_reported and not member.refuses_connections

    def is_down(self, member: Surveyed) -> bool:
        """Return whether neither this survey nor any member reaches a member."""
        links = [facts.connected for _, facts in self.responding if facts.connected]
        is_connected = any(member.id in one.IDs for one in links)
        is_rejected = member.has_tls_error or self.fails_peer_tls(member)
        return member.facts is None and not (is_connected or member.is_unasked or is_rejected)

    def is_stopped(self, member: Surveyed) -> bool:
        """Return whether a member is down, and its host refuses connections."""
        return self.is_down(member) and member.refuses_connections

    @property
    def is_installed(self) -> bool:
        """Whether `petcd install` has set up all members whose settings are known."""
        known = [each.settings for each in self.members if each.settings]
        return bool(known) and all("installed" in settings for settings in known)

    def fault(self, member: Surveyed) -> str:
        """Return the `Fault` because of which a member waits or has exited, or ""."""
        if member.facts is not None:
            return member.fault or member.state.set_aside_for
        return "" if member.relayed else self.exit_notice(member).exit_fault

    def exit_notice(self, member: Surveyed) -> PeerFacts:
        """Return what a peer knows about the exit of a member."""
        return max(
            (m.link(member) for m in self.members), key=lambda p: (p.exit_fault, p.exit_error)
        )

    def has_started(self, member: Surveyed) -> bool:
        """Return whether the member list shows that a member has served this cluster before."""
        known = (peer.link(member).has_started for peer in self.members if peer is not member)
        return (self.is_listed and bool(member.client_urls)) or any(known)

    @property
    def failure_tolerance(self) -> int:
        """How many voters, whichever they are, can fail and leave a fully connected majority.

        A stalling member passes its health check between stalls, but can be too slow for an
        election or a TLS handshake. Such a member does not count. Neither does a link that is too
        slow for an election, although it can keep the current leader.
        """
        if not self.has_quorum or len(self.clusters) > 1:
            return 0
        healthy = [each for each in self.healthy_voters if not each.is_stalling]
        spare = max(0, len(healthy) - self.quorum)
        unusable = self.broken_links + [
            (a, b) for a, b in permutations(healthy, 2) if a.is_too_far_from(b)
        ]
        if not unusable:
            return spare
        for tolerated in range(spare):
            for remaining in combinations(healthy, len(healthy) - tolerated - 1):
                if not has_connected_majority(remaining, len(self.voters), unusable):
                    return tolerated
        return spare

    @property
    def healthy_voters(self) -> list[Surveyed]:
        """The voters that have passed their health check."""
        return [each for each in self.voters if self.health(each) == HEALTHY]

    def has_majority_without(self, absent: Collection[Surveyed]) -> bool:
        """Return whether the other voters include a healthy majority whose links all work."""
        remaining = [each for each in self.healthy_voters if each not in absent]
        return has_connected_majority(remaining, len(self.voters), self.broken_links)

    def count_voters(self, *healths: str) -> int:
        """Return the number of voters whose health is one of `healths`."""
        return sum(self.health(each) in healths for each in self.voters)

    def lag(self, member: Surveyed) -> int | None:
        """Return how many committed entries a member has not applied, or None if unknown."""
        status = member.status
        return None if status is None else max(0, self.committed_index - status.raftAppliedIndex)

    def health(self, member: Surveyed) -> str:
        """Return a member's health. Only a passed health check makes a member HEALTHY."""
        if member.facts is None:
            return UNREACHABLE if member.member.name else NOT_STARTED
        if member.is_waiting:
            return WAITING
        if member.status is not None and not member.status.leader:
            return NO_LEADER
        if (self.lag(member) or 0) > LAG_ENTRIES_MAX:
            return LAGGING
        if member.probe is None:
            return UNKNOWN
        return FAILING if member.probe.failure or self.restart_loop(member) else HEALTHY


class NotCheckable(Exception):
    """A source cannot supply a fact. The argument is a key of `texts.REASONS`."""


class Source(Protocol):
    """Queries a cluster. Every method has a timeout, so that a frozen member cannot block it."""

    async def survey(self) -> Survey:
        """Return the members with their facts."""

    async def status(self, member: Surveyed) -> StatusResponse | None:
        """Return the current status of a member that has responded, or None on failure."""

    async def probe(self, member: Surveyed) -> Probe | None:
        """Run the health check of a member that has responded. None means that it cannot run."""

    async def has_auth(self) -> bool | None:
        """Return whether authentication is enabled, or None on failure. May need a quorum."""

    async def hash(self, member: Surveyed, revision: int) -> KeyHash | None:
        """Return a member's hash at `revision`, or at its current revision if `revision` is 0.

        Returns None if the member does not have the revision. Raises NotCheckable.
        """
