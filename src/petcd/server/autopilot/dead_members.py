"""Removes members that do not respond: replaced members, and members that stay dead.

Only the leader decides, because only the leader hears from every member. It measures a member's
silence in heartbeat intervals of its current term. A new leader therefore starts counting from
zero, and a leader that was suspended does not count the time of its suspension.

Each removal is an ordinary membership change. The leader drops the change if the voters have
changed since the decision (see `cluster.quorum_check`). The rules are in `cluster.joining`.
"""

from collections.abc import Callable

from petcd.core.cluster import ChangeRejected, MemberInfo, format_id
from petcd.core.cluster.joining import REPLACE_TIMEOUTS, Applicant, are_others_a_quorum, may_shrink
from petcd.core.member import Member
from petcd.core.member.errors import NotLeader
from petcd.server.autopilot.actions import Actions
from petcd.server.autopilot.gate import OFF, Gate
from petcd.server.config.settings import ServerConfig
from petcd.server.membership.member_changes import MemberChanges


class DeadMembers:
    """Tracks how long each member has been silent, and removes the members that are dead."""

    def __init__(
        self,
        *,
        member: Member,
        changes: MemberChanges,
        gate: Gate,
        actions: Actions,
        config: ServerConfig,
    ) -> None:
        self._member = member
        self._membership = member.membership
        self._changes = changes
        self._gate = gate
        self._replaced = actions.declare("replace-member", "removed the old ID of a member")
        self._removed = actions.declare("remove-dead-member", "removed a dead member")
        self._tick_s = config.heartbeat_ms / 1000
        self._election_s = config.election_ms / 1000
        self._remove_after_s = config.remove_dead_members_after_s
        self._voters_min = config.min_cluster_size
        self._term = 0
        # For each member: the ticks since its last response, or since the start of the term.
        self._silent_ticks: dict[int, int] = {}
        self._is_removing = False

    def tick(self) -> None:
        """Count the members' silence, and remove a dead member. Call this once per heartbeat."""
        member = self._member
        if not member.is_leader:
            return
        before = self._silent_ticks if member.term == self._term else {}
        self._term = member.term
        # Raft clears `recent_active` once per election timeout, so the count errs on the low side.
        self._silent_ticks = {
            peer: 0 if progress.recent_active else before.get(peer, 0) + 1
            for peer, progress in member.node.raft.tracker.progress.items()
        }
        if self._remove_after_s and not self._is_removing:
            for info in self._membership.members():
                if self._silent_s(info.id) >= self._remove_after_s and self._remove_dead(info):
                    return

    def replace(
        self, old_id: int, applicant: Applicant, done: Callable[[Exception | None], None]
    ) -> None:
        """Remove the member `old_id`, which has lost its data and is now `applicant`.

        `done` is called with None once the removal is applied, or with the reason for the failure.
        """
        old = self._membership.get(old_id)
        if old is None:
            done(None if self._membership.is_removed(old_id) else NotLeader())
            return

        def why_not() -> Exception | None:
            current = self._membership.get(old_id)
            if current is not None and not applicant.matches(current):
                return ChangeRejected(old_id, "its name or peer URLs differ from the new member's")
            if set(self._gate.blockers) - {old_id}:
                return ChangeRejected(old_id, OFF)
            return self._why_not_remove(old_id, REPLACE_TIMEOUTS * self._election_s)

        fields = self._describe(old)

        def removed(context: None, outcome: object) -> None:
            if isinstance(outcome, Exception):
                done(outcome)
                return
            reason = "a process with the same name and peer URLs, but without data, is joining"
            self._replaced.record(reason, **fields)
            done(None)

        self._changes.remove_checked(old_id, why_not, removed, None)

    def _remove_dead(self, dead: MemberInfo) -> bool:
        """Propose removing `dead` if the rules allow that. Return whether they do."""

        def why_not() -> Exception | None:
            current = self._membership.get(dead.id) or dead
            if not may_shrink(self._membership.members(), current, self._voters_min):
                return ChangeRejected(dead.id, "the cluster has its minimum size")
            if not self._gate.is_open:
                return ChangeRejected(dead.id, OFF)
            return self._why_not_remove(dead.id, self._remove_after_s)

        if why_not() is not None:
            return False
        fields = self._describe(dead)

        def removed(context: None, outcome: object) -> None:
            self._is_removing = False
            if not isinstance(outcome, Exception):
                reason = "the member has not responded for --remove-dead-members-after"
                self._removed.record(reason, **fields)

        self._is_removing = True
        self._changes.remove_checked(dead.id, why_not, removed, None)
        return True

    def _why_not_remove(self, member_id: int, silent_s_min: float) -> Exception | None:
        member = self._member
        if not member.is_primary or member.term != self._term:
            return NotLeader()
        if self._silent_s(member_id) < silent_s_min:
            why = f"the leader must not have heard from this ID for {silent_s_min:g}s"
            return ChangeRejected(member_id, why)
        responsive = [p for p in self._silent_ticks if self._silent_s(p) < self._election_s]
        if not are_others_a_quorum(self._membership.members(), member_id, responsive):
            return ChangeRejected(member_id, "the other responsive members are not a quorum")
        return None

    def _silent_s(self, member_id: int) -> float:
        if member_id == self._member.id:
            return 0.0
        return self._silent_ticks.get(member_id, 0) * self._tick_s

    def _describe(self, info: MemberInfo) -> dict[str, object]:
        return {
            "member_id": format_id(info.id),
            "member_name": info.name,
            "peer_urls": list(info.peer_urls),
            "silent_for": f"{self._silent_s(info.id):.1f}s",
        }
