"""Computes the next configuration: simple changes, and entering or leaving joint consensus.

    simple        (1 2 3)            + v4          -> (1 2 3 4)          at most one voter differs
    enter joint   (1 2 3)            + v4 r1 l2    -> (3 4)&&(1 2 3)     2 waits in learners_next
    leave joint   (3 4)&&(1 2 3)                   -> (3 4) learners=(2)

In the examples, `v4` adds voter 4, `r1` removes node 1, `l2` makes node 2 a learner, and a joint
configuration is written as `(incoming)&&(outgoing)`.

Two things determine a configuration: the role of each node in C_new, and the voters of C_old, of
which there are none outside joint consensus. Each operation computes these two, and `_build`
derives everything else from them, so the invariants in the `tracker` module hold by construction.

No operation modifies the tracker. The leader, not this module, decides when a change may be
proposed. etcd's traces contain the texts with which a well-formed change is rejected.

Source: Raft section 6, dissertation sections 4.1 to 4.3.
"""

from __future__ import annotations

from collections.abc import Iterable

from petcd.core.raft.errors import ConfChangeRejected
from petcd.core.raft.kinds import NONE, ConfChangeType
from petcd.core.raft.tracking.progress import Progress
from petcd.core.raft.tracking.quorum import JointVoters
from petcd.core.raft.tracking.tracker import GroupConfig, Tracker
from petcd.core.raft.types import ConfChangeSingle, ConfState

Configuration = tuple[GroupConfig, dict[int, Progress]]
Roles = dict[int, bool]
"""The nodes of C_new: True for a voter, and False for a learner."""


class Changer:
    """Computes new configurations from the current configuration in `tracker`, or raises
    `ConfChangeRejected`. `last_index` is the index of the last log entry."""

    __slots__ = ("last_index", "tracker")

    def __init__(self, tracker: Tracker, last_index: int) -> None:
        self.tracker = tracker
        self.last_index = last_index

    def simple(self, changes: Iterable[ConfChangeSingle]) -> Configuration:
        """Change at most one voter and any number of learners, without joint consensus."""
        voters = self.tracker.config.voters
        if voters.is_joint():
            raise ConfChangeRejected("can't apply simple config change in joint config")
        roles, kept = self._roles_after(changes)
        config, progress = self._build(roles, outgoing=set(), kept=kept)
        if len(voters.incoming ^ config.voters.incoming) > 1:
            raise ConfChangeRejected("more than one voter changed without entering joint config")
        return config, progress

    def enter_joint(self, auto_leave: bool, changes: Iterable[ConfChangeSingle]) -> Configuration:
        """Move from C_old to C_old,new. The changes apply to the incoming configuration."""
        voters = self.tracker.config.voters
        if voters.is_joint():
            raise ConfChangeRejected("config is already joint")
        if not voters.incoming:
            raise ConfChangeRejected("can't make a zero-voter config joint")
        roles, kept = self._roles_after(changes)
        outgoing = set(voters.incoming)
        return self._build(roles, outgoing=outgoing, kept=kept | outgoing, auto_leave=auto_leave)

    def leave_joint(self) -> Configuration:
        """Move from C_old,new to C_new. The nodes in `learners_next` become learners."""
        if not self.tracker.config.voters.is_joint():
            raise ConfChangeRejected("can't leave a non-joint config")
        roles, kept = self._roles_after([])
        return self._build(roles, outgoing=set(), kept=kept)

    def restore(self, state: ConfState) -> Configuration:
        """Build the configuration that `state` describes, with new progress for every node.

        If `state` violates an invariant, the result differs from it. The caller compares the two.
        """
        roles = dict.fromkeys(state.voters, True)
        roles.update(dict.fromkeys(state.learners + state.learners_next, False))
        outgoing = set(state.voters_outgoing)
        if not roles and not outgoing:
            return GroupConfig(), {}
        return self._build(roles, outgoing=outgoing, kept=set(), auto_leave=state.auto_leave)

    def _roles_after(self, changes: Iterable[ConfChangeSingle]) -> tuple[Roles, set[int]]:
        """Return C_new after `changes`, and the nodes that belonged to C_new throughout."""
        config = self.tracker.config
        kept = config.voters.incoming | config.learners | config.learners_next
        roles = {one: one in config.voters.incoming for one in self.tracker.progress if one in kept}
        for change in changes:
            node, kind = change.node_id, change.type
            if node == NONE:
                continue  # The application cancels a committed change by zeroing its node ID.
            if kind == ConfChangeType.ADD_NODE:
                roles[node] = True
            elif kind == ConfChangeType.ADD_LEARNER_NODE:
                roles[node] = False
            elif kind == ConfChangeType.REMOVE_NODE:
                roles.pop(node, None)
                kept.discard(node)
            elif kind != ConfChangeType.UPDATE_NODE:
                raise ConfChangeRejected(f"the change of node {node:x} has the unknown type {kind}")
        return roles, kept

    def _build(
        self, roles: Roles, *, outgoing: set[int], kept: set[int], auto_leave: bool = False
    ) -> Configuration:
        """Derive a configuration. Only the nodes in `kept` keep their replication progress."""
        incoming = {node for node, is_voter in roles.items() if is_voter}
        if not incoming:
            raise ConfChangeRejected("removed all voters")
        # A learner of C_new still votes while it belongs to C_old.
        learners = set(roles) - incoming
        config = GroupConfig(
            JointVoters(incoming, outgoing),
            learners=learners - outgoing,
            learners_next=learners & outgoing,
            auto_leave=auto_leave and bool(outgoing),
        )
        progress: dict[int, Progress] = {}
        for node in [*roles, *sorted(outgoing - set(roles))]:
            each = self.tracker.progress[node].copy() if node in kept else self._new_progress()
            each.is_learner = node in config.learners
            progress[node] = each
        return config, progress

    def _new_progress(self) -> Progress:
        """Create the progress of a newly added node. The leader's first append to the node starts
        at the last log entry.

        The node starts out as recently active. Otherwise CheckQuorum could make the leader step
        down before the new node had a chance to respond.
        """
        next_index = max(self.last_index, 1)
        return Progress(0, next_index, self.tracker.new_inflights(), recent_active=True)
