"""Quorum arithmetic: the committed index and the result of a vote.

A majority of n voters is n // 2 + 1. A joint configuration (dissertation section 4.3) has two sets
of voters and needs a majority of each. An empty set always counts as having a majority, so a joint
configuration with one empty set behaves like the other set alone.

    voters 1 2 3 4 5, acknowledged indexes 7 3 9 9 -      -> sorted 0 3 7 9 9 -> committed 7
                                                                        ^ n - (n // 2 + 1)

The functions are pure and do not depend on the log or on messages.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

INDEX_MAX: Final = (1 << 64) - 1
"""The committed index that is computed for an empty set of voters. A joint configuration uses the
lower of its two sets' committed indexes, so with this maximum value an empty set has no effect on
the result."""


class VoteResult:
    """Outcome of counting votes so far."""

    PENDING: Final = 1
    LOST: Final = 2
    WON: Final = 3


def majority_committed(voters: Collection[int], acked: Mapping[int, int]) -> int:
    """Return the largest index that a majority of `voters` has acknowledged. A voter that is
    missing from `acked` counts as having acknowledged index 0."""
    if not voters:
        return INDEX_MAX
    indexes = sorted([acked.get(voter, 0) for voter in voters])
    return indexes[(len(indexes) - 1) // 2]


def majority_vote(voters: Collection[int], votes: Mapping[int, bool]) -> int:
    """Return the `VoteResult` for one set of voters: won, lost or pending."""
    if not voters:
        return VoteResult.WON
    granted = 0
    missing = 0
    for voter in voters:
        vote = votes.get(voter)
        if vote is None:
            missing += 1
        elif vote:
            granted += 1
    quorum = len(voters) // 2 + 1
    if granted >= quorum:
        return VoteResult.WON
    return VoteResult.PENDING if granted + missing >= quorum else VoteResult.LOST


class JointVoters:
    """The voters of a configuration: `incoming` and, during joint consensus, `outgoing`."""

    __slots__ = ("incoming", "outgoing")

    def __init__(self, incoming: set[int] | None = None, outgoing: set[int] | None = None) -> None:
        self.incoming: set[int] = set() if incoming is None else incoming
        self.outgoing: set[int] = set() if outgoing is None else outgoing

    def ids(self) -> set[int]:
        """Return the IDs of all incoming and outgoing voters."""
        return self.incoming | self.outgoing

    def is_joint(self) -> bool:
        """Return whether this is a joint configuration, which needs two majorities."""
        return bool(self.outgoing)

    def is_singleton(self) -> bool:
        """Return whether there is exactly one voter and the configuration is not joint."""
        return len(self.incoming) == 1 and not self.outgoing

    def committed_index(self, acked: Mapping[int, int]) -> int:
        """Return the largest index that a majority of the incoming voters and a majority of the
        outgoing voters have both acknowledged."""
        return min(
            majority_committed(self.incoming, acked), majority_committed(self.outgoing, acked)
        )

    def vote_result(self, votes: Mapping[int, bool]) -> int:
        """Return WON if won in both voter sets, LOST if lost in either, else PENDING."""
        first = majority_vote(self.incoming, votes)
        second = majority_vote(self.outgoing, votes)
        if first == second:
            return first
        if first == VoteResult.LOST or second == VoteResult.LOST:
            return VoteResult.LOST
        return VoteResult.PENDING

    def __str__(self) -> str:
        if self.outgoing:
            return f"{format_ids(self.incoming)}&&{format_ids(self.outgoing)}"
        return format_ids(self.incoming)


def format_ids(ids: Collection[int]) -> str:
    """Format IDs in ascending order, in hexadecimal and in parentheses: `(1 2 a)`."""
    return f"({' '.join([f'{one:x}' for one in sorted(ids)])})"
