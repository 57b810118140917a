"""Reads a Raft node for the checks, without the methods whose results they check."""

from enum import Enum, auto

from petcd.core.raft.candidate import Candidate
from petcd.core.raft.follower import Follower
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.log import Log
from petcd.core.raft.node import Node


class Role(Enum):
    """A node's role, which tells the two kinds of candidate apart."""

    FOLLOWER = auto()
    PRE_CANDIDATE = auto()
    CANDIDATE = auto()
    LEADER = auto()


def role_of(node: Node) -> Role:
    """Return a node's current role."""
    role = node.role
    if isinstance(role, Candidate):
        return Role.PRE_CANDIDATE if role.is_pre_vote else Role.CANDIDATE
    return Role.FOLLOWER if isinstance(role, Follower) else Role.LEADER


def term_at(log: Log, index: int) -> int:
    """Return the term at an index, or -1 if the log does not know it."""
    return log.term(index) if log.compacted <= index <= log.last else -1


def has_change(log: Log, after: int, last: int) -> bool:
    """Return whether the log has a membership change in (after, last]."""
    return any(entry.type != EntryType.NORMAL for entry in log.between(after, last))
