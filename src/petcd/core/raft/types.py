"""The values that Raft stores and sends.

The log, the messages and the WAL share entries, so nothing modifies an entry after its creation.
IDs, terms and indexes are unsigned 64-bit integers on the wire, and 0 means none.
"""

from dataclasses import dataclass, field

from petcd.core.raft.kinds import MESSAGE_TYPE_NAMES, ConfChangeType, EntryType, MessageType

__all__ = [
    "ConfChange",
    "ConfChangeType",
    "ConfState",
    "Entry",
    "EntryType",
    "HardState",
    "Message",
    "MessageType",
    "ReadState",
    "Snapshot",
    "SnapshotMetadata",
    "payloads_size",
]


# The classes that every write creates are no dataclasses, whose constructors mypyc cannot compile.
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


def payloads_size(entries: list[Entry]) -> int:
    """Return the total length of the entries' data."""
    return sum([len(entry.data) for entry in entries])


class HardState:
    """The term, the vote and the commit index, which the WAL stores in one record."""

    __slots__ = ("commit", "term", "vote")

    def __init__(self, term: int = 0, vote: int = 0, commit: int = 0) -> None:
        self.term = term
        self.vote = vote
        self.commit = commit

    def is_empty(self) -> bool:
        """Return whether this is the state of a member that has never stored one."""
        return self.term == 0 and self.vote == 0 and self.commit == 0

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, HardState):
            return NotImplemented
        return (self.term, self.vote, self.commit) == (other.term, other.vote, other.commit)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"HardState(term={self.term}, vote={self.vote}, commit={self.commit})"


class Message:
    """A message between members. `contributing/raft-protocol.md` lists the fields of each type."""

    __slots__ = (
        "commit",
        "context",
        "entries",
        "from_",
        "index",
        "log_term",
        "reject",
        "reject_hint",
        "snapshot",
        "term",
        "to",
        "type",
    )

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

    def _fields(self) -> dict[str, object]:
        return {
            "to": self.to,
            "from_": self.from_,
            "term": self.term,
            "log_term": self.log_term,
            "index": self.index,
            "entries": self.entries,
            "commit": self.commit,
            "reject": self.reject,
            "reject_hint": self.reject_hint,
            "context": self.context,
            "snapshot": self.snapshot,
        }

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Message):
            return NotImplemented
        return self.type == other.type and self._fields() == other._fields()

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={value!r}" for name, value in self._fields().items() if value)
        return f"{MESSAGE_TYPE_NAMES.get(self.type, self.type)}({shown})"


@dataclass
class ConfState:
    """A configuration in the form in which snapshots and the WAL store it."""

    voters: list[int] = field(default_factory=list)
    learners: list[int] = field(default_factory=list)


@dataclass
class SnapshotMetadata:
    """The last entry that a snapshot includes, and the configuration after that entry."""

    conf_state: ConfState = field(default_factory=ConfState)
    index: int = 0
    term: int = 0


@dataclass
class Snapshot:
    """The state machine at `metadata.index`. `data` is opaque."""

    data: bytes = field(default=b"", repr=False)
    metadata: SnapshotMetadata = field(default_factory=SnapshotMetadata)


@dataclass
class ReadState:
    """The read that `context` identifies may be served once the log is applied up to `index`."""

    index: int
    context: bytes


@dataclass
class ConfChange:
    """A change of one member. Raft interprets neither `context` nor the request's `id`."""

    type: int = 0
    node_id: int = 0
    context: bytes = b""
    id: int = 0
