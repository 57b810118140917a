"""Proposals that other members forward while the lead is handed over.

    follower --proposals--> old leader: takes none any more --kept, passed on--> new leader

Raft drops what reaches a leader that hands over, or a member that just voted for the next leader.
It is in no log then, so to pass it on once somebody leads is nothing but a slow network. Whoever
forwarded it must not give it up meanwhile: see `may_still_come`.

It does not start or watch a transfer. Source: Raft dissertation, section 3.10.
"""

from typing import Final

from petcd.member import Member
from petcd.raft.election import TRANSFER
from petcd.raft.kinds import NONE, MessageType
from petcd.raft.sizes import payloads_size
from petcd.raft.types import Message

# A transfer takes a few messages, or fails within an election timeout. What one sends is bounded,
# and how many do so is not.
KEPT_MAX: Final = 1_000
KEPT_BYTES_MAX: Final = 64 << 20


class LeadershipTransfer:
    """Knows whether the lead is being handed over, and keeps the proposals that came too late."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._term = -1  # the last one that began with a transfer, if any did
        self._kept: list[Message] = []
        self._kept_bytes = 0

    def hear(self, message: Message) -> None:
        """A message by which a transfer shows: the call to take over, or the vote it leads to."""
        if message.type == MessageType.TIMEOUT_NOW:
            self._term = message.term + 1
        elif message.context == TRANSFER:
            self._term = message.term

    @property
    def is_under_way(self) -> bool:
        """Whether somebody is about to lead in this member's place, or instead of its leader."""
        raft = self._member.node.raft
        return raft.lead_transferee != NONE or (raft.lead == NONE and raft.term == self._term)

    def keep(self, proposals: Message) -> bool:
        """Keep what raft has dropped for the next leader; False when none is about to lead, or when
        it is too much."""
        size = payloads_size(proposals.entries)
        is_full = len(self._kept) >= KEPT_MAX or self._kept_bytes + size > KEPT_BYTES_MAX
        if is_full or not self.is_under_way:
            return False
        self._kept.append(proposals)
        self._kept_bytes += size
        return True

    def take(self) -> list[Message]:
        """What was kept, once somebody leads or the transfer has failed."""
        if not self._kept or self.is_under_way:
            return []
        kept, self._kept, self._kept_bytes = self._kept, [], 0
        return kept

    def may_still_come(self, now_s: float, timeout_s: float) -> bool:
        """Whether what the last leader got may be on its way to the present one."""
        member = self._member
        return member.term == self._term and now_s - member.leader_since_s < timeout_s
