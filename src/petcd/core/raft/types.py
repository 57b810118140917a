"""Raft's data types: entries, messages, states, snapshots and configuration changes.

This module has no codec. The caller encodes and decodes messages outside this package, so a change
of encoding never affects the algorithm. Treat all objects as immutable once they are passed in or
out: the log, messages and storage share entries, and this package makes no defensive copies.

IDs, terms and indexes are unsigned 64-bit integers on the wire and plain ints here. 0 means "none".
"""

from __future__ import annotations

from typing import Final

from petcd.core.raft.kinds import (
    CONF_CHANGE_TRANSITION_NAMES,
    CONF_CHANGE_TYPE_NAMES,
    ENTRY_TYPE_NAMES,
    LOCAL_APPEND_THREAD,
    LOCAL_APPLY_THREAD,
    MESSAGE_TYPE_NAMES,
    NO_LIMIT,
    NONE,
    STATE_NAMES,
    ConfChangeTransition,
    ConfChangeType,
    EntryType,
    MessageType,
    ReadOnlyOption,
    SnapshotStatus,
    StateType,
)

__all__ = [
    "CONF_CHANGE_TRANSITION_NAMES",
    "CONF_CHANGE_TYPE_NAMES",
    "ENTRY_TYPE_NAMES",
    "LOCAL_APPEND_THREAD",
    "LOCAL_APPLY_THREAD",
    "MESSAGE_TYPE_NAMES",
    "NONE",
    "NO_LIMIT",
    "STATE_NAMES",
    "ConfChange",
    "ConfChangeSingle",
    "ConfChangeTransition",
    "ConfChangeType",
    "ConfChangeV2",
    "ConfState",
    "Entry",
    "EntryType",
    "HardState",
    "Message",
    "MessageType",
    "ReadOnlyOption",
    "ReadState",
    "Snapshot",
    "SnapshotMetadata",
    "SnapshotStatus",
    "SoftState",
    "StateType",
]


class Entry:
    """A log entry. `data` is opaque. A new leader's first entry has empty data."""

    __slots__ = ("data", "index", "term", "type")

    def __init__(self, type: int = 0, term: int = 0, index: int = 0, data: bytes = b"") -> None:
        self.type = type
        self.term = term
        self.index = index
        self.data = data

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Entry):
            return NotImplemented
        return (
            self.index == other.index
            and self.term == other.term
            and self.type == other.type
            and self.data == other.data
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"Entry(type={self.type}, term={self.term}, index={self.index}, data={self.data!r})"


class HardState:
    """The term, vote and commit index. Persist the term and vote before sending messages.

    The commit index may be persisted later.
    """

    __slots__ = ("commit", "term", "vote")

    def __init__(self, term: int = 0, vote: int = 0, commit: int = 0) -> None:
        self.term = term
        self.vote = vote
        self.commit = commit

    def is_empty(self) -> bool:
        """Return whether the term, vote and commit index are all 0, as on a node that has never
        stored a hard state."""
        return self.term == 0 and self.vote == 0 and self.commit == 0

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, HardState):
            return NotImplemented
        return (self.term, self.vote, self.commit) == (other.term, other.vote, other.commit)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"HardState(term={self.term}, vote={self.vote}, commit={self.commit})"


class SoftState:
    """Volatile state, which is not persisted: the leader's ID (0 = none) and this node's role."""

    __slots__ = ("lead", "state")

    def __init__(self, lead: int, state: int) -> None:
        self.lead = lead
        self.state = state

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, SoftState):
            return NotImplemented
        return self.lead == other.lead and self.state == other.state

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"SoftState(lead={self.lead:x}, state={STATE_NAMES[self.state]})"


