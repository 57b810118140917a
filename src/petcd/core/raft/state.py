"""The state that a node has in every role, and its outboxes."""

from collections.abc import Callable

from petcd.core.raft.configuration import Configuration
from petcd.core.raft.kinds import NONE
from petcd.core.raft.log import Log
from petcd.core.raft.types import Message, ReadState


class State:
    """What the roles of one node share.

    Attributes:
        vote: The member for which this node has voted in `term`, or NONE.
        election_ticks: The minimum election timeout. A tick is one heartbeat interval.
        pre_vote: Whether an election starts with a pre-vote (section 9.6).
        random: Returns a random number that is at least 0 and less than its argument.
        outbox: The messages that may be sent at once.
        after_write: The messages that describe the term, the vote or the log. They are sent once
            the next write has made all three durable (section 3.8).
        reads: This member's own reads that have got their read index.
    """

    def __init__(
        self,
        *,
        id: int,
        term: int,
        vote: int,
        log: Log,
        config: Configuration,
        election_ticks: int,
        pre_vote: bool,
        random: Callable[[int], int],
    ) -> None:
        self.id = id
        self.term = term
        self.vote = vote
        self.log = log
        self.config = config
        self.election_ticks = election_ticks
        self.pre_vote = pre_vote
        self.random = random
        self.outbox: list[Message] = []
        self.after_write: list[Message] = []
        self.reads: list[ReadState] = []

    def enter_term(self, term: int) -> None:
        """Move to a later term, in which this node has not voted yet.

        The waiting messages are dropped, because the new term's leader may replace the entries that
        they describe before any write has stored those entries.
        """
        self.term, self.vote = term, NONE
        self.after_write = []
        if self.log.commit_before_term is None:
            self.log.commit_before_term = self.log.committed

    def message(self, kind: int, to: int) -> Message:
        """Return a new message from this node in its current term."""
        return Message(kind, to, self.id, self.term)
