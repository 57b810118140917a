"""The backend interface: buckets of sorted keys, with one durable transaction at a time.

Writes from the state machines are buffered and are immediately visible to reads. A commit takes the
buffer as one batch, writes it in one synced transaction, and only then drops it from memory::

    put/delete --> overlay --begin_commit--> batch --write_commit--> disk
                      |                        |                       |
                      +---------------- get, scan ----------------------+     newest first

``begin_commit`` and ``end_commit`` run on the thread that owns the backend. ``write_commit`` may
run on another thread in between. Batches are atomic and become durable in order, so data and the
applied index that are written together stay consistent after a crash.

The buckets are etcd's, plus one that is specific to petcd. The keys of the ``b"key"`` bucket are
increasing revisions, which makes them cheap to append, but every bucket accepts keys in any order.

There is a single writer, so there are no read-write transactions or conflicts. The backend does not
interpret the contents of the buckets.
"""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from petcd.base.buckets import Buckets, Rows
from petcd.storage.checksums import Verifier
from petcd.storage.journal import Journal
from petcd.storage.overlay import Overlay
lazy from petcd.storage.reserve import Reserve

KEY: Final = b"key"
BUCKETS: Final = (
    KEY,
    b"meta",
    b"lease",
    b"alarm",
    b"cluster",
    b"members",
    b"members_removed",
    b"auth",
    b"authUsers",
    b"authRoles",
    b"v2",  # Specific to petcd: per-revision metadata for the v2 API.
)
# The buckets that rarely change, and that are read at startup before the WAL is applied.
SETTINGS: Final = (
    b"alarm", b"cluster", b"members", b"members_removed", b"auth", b"authUsers", b"authRoles",
)  # fmt: skip

# LMDB's maximum key length. LMDB also rejects empty keys.
KEY_BYTES_MAX: Final = 511
# Buckets keyed by user or role name. Their keys may exceed KEY_BYTES_MAX (see the `long_keys`
# module).
NAMED: Final = frozenset((b"authUsers", b"authRoles"))


class Batch:
    """The writes of one commit, by bucket. Created by ``begin_commit`` and opaque to callers."""

    __slots__ = ("growth_bytes", "operations", "overlays", "progress_bytes", "written")

    def __init__(self, overlays: dict[bytes, Overlay], operations: int) -> None:
        self.overlays = overlays
        self.operations = operations
        self.progress_bytes = 0  # the size of the rows that `write_commit` has processed so far
        self.growth_bytes = 0  # what those rows have added to the size of the data
        self.written = False


class View(Rows, Protocol):
    """A read-only view of the backend as of its last commit, for use in a worker thread."""

    def close(self) -> None:
        """Release the view. Idempotent and callable from any thread.

        This can be slow: closing the last view of a replaced file frees that file's disk space.
        """


class Backend(Buckets, Protocol):
    """A bucket store with buffered writes and atomic, durable commits.

    Call methods only on the thread that owns the backend (the event loop thread in a server),
    unless their docstring allows any thread. Keys can have up to KEY_BYTES_MAX bytes. Keys in the
    user and role buckets (NAMED) can be longer.
    """

    verifier: Verifier
    """Verifies every stored row that is read. Reads of corrupt rows raise BackendCorrupt."""
    journal: Journal | None
    """Receives every write, if continuous backup has attached a journal."""

    @property
    def reserve(self) -> Reserve:
        """The space for commits on a full disk."""

    @property
    def pending(self) -> int:
        """The number of puts and deletes since the last ``begin_commit``."""

    @property
    def is_entry_open(self) -> bool:
        """Whether a Raft entry is partly applied, so that no commit may begin."""

    def pending_bytes(self) -> int:
        """Estimate the file space needed by pending writes, including a commit in progress."""
        ...

    def pending_data_bytes(self) -> int:
        """Return the most that pending writes, including a commit in progress, add to the data."""
        ...

    def has_urgent_writes(self) -> bool:
        """Whether pending writes change a bucket in `SETTINGS`, or compact the history."""
        ...

    def backlog_bytes(self) -> int:
        """Return how far new puts are ahead of the running commit, or 0 if no commit runs.

        That is their size, minus half the size of the rows that the commit has processed.
        """
        ...

    def begin_commit(self) -> Batch | None:
        """Take the pending writes as a batch.

        Returns None if there are no pending writes, a defragmentation has suspended commits, or
        another commit is in progress.
        """

    def write_commit(self, batch: Batch) -> None:
        """Write and sync the batch in one transaction, on any thread. Raises StorageFailed.

        After DiskFull, reads still see the batch, and the caller may write it again.
        """

    def end_commit(self, batch: Batch) -> None:
        """Drop `batch` from memory after `write_commit` has written it.

        Later reads get the batch's rows from disk.
        """

    def commit(self) -> None:
        """Begin, write and end a commit synchronously. Raises StorageFailed."""

    def size(self) -> int:
        """Return the file size in bytes as of the last commit."""

    def size_reusable(self) -> int:
        """Estimate how much more data fits into the file's unused space, in the quota's unit."""

    def is_low(self) -> bool:
        """Return whether the disk has no room for more data than the pending writes."""

    def compaction_target(self, quota_bytes: int) -> int:
        """Estimate the size of the data for which the disk is large enough."""

    def working_bytes(self) -> int:
        """Return the part of a complete reserve that is for ordinary commits."""

    def reserve_bytes(self, *, keys: int, key_bytes: int) -> int:
        """Return the size that the reserve needs for this many keys of this total length."""

    def keep_reserve(self, size_bytes: int, margin_bytes: int = 0) -> None:
        """Call `Reserve.keep`, and measure the disk. Any thread."""

    def snapshot_view(self) -> View:
        """Return a view of the last commit that later writes do not affect."""

    def begin_defragment(self) -> None:
        """Prepare to copy the live data to a new file, and suspend commits until the copy is done.

        Raises BackendBusy if a commit or a defragmentation is in progress.
        """

    def write_defragment(self, is_stopped: Callable[[], bool] = ...) -> None:
        """Write and sync a dense copy, on any thread. Fails soon after `is_stopped` returns True.

        Raises CopyFailed or BackendCorrupt, after which the caller must call `cancel_defragment`.
        """

    def move_defragmented(self) -> None:
        """Durably give the copy the database's name, on any thread. Raises StorageError."""

    def end_defragment(self) -> Callable[[], None]:
        """Use the copy that `move_defragmented` has moved, and resume commits.

        Views that are already open continue to read the old file. Returns a function that frees the
        old file, which is slow and can run on any thread.
        """

    def cancel_defragment(self) -> None:
        """Abort the defragmentation and resume commits."""

    def close(self) -> None:
        """Close the backend and discard pending writes. Idempotent."""


def verify_buckets(rows: Rows, names: Iterable[bytes] = BUCKETS) -> None:
    """Read whole buckets, which verifies their rows. Raises BackendCorrupt."""
    for name in names:
        for _ in rows.scan_chunks(name, b"", None):
            pass
