"""Tracks what each member can know about the leader's quorum, from the messages that it received.

A voter *confirms* term T at time t if the voter was in no later term than T at time t. If a
quorum confirms, no later leader had been elected by time t. A member learns of confirmations
only in these ways:

    its own term            the member itself
    a heartbeat response    the sender, at the time of sending
    a ReadIndex response    the leader at the time of sending, and the confirmations that it knew of

The simulated network carries this evidence beside the messages. The evidence does not depend on the
contexts and counters that the members use, and needs no second leader to be found insufficient.
"""

from collections import defaultdict

from petcd.core.raft.configuration import Configuration
from petcd.core.raft.kinds import MessageType
from petcd.core.raft.node import Node
from petcd.core.raft.types import Message
from sim.check.invariants import has_majorities
from sim.check.raft_state import Role, role_of

HeardFrom = dict[int, float]
"""Maps a voter to the latest time at which it is known to have confirmed the term."""


class Confirmations:
    """The evidence that each member has. All times are on the simulator's clock."""

    def __init__(self) -> None:
        self._known: defaultdict[int, dict[int, HeardFrom]] = defaultdict(dict)  # member, term
        # For each term, the leader's configurations, each with the time of its first use.
        self._configs: defaultdict[int, list[tuple[float, Configuration]]] = defaultdict(list)

    def follow(self, raft: Node, now_s: float) -> None:
        """Record the configuration of a leader, which determines its quorums."""
        if role_of(raft) == Role.LEADER:
            configs = self._configs[raft.term]
            if not configs or configs[-1][1] is not raft.state.config:
                configs.append((now_s, raft.state.config))

    def carried_by(self, message: Message, now_s: float) -> HeardFrom | None:
        """Return the evidence in a message that is being sent."""
        if message.type == MessageType.HEARTBEAT_RESP:
            return {message.from_: now_s}
        if message.type == MessageType.READ_INDEX_RESP:
            return {**self._known[message.from_].get(message.term, {}), message.from_: now_s}
        return None

    def received(self, message: Message, heard_from: HeardFrom) -> None:
        """Add the evidence in a message to the evidence of its receiver."""
        known = self._known[message.to].setdefault(message.term, {})
        for voter, time_s in heard_from.items():
            known[voter] = max(time_s, known.get(voter, time_s))

    def is_confirmed(self, member: int, terms: range, since_s: float) -> bool:
        """Whether `member` knows a quorum's confirmations at `since_s`, for one of `terms`.

        `terms` must start no earlier than the member's own term at `since_s`.
        """
        for term in reversed(self._configs):
            if term not in terms:
                continue
            known = self._known[member].get(term, {})
            heard_from = {member, *(voter for voter, time_s in known.items() if time_s >= since_s)}
            for first_s, config in reversed(self._configs[term]):
                if has_majorities(config, heard_from):
                    return True
                if first_s < since_s:
                    break
        return False
