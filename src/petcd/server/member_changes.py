"""Changes of the cluster's members, and of its leader, as clients ask for them.

    client -> strict check -> ConfChange in the log -> applied by every member -> the new list

The check before the proposal protects the quorum, as far as this member can tell; whether a change
is valid at all is decided when it is applied, alike on every member. Only the leader knows how far
a learner is, so a promotion travels to the leader over the peer port.
Source: etcd 3.5's server, with its texts in `api.errors`.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any

from petcd.api.service_host import Finish
from petcd.cluster import (
    MemberInfo,
    MemberUnknown,
    NotALearner,
    format_id,
    member_id,
    promotion,
)
from petcd.cluster.quorum_check import (
    checked_with,
    may_add_voter,
    may_promote,
    may_remove_voter,
    quorum,
    voters_of,
)
from petcd.member.errors import (
    BadLeaderTransferee,
    LearnerNotReady,
    NoLeader,
    NotEnoughStarted,
    NotLeader,
    TimedOut,
    TransferTimedOut,
    Unhealthy,
)
from petcd.raft.kinds import NONE
from petcd.raft.types import ConfChange, ConfChangeType
from petcd.server.log import LogLines
from petcd.server.loop_and_clocks import Environment
from petcd.server.network import PeerCalls
from petcd.server.runtime import Runtime

# How long a peer must have been connected to count as healthy; etcd's.
HEALTH_INTERVAL_S = 5.0
# A learner is in sync when it holds this part of the leader's log; etcd's.
READY_SHARE = 0.9
RETRY_S = 0.05
PROMOTE_PATH = "/members/promote/"
NO_MEMBER = "membership: ID not found"
NOT_READY = "etcdserver: can only promote a learner member which is in sync with leader"
NOT_A_LEARNER = "membership: can only promote a learner member"


class MemberChanges:
    """See `petcd.api.service_host.MemberChanges`."""

    def __init__(
        self,
        *,
        runtime: Runtime,
        environment: Environment,
        calls: PeerCalls,
        log: LogLines,
        strict: bool,
        tick_s: float,
        election_timeout_s: float,
        request_timeout_s: float,
    ) -> None:
        self.promotions_total = 0
        self.promotions_failed: dict[str, int] = {}
        self._runtime = runtime
        self._member = runtime.member
        self._membership = runtime.member.membership
        self._connections = runtime.connections
        self._loop = environment.loop
        self._wall_ns = environment.wall_ns
        self._calls = calls
        self._log = log
        self._strict = strict
        self._tick_s = tick_s
        self._election_timeout_s = election_timeout_s
        self._timeout_s = request_timeout_s

    # -- changes ------------------------------------------------------------------------------

    def add(self, peer_urls: Sequence[str], is_learner: bool, finish: Finish, context: Any) -> None:
        """Add a member that is to start afterwards; outcome: (the member, all members)."""
        added = MemberInfo(
            id=member_id(peer_urls, "", self._wall_ns() // 10**9),
            peer_urls=tuple(peer_urls),
            is_learner=is_learner,
        )

        def why_not() -> Exception | None:
            return self._why_not_add(is_learner) if self._strict else None

        kind = ConfChangeType.ADD_LEARNER_NODE if is_learner else ConfChangeType.ADD_NODE

        def applied(context: Any, outcome: object) -> None:
            finish(context, outcome if isinstance(outcome, Exception) else (added, outcome))

        self._propose(kind, added.id, added.to_json(), applied, context, why_not)

    def _why_not_add(self, is_learner: bool) -> Exception | None:
        members = self._membership.members()
        if not is_learner and not may_add_voter(members):
            return NotEnoughStarted()
        voters = voters_of(members)
        if len(voters) > 1 and self._healthy(voters) < quorum(len(voters) + 1):
            return Unhealthy()
        return None

    def remove(self, member_id: int, finish: Finish, context: Any) -> None:
        """Remove a member; outcome: the members left."""

        def why_not() -> Exception | None:
            return self._why_not_remove(member_id) if self._strict else None

        def propose(refusal: Exception | None = None) -> None:
            self._propose(ConfChangeType.REMOVE_NODE, member_id, b"", finish, context, why_not)

        to = self._successor() if member_id == self._member.leader_id else None
        if to is None or why_not() is not None:
            propose()
        else:
            # Nobody listens to a removed leader any more, so that it could not hand over then.
            self.transfer_leadership(to, self._election_timeout_s, propose)

    def _why_not_remove(self, member_id: int) -> Exception | None:
        known = self._membership.get(member_id)
        if known is not None and known.is_learner:
            return None
        members = self._membership.members()
        if not may_remove_voter(members, member_id):
            return NotEnoughStarted()
        # One who is down takes no part in deciding, and may go.
        if not self._connections.is_connected(member_id, self._loop.time()):
            return None
        voters = voters_of(members)
        if self._healthy(voters) - 1 < quorum(len(voters) - 1):
            return Unhealthy()
        return None

    def _healthy(self, voters: Sequence[MemberInfo]) -> int:
        since_s = self._loop.time() - HEALTH_INTERVAL_S
        return self._connections.count_connected([voter.id for voter in voters], since_s)

    def update(
        self, member_id: int, peer_urls: Sequence[str], finish: Finish, context: Any
    ) -> None:
        """Change a member's peer URLs; outcome: all members."""
        body = MemberInfo(id=member_id, peer_urls=tuple(peer_urls)).to_json()
        self._propose(ConfChangeType.UPDATE_NODE, member_id, body, finish, context, None)

    def _propose(
        self,
        kind: int,
        member_id: int,
        body: bytes,
        finish: Finish,
        context: Any,
        why_not: Callable[[], Exception | None] | None,
    ) -> None:
        """Propose a change, unless `why_not`, the check of the quorum, has something against it.

        A leader that has not applied all that its predecessor left, or has another change under
        way, or other voters than the check, drops a change and tells nobody. So it is proposed
        until its outcome is known, each time after a new check; without one only once. One that
        gets into the log twice is refused the second time; only URLs could go back to what they
        were. Behind the answer nothing more is proposed: who heard of a time-out may remove
        another member instead.
        """
        refusal = None if why_not is None else why_not()
        if refusal is not None:
            finish(context, refusal)
            return
        is_open = True
        asked: set[int] = set()

        def ended(context: Any, outcome: object) -> None:
            nonlocal is_open
            if is_open:
                is_open = False
                self._runtime.withdraw_changes(asked)
                finish(context, outcome)

        def propose() -> None:
            is_checked = self._strict and why_not is not None
            text = checked_with(body, self._membership.members()) if is_checked else body
            change = ConfChange(kind, member_id, text, self._runtime.next_request_id())
            asked.add(change.id)
            self._runtime.propose_change(change, ended, context)

        def again(why_not: Callable[[], Exception | None]) -> None:
            if is_open:
                if why_not() is None:
                    propose()
                self._loop.call_later(self._election_timeout_s, again, why_not)

        propose()
        if why_not is not None:
            self._loop.call_later(self._election_timeout_s, again, why_not)

    # -- promotion ----------------------------------------------------------------------------

    def promote(self, member_id: int, finish: Finish, context: Any) -> None:
        """Make a learner a voter, here or at the leader; outcome: all members."""

        def counted(context: Any, outcome: object) -> None:
            if isinstance(outcome, Exception):
                reason = type(outcome).__name__
                self.promotions_failed[reason] = self.promotions_failed.get(reason, 0) + 1
            else:
                self.promotions_total += 1
            finish(context, outcome)

        if self._member.is_leader:
            self.promote_as_leader(member_id, counted, context)
        else:
            until_s = self._loop.time() + self._timeout_s
            self._promote_elsewhere(member_id, until_s, counted, context)

    def promote_as_leader(self, member_id: int, finish: Finish, context: Any) -> None:
        """The same at the leader; NotLeader anywhere else."""

        def why_not() -> Exception | None:
            return self._why_not_promote(member_id)

        body = promotion(member_id)
        self._propose(ConfChangeType.ADD_NODE, member_id, body, finish, context, why_not)

    def _why_not_promote(self, member_id: int) -> Exception | None:
        member = self._member
        if not member.is_leader:
            return NotLeader()
        progress = member.node.raft.tracker.progress.get(member_id)
        if progress is None:
            return MemberUnknown(member_id, "not a member")
        if progress.match < member.node.raft.log.last_index() * READY_SHARE:
            return LearnerNotReady()
        if self._strict and not may_promote(self._membership.members()):
            return NotEnoughStarted()
        return None

    def _promote_elsewhere(
        self, member_id: int, until_s: float, finish: Finish, context: Any
    ) -> None:
        """Ask the leader, again and again while there is none or it does not answer."""
        left_s = until_s - self._loop.time()
        if left_s <= 0:
            finish(context, TimedOut() if self._member.leader_id else NoLeader())
            return
        if self._member.is_leader:
            self.promote_as_leader(member_id, finish, context)
            return

        def answered(status: int, body: bytes) -> None:
            outcome = read_promotion(member_id, status, body)
            if outcome is None:
                again()
            else:
                finish(context, outcome)

        def again() -> None:
            self._loop.call_later(
                RETRY_S, self._promote_elsewhere, member_id, until_s, finish, context
            )

        leader_id = self._member.leader_id
        if leader_id:
            self._calls.ask(leader_id, f"{PROMOTE_PATH}{member_id}", b"", left_s, answered)
        else:
            again()

    # -- the leader ---------------------------------------------------------------------------

    def move_leader(self, to: int, finish: Finish, context: Any) -> None:
        """Hand the lead to this member; outcome None once it leads."""
        if not self._member.is_leader:
            finish(context, NotLeader())
            return
        target = self._membership.get(to)
        if target is None or target.is_learner:
            finish(context, BadLeaderTransferee())
            return
        self.transfer_leadership(to, self._timeout_s, lambda outcome: finish(context, outcome))

    def transfer_leadership(
        self, to: int, timeout_s: float, done: Callable[[Exception | None], None]
    ) -> None:
        """Transfer the lead to a voter and wait until it leads; the leader need not be here."""
        started_s = self._loop.time()
        fields = {
            "local_member_id": format_id(self._member.id),
            "transferee_member_id": format_id(to),
        }
        self._log.info("leadership transfer starting", **fields)
        self._member.node.transfer_leader(to)
        self._runtime.schedule_cycle()

        def look() -> None:
            took_s = self._loop.time() - started_s
            if self._member.leader_id == to:
                self._log.info("leadership transfer finished", took=f"{took_s:.3f}s", **fields)
                done(None)
            elif took_s > timeout_s or self._has_given_up(to):
                done(TransferTimedOut())
            else:
                self._loop.call_later(self._tick_s, look)

        look()

    def _has_given_up(self, to: int) -> bool:
        """Whether raft has: it does after an election timeout, and leads on."""
        return self._member.is_leader and self._member.node.raft.lead_transferee != to

    def _successor(self, failed: int = NONE) -> int | None:
        """Who is to lead instead of the leader: we, if we may, else a voter we know well, and
        rather not the one that has just failed to."""
        voters = [m.id for m in voters_of(self._membership.members())]
        if not self._member.is_leader and self._member.id in voters:
            return self._member.id
        others = [voter for voter in voters if voter != self._member.leader_id]
        fresh = [voter for voter in others if voter != failed]
        return self._connections.longest_connected(fresh or others)

    def leave(self, done: Callable[[], None]) -> None:
        """Before a clean stop: somebody else leads, if there is somebody.

        Raft gives a transfer up after one election timeout, as when its one message is lost; then
        another member gets its chance. Waiting longer, when all members of a cluster are stopped at
        once, would only hold up the last one.
        """
        patience_s = min(self._timeout_s, 2 * self._election_timeout_s)
        self._leave(self._successor(), self._loop.time() + patience_s, done)

    def _leave(self, to: int | None, until_s: float, done: Callable[[], None]) -> None:
        member = self._member
        left_s = until_s - self._loop.time()
        is_needed = member.is_leader and not member.is_removed and not self._runtime.is_stopped
        if to is None or left_s <= 0 or not is_needed:
            done()
            return

        def over(refusal: Exception | None) -> None:
            if refusal is not None:
                self._log.warn("leadership transfer failed", error=type(refusal).__name__)
                self._leave(self._successor(to), until_s, done)
            else:
                done()

        self.transfer_leadership(to, left_s, over)


