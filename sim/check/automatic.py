"""Checks each automatic removal and promotion when a leader appends its entry.

The evidence is the record of the messages that the network has delivered to that leader in its
term. The leader's own observations do not count.

A leader without a responsive quorum steps down one tick after it can notice that, so a wrong
decision rarely becomes an entry. `checked_decisions` therefore also checks every decision against
the observations from which the leader derived it.
"""

import json
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from math import inf
from typing import Any
from unittest.mock import patch

from petcd.core.cluster import MemberInfo, reconciling
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.reconciling import Observed, Step
from petcd.core.member import Member
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.kinds import EntryType, MessageType
from petcd.core.raft.types import ConfChange, Message
from petcd.server.config.settings import ServerConfig
from petcd.server.peers.rafthttp.events import PeerEvents
from sim.check.invariants import InvariantViolation
from sim.loop import Schedule

# The documented silence before a replacement or a scale-down, in election timeouts.
REPLACE_TIMEOUTS = 5
# Production waits 300 election timeouts, which would make a run ten times as long.
ABANDONED_TIMEOUTS = 10
# The leader measures in ticks, and its proposal can wait for a WAL write.
TOLERANCE_TICKS = 1.5
_RESPONSES = (MessageType.APP_RESP, MessageType.HEARTBEAT_RESP)


@dataclass
class _Leadership:
    """What one leader has received in one term. `members` is its list before its latest step."""

    since_s: float
    checked_index: int
    members: list[MemberInfo]
    changes: int
    responses_s: dict[int, list[float]] = field(default_factory=dict)
    listed_s: dict[int, float] = field(default_factory=dict)

    def silence_s(self, member_id: int, until_s: float) -> float:
        earlier = (
            at_s for at_s in reversed(self.responses_s.get(member_id, ())) if at_s <= until_s
        )
        return until_s - next(earlier, self.listed_s.get(member_id, self.since_s))


class _Tap:
    """A `PeerEvents` that also passes each received message to `record`."""

    def __init__(self, events: PeerEvents, record: Callable[[Message], None]) -> None:
        self._events, self._record = events, record

    def received(self, message: Message) -> None:
        self._record(message)
        self._events.received(message)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._events, name)


