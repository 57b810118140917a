"""The role that collects votes for one election (section 3.4) or one pre-vote (section 9.6)."""

from petcd.core.raft.kinds import MessageType
from petcd.core.raft.state import State
from petcd.core.raft.types import Message
from petcd.core.raft.voting import ElectionTimer


class Candidate:
    """Asks all other voters when it is created.

    Attributes:
        term: The term that the node wants to lead. A pre-vote asks about the next term.
        votes: Whether each voter that has responded has granted its vote.
    """

    def __init__(self, state: State, *, is_pre_vote: bool, context: bytes = b"") -> None:
        self._state = state
        self.is_pre_vote = is_pre_vote
        self.term = state.term + 1 if is_pre_vote else state.term
        self.timer = ElectionTimer(state)
        self.votes: dict[int, bool] = {}
        kind, log = MessageType.PRE_VOTE if is_pre_vote else MessageType.VOTE, state.log
        for voter in sorted(state.config.voters - {state.id}):
            request = Message(kind, voter, state.id, self.term, log.last_term, log.last)
            request.context = context
            state.after_write.append(request)

    def count(self, response: Message) -> None:
        """Record a response, unless it belongs to another election or repeats a voter's answer."""
        kind = MessageType.PRE_VOTE_RESP if self.is_pre_vote else MessageType.VOTE_RESP
        if response.type == kind and (response.reject or response.term == self.term):
            self.votes.setdefault(response.from_, not response.reject)

    @property
    def has_won(self) -> bool:
        """Whether a majority has granted its votes."""
        return self._state.config.is_quorum([voter for voter, yes in self.votes.items() if yes])

    @property
    def has_lost(self) -> bool:
        """Whether the voters that have not rejected the request are no majority."""
        config = self._state.config
        return not config.is_quorum([each for each in config.voters if self.votes.get(each, True)])
