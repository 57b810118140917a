"""The one history that all nodes must agree on, and the checks that need no internals of a node.

* A term has at most one leader.
* All nodes apply the same entry at an index.
* A read sees every entry that was committed before the read began.

A node's state machine is only its applied index, because the ledger has the state at every index.
"""

from bisect import bisect_right
from typing import NamedTuple

from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.types import (
    ConfChange,
    ConfChangeType,
    ConfState,
    Entry,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)
from petcd.wire.stamp import stamp_of
from sim.check.invariants import Invariants, InvariantViolation


class Members(NamedTuple):
    """The member list of the state machine. The ID of a removed member is never used again."""

    voters: frozenset[int] = frozenset()
    learners: frozenset[int] = frozenset()
    removed: frozenset[int] = frozenset()

    def after(self, change: ConfChange) -> Members:
        """Return the list after a change, which is the same list if a server would reject it."""
        voters, learners, removed = self
        member = {change.node_id}
        is_known = member <= voters | learners
        if change.type == ConfChangeType.ADD_NODE and not member <= removed:
            return Members(voters | member, learners - member, removed)
        if change.type == ConfChangeType.ADD_LEARNER_NODE and not (is_known or member <= removed):
            return Members(voters, learners | member, removed)
        if change.type == ConfChangeType.REMOVE_NODE and is_known and voters != member:
            return Members(voters - member, learners - member, removed | member)
        return self


class Applied(NamedTuple):
    """An entry, the member list after it, and the last stamp up to it."""

    entry: Entry
    members: Members
    stamp: bytes


class Ledger(Invariants):
    """Adds the history to the invariants, which observe only the nodes of the current core.

    Attributes:
        history: By index, starting with the empty state at index 0.
        commit_max: The highest commit index that any node has had.
        leaders: By term.
        is_old: Whether each node runs petcd 0.6.0. It is empty unless the group is mixed.
        last_reads: For each node, the highest read index that it has got.
    """

    def __init__(self, initial_members: int) -> None:
        super().__init__(initial_members=initial_members)
        self.history = [Applied(Entry(), Members(), b"")]
        self.commit_max = 0
        self.leaders: dict[int, int] = {}
        self.is_old: dict[int, bool] = {}
        self.last_reads: dict[int, int] = {}
        self.reads_answered = 0
        self._read_minimums: list[int] = []
        self._changes = [0]
        self._old_commits: dict[int, int] = {}  # the highest index of the old nodes, by term

    def report(self, violation: InvariantViolation) -> None:
        """Raise the violation at once, because the group may have no node that is observed."""
        raise violation

    def sent(self, member: int, message: Message) -> None:
        """Check a message before it leaves."""
        try:
            super().sent(member, message)
        except InvariantViolation:
            if not (self.is_old.get(member) and self._is_replaced(member, message)):
                raise

    def _is_replaced(self, member: int, message: Message) -> bool:
        """Return whether a message acknowledges entries that a later leader has replaced.

        petcd 0.6.0 sends such a message if both appends arrive before one write. The later leader's
        voters lack the entries, so the acknowledgement cannot be part of a majority.
        """
        durable = self.durable(member)
        last_term = durable.term_at(durable.last_index) or durable.base_term
        is_missing = message.type == MessageType.APP_RESP and message.index > durable.last_index
        return is_missing and last_term > message.term

    def has_committed(self, node_id: int, term: int, index: int) -> None:
        """Record a node's commit index. The invariants do not see what an old node commits."""
        self.commit_max = max(self.commit_max, index)
        if self.is_old.get(node_id):
            self._old_commits[term] = max(self._old_commits.get(term, 0), index)

    def _commit_term(self, index: int) -> int:
        old = (term for term, commit in self._old_commits.items() if commit >= index)
        return min([super()._commit_term(index), *old])

    def last_change(self, index: int) -> int:
        """Return the last membership change up to `index`, even if no observed node has it."""
        applied = self._changes[bisect_right(self._changes, index) - 1]
        return max(applied, super().last_change(index))

    def snapshot(self, index: int) -> Snapshot:
        """Return the snapshot at an applied index."""
        entry, members, _ = self.history[index]
        conf_state = ConfState(sorted(members.voters), sorted(members.learners))
        return Snapshot(metadata=SnapshotMetadata(conf_state, index, entry.term))

    def leads(self, node_id: int, term: int) -> None:
        """Check a node that is the leader of `term`."""
        other_id = self.leaders.setdefault(term, node_id)
        if other_id != node_id:
            detail = f"{node_id} and {other_id} in term {term}"
            raise InvariantViolation("two leaders in one term", detail)

    def apply(self, node_id: int, entry: Entry) -> ConfChange | None:
        """Check an entry that a node applies. Return its membership change, if that is valid."""
        _, members, stamp = self.history[entry.index - 1]
        change = decode_conf_change(entry)
        if entry.index == len(self.history):
            after = members if change is None else members.after(change)
            self.history.append(Applied(entry, after, stamp_of(entry.data) or stamp))
            if change is not None:
                self._changes.append(entry.index)
        known = self.history[entry.index]
        if entry != known.entry:
            detail = f"{node_id} applies {entry}, others {known.entry}"
            raise InvariantViolation("members applied different entries", detail)
        return None if known.members == members else change

    def begin_read(self) -> bytes:
        """Return the context of a new read."""
        self._read_minimums.append(self.commit_max)
        return b"%d" % (len(self._read_minimums) - 1)

    def end_read(self, node_id: int, context: bytes, index: int) -> None:
        """Check the read index that a node has got."""
        minimum = self._read_minimums[int(context)]
        if index < minimum:
            detail = f"{node_id} reads at {index}, but {minimum} was committed before"
            raise InvariantViolation("a stale read", detail)
        self.reads_answered += 1
        self.last_reads[node_id] = max(index, self.last_reads.get(node_id, 0))
