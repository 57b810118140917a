"""Buffers proposals that followers forward during a leadership transfer.

    follower --proposals--> old leader (accepts none) --buffered, then forwarded--> new leader

Raft drops a proposal that reaches a leader during a transfer, or a member that has just voted for
the next leader. A dropped proposal is in no log, so forwarding it once there is a leader is as safe
as a network delay. The follower that sent the proposal must not report it as failed when the leader
changes, because the old leader may still forward it (see `may_still_come`).

A proposal that is bound to its term is not forwarded. It is appended if the transfer fails, and
otherwise its sender proposes it again (see `lost_proposals`).

This module does not start or supervise transfers. Source: Raft dissertation, section 3.10.
"""

from petcd.core.member import Member
from petcd.core.raft.kinds import NONE, MessageType
from petcd.core.raft.types import Message, payloads_size
from petcd.core.raft.voting import TRANSFER

# Limits on the buffer of forwarded proposals. A transfer completes after a few messages or fails
# within an election timeout, and each follower forwards a bounded amount of data in that time. The
# buffer still needs limits because a cluster can have any number of followers.
KEPT_MAX = 1_000
KEPT_BYTES_MAX = 64 << 20


class LeadershipTransfer:
    """Tracks whether a leadership transfer is in progress, and buffers the proposals that Raft
    drops during the transfer."""

    def __init__(self, member: Member) -> None:
        self._member = member
        # The term that the new leader has (or will have) after the most recent leadership transfer,
        # or -1 if this member has seen no transfer.
        self._term = -1
        self._kept: list[Message] = []
        self._kept_bytes = 0

    def hear(self, message: Message) -> None:
        """If `message` is part of a leadership transfer, record the term that the new leader will
        have.

        Such a message is either a TimeoutNow or a vote request that is marked as a transfer.
        """
        if message.type == MessageType.TIMEOUT_NOW:
            self._term = message.term + 1
        elif message.context == TRANSFER:
            self._term = message.term

    @property
    def is_under_way(self) -> bool:
        """Whether a leadership transfer is in progress.

        Either this member is the leader and is transferring its leadership, or this member has
        entered the term that a transfer started and does not know that term's leader yet.
        """
        node = self._member.node
        return node.successor_id != NONE or (node.leader_id == NONE and self.has_started_term)

    @property
    def has_started_term(self) -> bool:
        """Whether the current term began with a leadership transfer, and not with an election."""
        return self._member.term == self._term

    def keep(self, proposals: Message) -> bool:
        """Buffer proposals that Raft dropped, for the next leader.

        Returns False if no transfer is in progress or the buffer is full.
        """
        size = payloads_size(proposals.entries)
        is_full = len(self._kept) >= KEPT_MAX or self._kept_bytes + size > KEPT_BYTES_MAX
        if is_full or not self.is_under_way:
            return False
        self._kept.append(proposals)
        self._kept_bytes += size
        return True

    def take(self) -> list[Message]:
        """Remove and return the buffered proposals once the transfer has completed or failed."""
        if not self._kept or self.is_under_way:
            return []
        kept, self._kept, self._kept_bytes = self._kept, [], 0
        return kept

    def may_still_come(self, now_s: float, timeout_s: float) -> bool:
        """Whether the previous leader may still be forwarding proposals to the current leader."""
        member = self._member
        return self.has_started_term and now_s - member.leader_since_s < timeout_s
