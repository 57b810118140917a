"""The backend: buckets of sorted keys, one durable transaction at a time.

What the state machines write is buffered and visible to reads at once; a commit takes the buffer
as one batch, writes it in one transaction, synced, and only then forgets it::

    put/delete --> overlay --begin_commit--> batch --write_commit--> disk
                      |                        |                       |
                      +---------------- get, scan ----------------------+     newest first

``begin_commit`` and ``end_commit`` belong to the thread that owns the backend, ``write_commit`` may
run in another one meanwhile.  All or nothing of a batch survives a crash, and batches survive in
order: so data and applied index that are written together stay together.

Buckets are etcd's and one of our own.  Keys of ``b"key"`` are revisions and only grow, which makes
them cheap to append; every bucket takes any key, though.

It does not do: transactions with reads and conflicts (there is one writer), knowledge of what the
buckets hold.
"""

from __future__ import annotations

from typing import Final, Protocol

from petcd.buckets import Buckets, Rows
from petcd.storage.overlay import Overlay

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
    b"v2",  # ours: what the v2 API needs to know of a revision
)

# Longest key, and none is empty: LMDB's limits.
KEY_BYTES_MAX: Final = 511
# Names, which people choose: in these buckets keys may be longer, see `long_keys`.
NAMED: Final = frozenset((b"authUsers", b"authRoles"))


class Batch:
    """The writes of one commit, by bucket; made by ``begin_commit`` and opaque to others."""

    __slots__ = ("operations", "overlays", "written")

    def __init__(self, overlays: dict[bytes, Overlay], operations: int) -> None:
        self.overlays = overlays
        self.operations = operations
        self.written = False


class View(Rows, Protocol):
    """A frozen picture of the last commit, for a worker thread."""

    def close(self) -> None:
        """Let go of the picture; any thread, and a second call does nothing.

        It may take long: with the last view of a file that was replaced its space is free.
        """


class Backend(Buckets, Protocol):
    """See the module's text.  All calls but ``write_commit`` belong to one thread.

    A key that is put has up to KEY_BYTES_MAX bytes, but for the buckets NAMED.
    """

    @property
    def pending(self) -> int:
        """Operations since the last ``begin_commit``."""

    def pending_bytes(self) -> int:
        """Estimate of what the pending writes, those under way included, take in the file."""
        ...

    def begin_commit(self) -> Batch | None:
        """Take the pending writes; None when there are none, or when it may not be done now."""

    def write_commit(self, batch: Batch) -> None:
        """Write the batch in one transaction and sync it; any thread.  Raises StorageFailed."""

    def end_commit(self, batch: Batch) -> None:
        """From now on the batch is read from the disk."""

    def commit(self) -> None:
        """All three in a row.  Raises StorageFailed."""

    def size(self) -> int:
        """Bytes of the file as of the last commit."""

    def snapshot_view(self) -> View:
        """A view of the last commit, independent of everything that follows."""

    def begin_defragment(self) -> None:
        """Get ready to copy what is in use to a new file; commits are held back until the end.

        Raises BackendBusy while a commit or a defragmentation is under way.
        """

    def write_defragment(self) -> None:
        """Make the copy, synced; any thread.  Raises CopyFailed; then call `cancel_defragment`."""

    def end_defragment(self) -> None:
        """Put the copy in the file's place and go on with it; views go on showing the old one.

        Raises StorageFailed.
        """

    def cancel_defragment(self) -> None:
        """Give up a defragmentation that was begun; commits go on."""

    def close(self) -> None:
        """Close; what is pending is lost.  A second call does nothing."""
