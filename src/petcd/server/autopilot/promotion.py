"""Promotes this member after it has joined a cluster with `--join` and caught up.

The learner requests its own promotion, because only the learner knows that it has applied the
entries that it acknowledged. No member promotes another member automatically, so a learner that an
operator added remains a learner. The steps are in `server.start.joining`.
"""

from collections.abc import Awaitable, Callable

from petcd.core.cluster import format_id
from petcd.core.member import Member
from petcd.server.autopilot.actions import Actions
from petcd.server.cycle.linear_reads import LinearReads
from petcd.server.start.joining import Joining

# Calls its argument with a callback, and returns an awaitable of the value passed to that callback.
Wait = Callable[[Callable[[Callable[[object], None]], None]], Awaitable[object]]


class Promotion:
    """The promotion of this member from learner to voter."""

    def __init__(self, member: Member, reads: LinearReads, actions: Actions) -> None:
        self._member = member
        self._reads = reads
        self._promoted = actions.declare("promote-learner", "this member is now a voting member")

    async def run(self, joining: Joining, wait: Wait) -> None:
        """Return when this member is no longer a learner. Raises ConfigError."""
        if await joining.promote(_LocalLearner(self._member, self._reads, wait)):
            reason = "the member was started with --join and has caught up"
            self._promoted.record(reason, member_id=format_id(self._member.id))


class _LocalLearner:
    """This member, as a `joining.Learner`."""

    def __init__(self, member: Member, reads: LinearReads, wait: Wait) -> None:
        self.id = member.id
        self._membership = member.membership
        self._reads = reads
        self._wait = wait

    def is_learner(self) -> bool:
        local = self._membership.local
        return local is not None and local.is_learner

    async def catch_up(self) -> bool:
        def read(done: Callable[[object], None]) -> None:
            self._reads.read(lambda _, rejection: done(rejection), None)

        return await self._wait(read) is None