class ConfState:
    """A configuration as stored in a snapshot. It is joint if `voters_outgoing` is not empty.

    `learners_next` lists the outgoing voters that become learners when the joint configuration
    ends. `auto_leave` means that Raft leaves the joint configuration automatically, as soon as it
    can.
    """

    __slots__ = ("auto_leave", "learners", "learners_next", "voters", "voters_outgoing")

    def __init__(
        self,
        voters: list[int] | None = None,
        learners: list[int] | None = None,
        voters_outgoing: list[int] | None = None,
        learners_next: list[int] | None = None,
        auto_leave: bool = False,
    ) -> None:
        self.voters: list[int] = [] if voters is None else voters
        self.learners: list[int] = [] if learners is None else learners
        self.voters_outgoing: list[int] = [] if voters_outgoing is None else voters_outgoing
        self.learners_next: list[int] = [] if learners_next is None else learners_next
        self.auto_leave = auto_leave

    def is_equivalent(self, other: ConfState) -> bool:
        """Return whether this `ConfState` and `other` describe the same configuration, ignoring the
        order of IDs."""
        return (
            sorted(self.voters) == sorted(other.voters)
            and sorted(self.learners) == sorted(other.learners)
            and sorted(self.voters_outgoing) == sorted(other.voters_outgoing)
            and sorted(self.learners_next) == sorted(other.learners_next)
            and self.auto_leave == other.auto_leave
        )

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ConfState):
            return NotImplemented
        return (
            self.voters == other.voters
            and self.learners == other.learners
            and self.voters_outgoing == other.voters_outgoing
            and self.learners_next == other.learners_next
            and self.auto_leave == other.auto_leave
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return (
            f"ConfState(voters={self.voters}, learners={self.learners}, "
            f"voters_outgoing={self.voters_outgoing}, learners_next={self.learners_next}, "
            f"auto_leave={self.auto_leave})"
        )


class SnapshotMetadata:
    """The index and term of the last entry that a snapshot covers, and the Raft configuration
    (voters and learners) at that index."""

    __slots__ = ("conf_state", "index", "term")

    def __init__(self, conf_state: ConfState | None = None, index: int = 0, term: int = 0) -> None:
        self.conf_state: ConfState = ConfState() if conf_state is None else conf_state
        self.index = index
        self.term = term

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, SnapshotMetadata):
            return NotImplemented
        return (
            self.index == other.index
            and self.term == other.term
            and self.conf_state == other.conf_state
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"SnapshotMetadata({self.conf_state}, index={self.index}, term={self.term})"


class Snapshot:
    """The state machine's state at `metadata.index`. `data` is opaque."""

    __slots__ = ("data", "metadata")

    def __init__(self, data: bytes = b"", metadata: SnapshotMetadata | None = None) -> None:
        self.data = data
        self.metadata: SnapshotMetadata = SnapshotMetadata() if metadata is None else metadata

    def is_empty(self) -> bool:
        """Return whether this is the empty snapshot, whose index is 0."""
        return self.metadata.index == 0

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Snapshot):
            return NotImplemented
        return self.data == other.data and self.metadata == other.metadata

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"Snapshot(data={len(self.data)} bytes, {self.metadata})"


class ReadState:
    """The result of a ReadIndex request. `context` identifies the read, which the caller may serve
    once it has applied the log up to `index`."""

    __slots__ = ("context", "index")

    def __init__(self, index: int, context: bytes) -> None:
        self.index = index
        self.context = context

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ReadState):
            return NotImplemented
        return self.index == other.index and self.context == other.context

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"ReadState(index={self.index}, context={self.context!r})"


_MESSAGE_FIELDS: Final = (
    "commit",
    "context",
    "entries",
    "from_",
    "index",
    "log_term",
    "reject",
    "reject_hint",
    "responses",
    "snapshot",
    "term",
    "to",
    "type",
    "vote",
)