class AutomaticChanges:
    """The invariants of one cluster in which no operator promotes a learner.

    Attributes:
        replaceable: The IDs whose machine has lost or given up their data.
        retired: The IDs that a scale-down has dropped.
        changes: The number of entries checked, including the `promotions`.
        quorum_s: The latest time since which a quorum has been in contact with its leader.
    """

    def __init__(self, schedule: Schedule) -> None:
        self.replaceable: set[int] = set()
        self.retired: set[int] = set()
        self.quorum_s = -inf
        self.changes = self.promotions = 0
        self._schedule = schedule
        self._terms: dict[tuple[int, int], _Leadership] = {}
        self._contacts_s: dict[tuple[int, int], float] = {}
        self._readers: set[int] = set()
        self._violation: InvariantViolation | None = None

    def forget_terms(self) -> None:
        """Begin a history in which a member may lead a term again."""
        self._terms.clear()

    def tap(self, member: Member, events: PeerEvents) -> PeerEvents:
        """Return the receiver that the network must use in place of the member's `events`."""
        return _Tap(events, lambda message: self._received(member, message))

    def _received(self, member: Member, message: Message) -> None:
        now_s = self._contacts_s[member.id, message.from_] = self._schedule.now_s
        if message.type == MessageType.READ_INDEX:
            self._readers.add(message.from_)
        if (term := self._terms.get((member.id, member.term))) is None:
            return
        if message.type in _RESPONSES and message.term == member.term:
            term.responses_s.setdefault(message.from_, []).append(now_s)
        self._note_quorum(member.id, term)

    def _note_quorum(self, leader_id: int, term: _Leadership) -> None:
        self._contacts_s[leader_id, leader_id] = self._schedule.now_s
        times = sorted(self._contacts_s.get((leader_id, i), -inf) for i in _voters(term.members))
        self.quorum_s = max(self.quorum_s, times[(len(times) - 1) // 2])

    def observe(self, member: Member, config: ServerConfig) -> None:
        """Check a member after one of its steps. Raises InvariantViolation."""
        if self._violation is not None:
            raise self._violation
        if not member.is_leader:
            return
        log, membership, now_s = member.log, member.membership, self._schedule.now_s
        if (term := self._terms.get((member.id, member.term))) is None:
            term = _Leadership(now_s, log.committed, membership.members(), membership.changes)
            self._terms[member.id, member.term] = term
        first, term.checked_index = term.checked_index + 1, log.last
        if first <= term.checked_index:
            for entry in log.between(first - 1, term.checked_index):
                if entry.type == EntryType.CONF_CHANGE and entry.term == member.term:
                    change = decode_conf_change(entry)
                    assert isinstance(change, ConfChange), change
                    self._check_entry(change, member.id, term, config)
        if term.changes != membership.changes:
            before = {each.id for each in term.members}
            term.changes, term.members = membership.changes, membership.members()
            term.listed_s |= {each.id: now_s for each in term.members if each.id not in before}
        if member.is_sole_voter:
            self._note_quorum(member.id, term)

    def _check_entry(
        self, change: ConfChange, leader_id: int, term: _Leadership, config: ServerConfig
    ) -> None:
        fields = json.loads(change.context or b"{}")
        target = next((each for each in term.members if each.id == change.node_id), None)
        if target is None:
            return  # The entry adds a member, or every member rejects the entry.
        tolerance_s = TOLERANCE_TICKS * config.heartbeat_ms / 1000
        # Raft remembers a response for up to one election timeout, and so does the reconciler.
        recent_s, now_s = 2 * config.election_ms / 1000 + tolerance_s, self._schedule.now_s
        responsive = {m.id for m in term.members if term.silence_s(m.id, now_s) <= recent_s}
        detail = f"leader {leader_id:x}, member {target.id:x}"
        if fields.get("automatic"):
            self.changes += 1
            needed_s = self._silence_needed_s(target, len(_voters(term.members)), config)
            silent_s = term.silence_s(target.id, now_s - tolerance_s) + tolerance_s
            if needed_s == inf:
                raise InvariantViolation("a removal without a cause", detail)
            if target.id == leader_id or silent_s < needed_s - tolerance_s:
                raise InvariantViolation(
                    "an early removal", f"{detail}: {silent_s:.2f}s of {needed_s}s"
                )
            if not _is_quorum((responsive | {leader_id}) - {target.id}, _voters(term.members)):
                raise InvariantViolation("a removal without a quorum", detail)
        elif fields.get("isPromote") and target.is_learner:
            self.changes += 1
            self.promotions += 1
            if target.id not in self._readers or target.id not in responsive:
                raise InvariantViolation(
                    "an early promotion", f"{detail}: it has not read, or is silent"
                )

    def _silence_needed_s(self, target: MemberInfo, voters: int, config: ServerConfig) -> float:
        election_s, periods = config.election_ms / 1000, [inf]
        may_shrink = target.is_learner or voters > config.min_cluster_size
        # A joining member that has crashed replaces the learner that it has added.
        is_replaceable = target.id in self.replaceable or not target.client_urls
        if is_replaceable or (may_shrink and target.id in self.retired):
            periods.append(REPLACE_TIMEOUTS * election_s)
        if may_shrink and config.remove_dead_members_after_s:
            periods.append(config.remove_dead_members_after_s)
        if target.is_learner:
            periods.append(ABANDONED_TIMEOUTS * election_s)
        return min(periods)

    def checked_decisions(self) -> AbstractContextManager[object]:
        """Return a context in which `observe` also reports the reconciler's wrong decisions."""
        plain_step_for, plain_replacement = reconciling.step_for, reconciling.replacement

        def step_for(cluster: Observed, member: MemberInfo) -> Step | None:
            if step := plain_step_for(cluster, member):
                self._violation = self._violation or _violation_in(step, cluster)
            return step

        def replacement(
            cluster: Observed, old: MemberInfo, applicant: Applicant, limit: int
        ) -> Step:
            step = plain_replacement(cluster, old, applicant, limit)
            self._violation = self._violation or _violation_in(step, cluster)
            return step

        return patch.multiple(
            reconciling,
            step_for=step_for,
            replacement=replacement,
            ABANDONED_TIMEOUTS=ABANDONED_TIMEOUTS,
        )


def _violation_in(step: Step, cluster: Observed) -> InvariantViolation | None:
    if step.action == reconciling.WAIT:
        return None
    voters, target = _voters(list(cluster.members)), step.member.id
    responsive = {each for each in voters if cluster.silent_s[each] < cluster.election_s}
    detail = f"{cluster.leader_id:x} decides on {step.action} for {target:x}: {cluster.silent_s}"
    if step.action != reconciling.PROMOTE:
        is_safe = _is_quorum(responsive - {target}, voters)
        return None if is_safe else InvariantViolation("a removal without a quorum", detail)
    if cluster.silent_s[target] >= cluster.election_s:
        return InvariantViolation("an early promotion", detail)
    if (links := cluster.links) is not None:
        pairs = [pair for each in responsive for pair in ((each, target), (target, each))]
        if any(other not in links.get(one, ()) for one, other in pairs):
            return InvariantViolation("a promotion without probed links", detail)
    # Only the successor of a dead voter, or the second voter, may be needed for the new quorum.
    dead_s = cluster.remove_after_s or inf
    is_swap = any(cluster.silent_s[i] >= dead_s or i in cluster.retired for i in voters)
    if len(voters) > 1 and not is_swap and not _is_quorum(responsive, voters | {target}):
        return InvariantViolation("a promotion without a quorum", detail)
    return None


def _voters(members: list[MemberInfo]) -> set[int]:
    return {member.id for member in members if not member.is_learner}


def _is_quorum(members: set[int], voters: set[int]) -> bool:
    return 2 * len(members & voters) > len(voters)
