"""The voters and learners of a cluster, and the quorum that follows from them.

A change affects one member, so the quorums before and after it overlap (section 4.1). As in etcd,
and unlike in the dissertation, a member uses a new configuration only once it has applied the
change. Two rules keep the configurations of competing members at most one change apart:

* A leader appends a change only after it has applied the previous one (`leader`). A log with two
  changes thus shows that the first is committed (`implied_commit`).
* A member campaigns only after it has applied every change that it knows to be committed (`node`).
"""

from collections.abc import Iterable

from petcd.core.raft.errors import broken
from petcd.core.raft.kinds import NONE, ConfChangeType, EntryType
from petcd.core.raft.types import ConfChange, ConfState, Entry


class Configuration:
    """An immutable configuration. It is empty until a new member has applied its first entry."""

    def __init__(self, voters: Iterable[int] = (), learners: Iterable[int] = ()) -> None:
        self.voters = frozenset(voters)
        self.learners = frozenset(learners)
        self.members = self.voters | self.learners
        self.quorum = len(self.voters) // 2 + 1

    def __repr__(self) -> str:
        return repr(self.to_state())

    def to_state(self) -> ConfState:
        """Return the configuration in its stored form."""
        return ConfState(sorted(self.voters), sorted(self.learners))

    def after(self, change: ConfChange) -> Configuration:
        """Return the configuration that results from `change`."""
        if change.type == ConfChangeType.UPDATE_NODE or change.node_id == NONE:
            return self
        member = {change.node_id}
        voters, learners = self.voters - member, self.learners - member
        if change.type == ConfChangeType.ADD_NODE:
            voters |= member
        elif change.type == ConfChangeType.ADD_LEARNER_NODE:
            learners |= member
        if not voters:
            broken(f"the change of member {change.node_id:x} leaves no voter")
        return Configuration(voters, learners)

    def is_quorum(self, members: Iterable[int]) -> bool:
        """Return whether `members` include a majority of the voters."""
        return len(self.voters.intersection(members)) >= self.quorum

    def reached_by_quorum(self, values: list[int]) -> int:
        """Return the highest value that a majority has reached, given the value of each voter."""
        return sorted(values)[-self.quorum]


def implied_commit(entries: list[Entry]) -> int:
    """Return the commit index that the membership changes among `entries` prove, or 0.

    A torn write can keep the entries, but lose the commit index that came with them. The bootstrap
    entries of term 1 prove nothing, because no leader has appended them one by one.
    """
    changes = [entry for entry in entries if entry.type != EntryType.NORMAL]
    return changes[-2].index if len(changes) > 1 and changes[-1].term > 1 else 0
