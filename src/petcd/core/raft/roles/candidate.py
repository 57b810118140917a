"""Message handling for candidates and pre-candidates, which count votes until a leader emerges.

Source: Raft section 5.2, dissertation section 9.6 (pre-vote).
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.core import Raft
from petcd.core.raft.errors import ProposalDropped
from petcd.core.raft.kinds import NONE, STATE_NAMES, MessageType, StateType
from petcd.core.raft.logger import DEBUG, INFO
from petcd.core.raft.roles import follower
from petcd.core.raft.roles.election import ELECTION, campaign, poll
from petcd.core.raft.roles.replication import broadcast_append
from petcd.core.raft.tracking.quorum import VoteResult
from petcd.core.raft.types import Message

# The third campaign starts after two election timeouts, by which time every voter has campaigned.
_YIELDED_CAMPAIGNS: Final = 2


def step(r: Raft, m: Message) -> None:
    """Handle a message of the current term. May raise `ProposalDropped`.

    Only responses to the current campaign count: a node that has advanced from pre-candidate to
    candidate ignores pre-vote responses that arrive late.
    """
    kind = m.type
    pre = r.state == StateType.PRE_CANDIDATE
    if kind == MessageType.PROP:
        if r.logger.level <= INFO:
            r.logger.info(f"{r.id:x} no leader at term {r.term}; dropping proposal")
        raise ProposalDropped
    if kind == MessageType.APP:
        r.become_follower(m.term, m.from_)
        follower.handle_append(r, m)
    elif kind == MessageType.HEARTBEAT:
        r.become_follower(m.term, m.from_)
        follower.handle_heartbeat(r, m)
    elif kind == MessageType.SNAP:
        r.become_follower(m.term, m.from_)
        follower.handle_snapshot(r, m)
    elif kind == (MessageType.PRE_VOTE_RESP if pre else MessageType.VOTE_RESP):
        _count(r, m)
    elif kind == MessageType.TIMEOUT_NOW and r.logger.level <= DEBUG:
        r.logger.debug(
            f"{r.id:x} [term {r.term} state {STATE_NAMES[r.state]}] "
            f"ignored MsgTimeoutNow from {m.from_:x}"
        )


def _count(r: Raft, m: Message) -> None:
    result = poll(r, m.from_, m.type, not m.reject)
    if result == VoteResult.WON:
        if r.known_commit > r.log.last_index() and r.campaigns <= _YIELDED_CAMPAIGNS:
            return
        if r.state == StateType.PRE_CANDIDATE:
            campaign(r, ELECTION)
        else:
            r.become_leader()
            broadcast_append(r)
    elif result == VoteResult.LOST:
        r.become_follower(r.term, NONE)
