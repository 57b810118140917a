"""The voter's side of an election: when it gives up on a leader, and whom it votes for."""

from typing import Final

from petcd.core.raft.kinds import NONE, MessageType
from petcd.core.raft.log import Log
from petcd.core.raft.state import State
from petcd.core.raft.types import Message

TRANSFER: Final = b"CampaignTransfer"
"""The context of a vote request whose sender the leader has told to campaign (section 3.10)."""


class ElectionTimer:
    """Expires after one to two election timeouts. The random length avoids split votes."""

    def __init__(self, state: State) -> None:
        self.elapsed = 0
        self._length = state.election_ticks + state.random(state.election_ticks)

    def tick(self) -> bool:
        """Advance the timer, and return whether it has expired."""
        self.elapsed += 1
        return self.elapsed >= self._length

    def restart(self) -> None:
        """Postpone the next election."""
        self.elapsed = 0


def is_up_to_date(request: Message, log: Log) -> bool:
    """Return whether a candidate's log is at least as up to date as `log` (section 3.6.1)."""
    return (request.log_term, request.index) >= (log.last_term, log.last)


def answer_vote_request(state: State, request: Message, leader_id: int) -> bool:
    """Respond to a vote or pre-vote request, and return whether this node has cast a real vote.

    A learner responds too, because its promotion may be committed without its knowledge.
    """
    is_pre_vote = request.type == MessageType.PRE_VOTE
    if request.term == state.term:
        is_undecided = state.vote == NONE and leader_id == NONE
        may_vote = is_undecided or state.vote == request.from_
    else:
        may_vote = is_pre_vote and request.term > state.term
    kind = MessageType.PRE_VOTE_RESP if is_pre_vote else MessageType.VOTE_RESP
    response = state.message(kind, request.from_)
    state.after_write.append(response)
    if not (may_vote and is_up_to_date(request, state.log)):
        response.reject = True
        return False
    if is_pre_vote:
        response.term = request.term
        return False
    state.vote = request.from_
    return True
