"""Decides which side stops when the leader has another history (`petcd.core.raft.history`).

The side without a quorum stops. The contradiction alone does not show which side that is, because
members also vote for a candidate of another history if its last term is later. A member therefore
first ignores the leader. A leader that needs this member for its quorum steps down, and the others
elect a leader among themselves. A leader that still leads the same term afterwards has a quorum,
so this member stops. The timer affects only who stops: no entry is accepted in either case.
"""

from collections.abc import Callable

from petcd.core.raft.errors import OtherHistory
from petcd.server.observability.log import LogLines

# A leader without a quorum steps down within two, and a follower campaigns within two more.
IGNORED_ELECTION_TIMEOUTS = 4


class Contradictions:
    """Remembers the last leader that contradicted this member. `leader_id` is 0 until then."""

    def __init__(
        self, now_s: Callable[[], float], election_timeout_s: float, log: LogLines
    ) -> None:
        self.leader_id = self._term = 0
        self._now_s, self._log = now_s, log
        self._ignored_s, self._until_s = IGNORED_ELECTION_TIMEOUTS * election_timeout_s, 0.0

    def is_ignoring(self) -> bool:
        """Whether the member must drop all messages from `leader_id`."""
        return self._now_s() < self._until_s

    def handle(self, error: OtherHistory, term: int) -> None:
        """Start ignoring the leader of `term`, or raise `error` if that has had no effect."""
        if (error.leader_id, term) != (self.leader_id, self._term):
            self.leader_id, self._term = error.leader_id, term
            self._until_s = self._now_s() + self._ignored_s
            self._log.error("ignoring a leader that has another history", error=str(error))
        elif not self.is_ignoring():
            raise error
