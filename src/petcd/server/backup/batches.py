"""The data that the event loop passes to the backup threads. Neither side modifies it later."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain

from petcd.core.raft.types import Entry
from petcd.server.backup.shared_view import SharedView
from petcd.storage.backup.records import Change
from petcd.storage.journal import Journal


@dataclass(frozen=True, slots=True)
class Moment:
    """A point between two Raft entries, and what the member knows about its wall-clock time.

    Attributes:
        index: The index of the last applied entry.
        revision: The store's revision after that entry.
        applied_ms: When the member noted this moment.
        current_ms: All entries that were committed before this time had been applied at the
            previous moment. 0 if the member has not confirmed that it is up to date.
        proposed_ms: The latest proposal time of the entries since the previous moment. 0 if one of
            them has no stamp.
        spread_ms: By how much the earliest of those proposal times precedes the latest.
    """

    index: int
    revision: int
    applied_ms: int
    current_ms: int
    proposed_ms: int
    spread_ms: int = 0


@dataclass(frozen=True, slots=True)
class Batch:
    """The writes of consecutive, completely applied entries, which end at `moment`.

    `revisions` has an item for each of `writes.others`: the store's revision after its entry.
    """

    writes: Journal
    revisions: list[int]
    moment: Moment

    @property
    def is_empty(self) -> bool:
        """Whether the entries changed nothing that a backup contains."""
        return not (self.writes.rows or self.writes.runs or self.writes.others)

    def flat_rows(self) -> Iterator[list[bytes]]:
        """Yield the rows of the `key` bucket in order, as lists of alternating keys and values."""
        start = 0
        for end, run in self.writes.runs:
            yield self.writes.rows[start:end]
            yield list(chain.from_iterable(run.rows()))
            start = end
        yield self.writes.rows[start:]

    def changes(self) -> list[Change]:
        """Return the writes to the other buckets, in order."""
        writes = zip(self.revisions, self.writes.others, strict=True)
        return [Change(revision, *write) for revision, write in writes]


@dataclass(frozen=True, slots=True)
class Base:
    """The member's whole state at `moment`.

    Attributes:
        view: The database at that moment. The receiver must close the view.
        entries: The most recent applied Raft entries.
        size_bytes: The size of the data (see `storage.data_size`).
    """

    timeline_id: int
    moment: Moment
    compact_revision: int
    view: SharedView
    entries: list[Entry]
    size_bytes: int
