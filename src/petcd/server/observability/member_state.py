"""What a member is doing, from the start of its process: `GET /petcd/state`.

    loading -> (bootstrapping) -> (joining) -> waiting -> (joining, as a learner) -> ready

Operators read the state, and starting members decide by it (`server.peers.member_reports`). The
route needs no credentials, so a running member identifies its peers only by ID while authentication
is enabled, as its metrics do.
"""

import secrets
from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Protocol

from petcd.base.data_faults import Fault
from petcd.base.prometheus import Family, gauge
from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.ids import parse_id
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.lineage import Lineage
from petcd.core.cluster.quorum_check import voters_of
from petcd.core.cluster.startup import Candidate, Standing, shares_url, standing_of
from petcd.core.member import Member
from petcd.core.member.writes import last_write, may_have_writes
from petcd.storage.anchors import real_paths
from petcd.wire.doctor import StateFacts


class Phase(StrEnum):
    """The steps of a member's startup."""

    LOADING = "loading"
    BOOTSTRAPPING = "bootstrapping"
    JOINING = "joining"
    WAITING = "waiting"
    READY = "ready"


class Connectivity(Protocol):
    """The part of the peer network that reports which peers are connected."""

    def active_since_s(self, member_id: int) -> float | None:
        """Return since when the peer has been connected, or None if it is not connected."""


class MemberState:
    """The state of one member. `core.cluster.startup.Report` explains the public attributes.

    Attributes:
        member: Set once the data is loaded.
        fault: Why the current step has not finished.
        silent_urls: The --join URLs that have not responded to this member's bootstrap.
        repaired: The `Fault` because of which this start has replaced the member's data, or "".
    """

    def __init__(self) -> None:
        self.member: Member | None = None
        self.fault = Fault.OTHER
        self.silent_urls: list[str] = []
        self.repaired = ""
        self.is_empty = False
        self.candidate: Candidate | None = None
        self.sees: tuple[str, ...] = ()
        self.initial: tuple[Candidate, ...] = ()
        # 128 random bits, so that two processes differ even if their data, flags and clocks do not.
        self.process_id = secrets.token_hex(16)
        self._phase, self._reason = Phase.LOADING, ""
        self._network: Connectivity | None = None

    def enter(self, phase: Phase, reason: str = "", fault: Fault = Fault.OTHER) -> None:
        """Record the current step, and why that step has not finished."""
        self._phase, self._reason, self.fault = phase, real_paths(reason), fault

    def forget_directory(self) -> None:
        """Withdraw what the member has reported about a data directory without data."""
        self.is_empty, self.repaired = False, ""
        self.candidate, self.sees, self.initial = None, (), ()

    def raft_started(self, network: Connectivity) -> None:
        """Record that the member runs Raft over `network`."""
        self._network = network

    def why_not_ready(self) -> str:
        """Return the step and its reason, or "" if the member serves clients."""
        if self._phase is Phase.READY:
            return ""
        return f"{self._phase}: {reason}" if (reason := self.reason()) else str(self._phase)

    def reason(self) -> str:
        """Return what the member is waiting for, or ""."""
        member, network = self.member, self._network
        if member is not None and member.holds_proposals and member.fork:
            return "members that --force-new-cluster has removed may still have a quorum"
        if member is None or network is None or member.leader_id:
            return self._reason
        missing = [
            format_id(peer.id) if member.applier.users.enabled else _label(peer)
            for peer in member.membership.members()
            if not (peer.is_learner or peer.id == member.id)
            if network.active_since_s(peer.id) is None
        ]
        return "no leader" + (f"; not connected to {', '.join(missing)}" if missing else "")

    def facts(self) -> StateFacts:
        """Return the state, without the peers and the settings."""
        reason = self.reason().encode(errors="replace").decode()
        if (member := self.member) is None:
            return StateFacts(
                phase=str(self._phase),
                reason=reason,
                fault=str(self.fault),
                set_aside_for=str(self.repaired),
                silent_urls=[*self.silent_urls] if self._phase is Phase.BOOTSTRAPPING else [],
            )
        log = member.log
        return StateFacts(
            phase=str(self._phase),
            reason=reason,
            fault=str(self.fault),
            set_aside_for="" if self._network else str(self.repaired),
            member_id=member.id,
            cluster_id=member.membership.cluster_id,
            timeline_id=member.timeline_id,
            timeline_claim=member.applier.timeline.lineage().timeline_text,
            last_term=log.last_term,
            last_index=log.last,
            revision=member.store.revision,
            runs_raft=self._network is not None,
            has_leader=bool(member.leader_id),
        )

    def describe(self, query: Mapping[str, Sequence[str]]) -> dict[str, object]:
        """Return the JSON response. Raises ValueError if the parameter `member` is not an ID."""
        body: dict[str, object] = {
            "state": self._phase,
            "reason": self.reason(),
            "empty": self.is_empty,
        }
        if self.is_empty and self.candidate is not None:
            body.update(candidate=self.candidate, sees=self.sees)
        member = self.member
        if member is None:
            return body
        log = member.log
        body.update(
            cluster_id=format_id(member.membership.cluster_id),
            member_id=format_id(member.id),
            raft_running=self._network is not None,
            has_leader=bool(member.leader_id),
            last_term=log.last_term,
            last_index=log.last,
            applied_index=member.applied_index,
        )
        is_forming = not all(peer.client_urls for peer in member.membership.members())
        # With authentication, only the initial members themselves may learn their names and URLs.
        is_initial = any(each.nonce in query.get("nonce", ()) for each in self.initial)
        if self.initial and is_forming and (is_initial or not member.applier.users.enabled):
            body["initial"] = self.initial
        if "member" in query:
            body.update(_about_requester(member, query), process_id=self.process_id)
        return body

    def families(self) -> list[Family]:
        """Return the state as a metric."""
        text = "1 for the startup step that this member is in, 0 for the other steps."
        samples = [((str(phase),), int(phase is self._phase)) for phase in Phase]
        return [gauge("petcd_member_state", text, samples, by=("state",))]


def _label(member: MemberInfo) -> str:
    return f"{member.name or format_id(member.id)} ({','.join(member.peer_urls)})"


def _about_requester(member: Member, query: Mapping[str, Sequence[str]]) -> dict[str, object]:
    asked_id, membership = parse_id(query["member"][0]), member.membership
    applicant = Applicant(query.get("name", [""])[0], tuple(query.get("peer", ())))
    replica = member.node.replicas.get(asked_id)
    # A clone of the leader asks with the leader's ID.
    own_match = member.log.durable if asked_id == member.id and member.is_leader else 0
    standing = standing_of(membership, asked_id, applicant)
    lineage = Lineage.parse(*(query.get(name, [""])[0] for name in ("timeline", "directories")))
    if member.applier.timeline.rejects(asked_id, lineage):
        standing = Standing.OTHER_HISTORY
    return {
        "standing": standing,
        "provisional": member.is_provisional(asked_id),
        "last_write": member.fork.last_write if member.fork else last_write(member.log),
        "has_writes": may_have_writes(member.log, member.store.revision),
        "lists_urls": any(shares_url(peer, applicant) for peer in membership.members()),
        "acknowledged": own_match if replica is None else replica.match,
        "voters": [format_id(voter.id) for voter in voters_of(membership.members())],
        "timeline_id": format_id(member.timeline_id),
        "replaces": [format_id(each) for each in sorted(member.applier.timeline.replaced())],
        "survivor_id": format_id(member.applier.timeline.survivor_id()),
    }