def read_promotion(member_id: int, status: int, body: bytes) -> object | None:
    """What the leader said of a promotion: the members, a refusal, or None to ask again."""
    text = body.decode("utf-8", "replace")
    if status == 404 and NO_MEMBER in text:  # a proxy between the members says 404, too
        return MemberUnknown(member_id, "not a member")
    if status == 412 and NOT_READY in text:
        return LearnerNotReady()
    if status == 412 and NOT_A_LEARNER in text:
        return NotALearner(member_id, "not a learner")
    if status != 200:
        return None
    try:
        return [MemberInfo.from_json(json.dumps(fields).encode()) for fields in json.loads(body)]
    except (ValueError, TypeError, AttributeError, RecursionError):
        return None


def say_promotion(outcome: object) -> tuple[int, bytes]:
    """The leader's answer to a promotion that was asked over the peer port: (status, body)."""
    if isinstance(outcome, list):
        return 200, b"[" + b",".join([member.to_json() for member in outcome]) + b"]\n"
    if isinstance(outcome, MemberUnknown):
        return 404, f"{NO_MEMBER}\n".encode()
    if isinstance(outcome, LearnerNotReady):
        return 412, f"{NOT_READY}\n".encode()
    if isinstance(outcome, NotALearner):
        return 412, f"{NOT_A_LEARNER}\n".encode()
    if isinstance(outcome, TimedOut):
        return 408, b"etcdserver: request timed out\n"
    return 500, b"Internal Server Error\n"