class Message:
    """A message between nodes, or between a node and its storage threads.

    Attributes:
        from_: The sender's ID.
        to: The receiver's ID.
        term: The sender's term, or 0 in messages forwarded to the leader (PROP, READ_INDEX).
        index: With `log_term`, a log position. In APP, the entry before `entries`. In APP_RESP,
            the acknowledged entry, or the rejected one if `reject` is set. In a vote request,
            the sender's last entry.
        commit: The leader's commit index. In HEARTBEAT, it is capped at the receiver's match index.
        vote: Set only in STORAGE_APPEND.
        reject_hint: With `log_term`, the follower's guess of where the logs match.
        context: Opaque data that a heartbeat response echoes. In APP, see `history`.
        responses: The messages to deliver once a storage write completes.
    """

    __slots__ = _MESSAGE_FIELDS

    def __init__(
        self,
        type: int,
        to: int = 0,
        from_: int = 0,
        term: int = 0,
        log_term: int = 0,
        index: int = 0,
        entries: list[Entry] | None = None,
        commit: int = 0,
        reject: bool = False,
        reject_hint: int = 0,
        context: bytes = b"",
        snapshot: Snapshot | None = None,
        vote: int = 0,
        responses: list[Message] | None = None,
    ) -> None:
        self.type = type
        self.to = to
        self.from_ = from_
        self.term = term
        self.log_term = log_term
        self.index = index
        self.entries: list[Entry] = [] if entries is None else entries
        self.commit = commit
        self.reject = reject
        self.reject_hint = reject_hint
        self.context = context
        self.snapshot = snapshot
        self.vote = vote
        self.responses: list[Message] = [] if responses is None else responses

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Message):
            return NotImplemented
        return all(getattr(self, name) == getattr(other, name) for name in _MESSAGE_FIELDS)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        """Show the fields that are set, in wire order, for test failure output."""
        parts = [f"{self.from_:x}->{self.to:x} {MESSAGE_TYPE_NAMES[self.type]}"]
        for name in ("term", "log_term", "index", "commit", "reject", "reject_hint", "vote"):
            value = getattr(self, name)
            if value:
                parts.append(f"{name}={value}")
        if self.entries:
            parts.append(f"entries={self.entries}")
        if self.context:
            parts.append(f"context={self.context!r}")
        if self.snapshot is not None:
            parts.append(f"snapshot={self.snapshot}")
        if self.responses:
            parts.append(f"responses={self.responses}")
        return f"<{' '.join(parts)}>"


class ConfChangeSingle:
    """One operation of a `ConfChangeV2`. An operation whose node ID is 0 was cancelled by the
    application and is skipped."""

    __slots__ = ("node_id", "type")

    def __init__(self, type: int = 0, node_id: int = 0) -> None:
        self.type = type
        self.node_id = node_id

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ConfChangeSingle):
            return NotImplemented
        return self.type == other.type and self.node_id == other.node_id

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"{CONF_CHANGE_TYPE_NAMES[self.type]}({self.node_id:x})"


class ConfChangeV2:
    """A configuration change with any number of operations.

    An empty change makes the group leave its joint configuration. `context` is opaque and is passed
    to the application with the entry.
    """

    __slots__ = ("changes", "context", "transition")

    def __init__(
        self,
        transition: int = 0,
        changes: list[ConfChangeSingle] | None = None,
        context: bytes = b"",
    ) -> None:
        self.transition = transition
        self.changes: list[ConfChangeSingle] = [] if changes is None else changes
        self.context = context

    def as_v2(self) -> ConfChangeV2:
        """Return this change, which is already a `ConfChangeV2`."""
        return self

    def leaves_joint(self) -> bool:
        """Return whether this is the empty change, which leaves the joint configuration."""
        return self.transition == ConfChangeTransition.AUTO and not self.changes

    def uses_joint(self) -> bool:
        """Return whether the change requests joint consensus or has more than one operation."""
        return self.transition != ConfChangeTransition.AUTO or len(self.changes) > 1

    def leaves_automatically(self) -> bool:
        """Return whether Raft automatically ends the joint consensus that this change starts."""
        return self.transition != ConfChangeTransition.JOINT_EXPLICIT

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ConfChangeV2):
            return NotImplemented
        return (
            self.transition == other.transition
            and self.changes == other.changes
            and self.context == other.context
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"ConfChangeV2({self.transition}, {self.changes}, {self.context!r})"


class ConfChange:
    """The legacy configuration change, with exactly one operation. The application sets `id`."""

    __slots__ = ("context", "id", "node_id", "type")

    def __init__(self, type: int = 0, node_id: int = 0, context: bytes = b"", id: int = 0) -> None:
        self.type = type
        self.node_id = node_id
        self.context = context
        self.id = id

    def as_v2(self) -> ConfChangeV2:
        """Convert this change to a `ConfChangeV2`."""
        return ConfChangeV2(0, [ConfChangeSingle(self.type, self.node_id)], self.context)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ConfChange):
            return NotImplemented
        return (
            self.type == other.type
            and self.node_id == other.node_id
            and self.context == other.context
            and self.id == other.id
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"ConfChange({self.type}, {self.node_id:x}, {self.context!r}, id={self.id:x})"
