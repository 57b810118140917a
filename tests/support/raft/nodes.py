"""Puts a Raft node in a given state."""

from petcd.core.raft.configuration import Configuration
from petcd.core.raft.follower import Follower
from petcd.core.raft.kinds import NONE
from petcd.core.raft.log import Log
from petcd.core.raft.node import Node
from petcd.core.raft.state import State
from petcd.core.raft.types import ConfState, HardState


def restarted_node(member_id: int, log: Log, held: HardState, members: ConfState) -> Node:
    """Return a node that has found this state on its disk. Its election timeout is 10 ticks."""
    state = State(
        id=member_id,
        term=held.term,
        vote=held.vote,
        log=log,
        config=Configuration(members.voters, members.learners),
        election_ticks=10,
        pre_vote=True,
        random=lambda limit: 0,
    )
    return Node(state)


def follow_in_next_term(node: Node, leader_id: int = NONE) -> None:
    """Change a node's term and role, as a message of the next term does."""
    node.state.enter_term(node.term + 1)
    node.role = Follower(node.state)
    node.role.leader_id = leader_id
