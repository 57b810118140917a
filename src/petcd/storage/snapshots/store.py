"""Creates snapshots of a backend for other members, and installs received snapshots.

::

    sender      view --save--> body ............ network ............ body
    receiver    body --stage--> staged backend (durable, next to the live one) --install--> backend

The caller writes a snapshot record to the WAL between `stage` and `move_in`, and then calls
`install`. The state after a crash depends on when the crash happened:

    before the record                 the old state; the next start drops the staged backend
    after the record, before move_in  the new state; the next start installs it (`settle`)
    after move_in                     the new state

All operations except ``install`` run in a worker thread, because they can be slow. Even deleting a
snapshot is slow if its file is large. ``install`` runs on the thread that owns the backend, and
does not wait for the disk.

A body is the snapshot's data: the path of a bbolt file for the LMDB backend, or the rows
themselves for the memory backend. A member without enough disk space for the file generates the
snapshot while sending it (`SnapshotStream`). This needs no file, but keeps the backend's read view
open until the transfer ends. Between petcd members, the body can also be a copy of the LMDB pages
(`page_copy`), which is always generated while it is sent (`PageStream`).

Callers decide whether to accept a snapshot, write the WAL, and reload the state machines.
"""

import hashlib
import os
import threading
import weakref
from collections.abc import Callable, Collection
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from tempfile import NamedTemporaryFile, mkstemp
from typing import IO, Any, Final, Protocol

from petcd.storage.anchors import confirm
from petcd.storage.backend import BUCKETS, Backend, View
from petcd.storage.disk_space import FULL_ERRORS, DiskSpace
from petcd.storage.errors import CopyFailed, DiskFull
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import replace_database
from petcd.storage.lmdb.pages import is_lmdb
from petcd.storage.lmdb.views import LmdbView
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.storage.snapshots.file import LOCAL_KEYS, write_snapshot
from petcd.storage.snapshots.page_copy import should_copy_pages, stage_pages
from petcd.storage.snapshots.page_stream import PageStream
from petcd.storage.snapshots.staging import stage_snapshot
from petcd.storage.snapshots.stream import SnapshotStream

STAGED: Final = "db.staged"
STAGED_LOCK: Final = STAGED + "-lock"  # LMDB's lock file.
# File names of outgoing snapshots. An incoming one is named `<index>.snap.db`, as in etcd.
_OUTGOING_PREFIX: Final = "outgoing-"
_OUTGOING_SUFFIX: Final = ".tmp"
ARRIVED_SUFFIX: Final = ".snap.db"


class Saved:
    """The data of a snapshot that is ready to be sent to another member, and its size.

    The caller must abort the transfer if `disk_space.is_short` becomes true. `disk_space` is None
    for the memory backend. Even a stream takes disk space, because the database grows meanwhile.
    """

    __slots__ = ("body", "disk_space", "size_bytes")

    def __init__(self, body: Any, size_bytes: int, disk_space: DiskSpace | None = None) -> None:
        self.body = body
        self.size_bytes = size_bytes
        self.disk_space = disk_space


class Reader(Protocol):
    """A file that is read sequentially."""

    def read(self, size: int, /) -> bytes: ...


class Export:
    """A snapshot in bbolt format, which one client downloads.

    The caller must abort the transfer when `disk_space.is_short`. If `is_stream` is set, the
    snapshot is generated while it is read. Such an export keeps a read transaction open, which
    prevents page reuse and so makes the database file grow.
    """

    def __init__(
        self,
        file: Reader,
        size_bytes: int,
        close: Callable[[], None],
        disk_space: DiskSpace | None = None,
        is_stream: bool = False,
    ) -> None:
        """`close` releases the file's resources. It is idempotent and callable from any thread."""
        self._file = file
        self._digest = hashlib.sha256()
        self.size_bytes = size_bytes
        self.close = close
        self.disk_space = disk_space
        self.is_stream = is_stream

    def read(self, size: int) -> bytes:
        """Read `size` bytes (fewer at the end) in a worker thread. Raises OSError, StorageError."""
        data = self._file.read(size)
        self._digest.update(data)
        return data

    @property
    def digest(self) -> bytes:
        """The SHA-256 of the bytes read so far.

        The caller sends this digest to the client after the last byte of the snapshot.
        """
        return self._digest.digest()


class SnapshotStore(Protocol):
    """Creates, stages and installs snapshots for one backend."""

    def export(self, view: View) -> Export:
        """Create a snapshot file for one client, on any thread.

        Raises CopyFailed, BackendCorrupt.
        """

    def save(self, view: View) -> Saved:
        """Create snapshot data for sending to another member, on any thread.

        Takes ownership of `view` and closes it once it is no longer needed. If this method raises
        CopyFailed or BackendCorrupt, the caller must close the view.
        """

    def save_pages(self, view: View) -> Saved | None:
        """Like `save`, but in `page_copy.FORMAT`. Return None if the caller should use `save`."""

    def stage(self, body: Any, edit: Callable[[Backend], None]) -> Backend:
        """Build a separate, durable backend from received snapshot data, on any thread.

        `edit` is called with the new backend, and its writes are committed before this method
        returns. Replaces any previously staged backend, and may destroy `body`. Raises
        BoltCorrupt, StorageError and any error that `edit` raises.
        """

    def move_in(self, staged: Backend) -> None:
        """Close the staged backend and give its file the database's name, on any thread.

        No commit may run from now until `install`. Raises StorageError.
        """

    def install(self, staged: Backend) -> Callable[[], None]:
        """Make the live backend serve the contents that were moved in, discarding pending writes.

        Returns a function that frees the old contents and can run on any thread.
        """

    def unstage(self, staged: Backend) -> None:
        """Discard the staged backend, on any thread."""

    def discard(self, body: Any) -> None:
        """Delete a snapshot's data, on any thread. Deleting it twice is not an error.

        Its resources are freed immediately, so a transfer that is still using it fails.
        """

    def stop(self) -> None:
        """Make running and later calls of `save` and `stage` fail soon, because the member stops.

        With a large database, these calls would otherwise delay the shutdown by minutes.
        """


class SnapshotFiles:
    """A `SnapshotStore` for the LMDB backend, using files in the database's directory."""

    __slots__ = ("_backend", "_directory", "_is_stopped", "_spooling")

    def __init__(self, directory: str, backend: LmdbBackend) -> None:
        self._directory = directory
        self._backend = backend
        self._is_stopped = False
        self._spooling = threading.Lock()

    def export(self, view: View) -> Export:
        """Export the view as a temporary file, or as a stream if disk space is low.

        The file is unlinked as soon as it is open, so its space is freed when the export is closed.
        """
        saved = self.save(view)
        body, size_bytes, disk_space = saved.body, saved.size_bytes, saved.disk_space
        if isinstance(body, SnapshotStream):
            return Export(body.open(), size_bytes, body.close, disk_space, is_stream=True)
        try:
            file = body.open("rb")
        except OSError as error:
            raise CopyFailed(str(body), error.strerror or str(error)) from error
        finally:
            _remove(body)
        export = Export(file, size_bytes, file.close, disk_space)
        weakref.finalize(export, file.close)  # A stopping member abandons its downloads.
        return export

    def save(self, view: View) -> Saved:
        """Save the view as a bbolt file, or as a stream if disk space is low."""
        try:
            disk_space = DiskSpace(self._directory)
            saved = self._write(view, disk_space)
        except OSError as error:
            raise CopyFailed(self._directory, error.strerror or str(error)) from error
        if saved is None:
            stream = SnapshotStream(view)
            return Saved(stream, stream.size_bytes, disk_space)
        view.close()
        return saved

    def save_pages(self, view: View) -> Saved | None:
        """Start copying the view's pages, if that is faster than `save`."""
        assert isinstance(view, LmdbView), view
        if should_copy_pages(self._backend.space):
            with suppress(CopyFailed, OSError):  # `save` reports an error that affects it too.
                self._check_running()
                disk_space = DiskSpace(self._directory)
                stream = PageStream(
                    view,
                    self._backend.space,
                    disk_space,
                    self._new_spool,
                    self._spooling,
                    lambda: self._is_stopped,
                )
                return Saved(stream, stream.size_bytes, disk_space)
        return None

    def _new_spool(self) -> IO[bytes]:
        directory = confirm(self._directory)
        return NamedTemporaryFile(suffix=_OUTGOING_SUFFIX, prefix=_OUTGOING_PREFIX, dir=directory)

    def _write(self, view: View, disk_space: DiskSpace) -> Saved | None:
        """Write the snapshot file. Return None if too little free space would remain for the WAL.

        The file is not synced, because it is useless after a crash.
        """

        def expect(size_bytes: int) -> None:
            self._check_running()
            disk_space.expect(size_bytes)

        try:
            # The backend's size is only an estimate, so space is checked again for each chunk.
            expect(self._backend.size())
            fd, path = mkstemp(_OUTGOING_SUFFIX, _OUTGOING_PREFIX, confirm(self._directory))
            try:
                with open(fd, "wb") as file:
                    return Saved(Path(path), write_snapshot(view, file, expect), disk_space)
            except BaseException:
                _remove(path)
                raise
        except OSError as error:
            if error.errno not in FULL_ERRORS:
                raise
            return None

    def stage(self, body: Any, edit: Callable[[Backend], None]) -> Backend:
        """Turn the received file into a separate LMDB database, and apply `edit` to it."""
        path = os.path.join(self._directory, STAGED)
        if is_lmdb(str(body)):
            staged = stage_pages(str(body), path, self._check_running)
        else:
            data_bytes = stage_snapshot(str(body), path, self._check_running)
            staged = LmdbBackend(path, data_bytes=data_bytes)
        try:
            edit(staged)
            staged.commit()
        except BaseException:
            # Delete the staged file, because the failure may be due to a full disk.
            self.unstage(staged)
            raise
        return staged

    def move_in(self, staged: Backend) -> None:
        """Rename the staged file over the database."""
        staged.close()
        self._backend.move_in(os.path.join(self._directory, STAGED))

    def install(self, staged: Backend) -> Callable[[], None]:
        """Switch the backend to the renamed file."""
        assert isinstance(staged, LmdbBackend), staged
        self._backend.drop_pending()
        self._backend.space.data_bytes = staged.space.data_bytes
        return self._backend.switch()

    def unstage(self, staged: Backend) -> None:
        """Close and remove the staged file."""
        staged.close()
        for name in (STAGED, STAGED_LOCK):
            _remove(os.path.join(self._directory, name))

    def discard(self, body: Any) -> None:
        """Remove the file or close the stream."""
        if isinstance(body, SnapshotStream):
            body.close()
            return
        if isinstance(body, PageStream):
            body.discard()
            return
        if os.path.basename(body).startswith(_OUTGOING_PREFIX):
            with suppress(FileNotFoundError):
                os.truncate(body, 0)
        _remove(body)

    def stop(self) -> None:
        """Make `save`, `stage` and page streams raise CopyFailed at their next chunk."""
        self._is_stopped = True

    def _check_running(self) -> None:
        if self._is_stopped:
            raise CopyFailed(self._directory, "the member is stopping")


class MemorySnapshots:
    """A `SnapshotStore` for the memory backend. A snapshot is a dict of rows by bucket."""

    __slots__ = ("_backend",)

    def __init__(self, backend: MemoryBackend) -> None:
        self._backend = backend

    def export(self, view: View) -> Export:
        """Export the view as an in-memory bbolt file."""
        file = BytesIO()
        size_bytes = write_snapshot(view, file)
        file.seek(0)
        return Export(file, size_bytes, file.close)

    def save(self, view: View) -> Saved:
        """Copy the view's rows."""
        rows = {name: list(view.scan(name, b"", None)) for name in BUCKETS}
        size = sum(len(key) + len(value) for part in rows.values() for key, value in part)
        return Saved(rows, size)

    def save_pages(self, view: View) -> Saved | None:
        """Return None, because this backend has no pages."""
        return None

    def stage(self, body: Any, edit: Callable[[Backend], None]) -> Backend:
        """Load the snapshot's rows into a new store, which waits in `MemoryStore.staged`."""
        if not self._backend.store.fits_snapshot:
            raise DiskFull("memory", "the simulated disk has no room for a snapshot")
        staged = MemoryBackend()
        for bucket, rows in body.items():
            for key, value in rows:
                if key not in LOCAL_KEYS:
                    staged.put(bucket, key, value)
        edit(staged)
        staged.commit()
        self._backend.store.staged = staged.store
        return staged

    def move_in(self, staged: Backend) -> None:
        """Do nothing, because `settle_memory` finds the staged rows after a simulated crash."""

    def install(self, staged: Backend) -> Callable[[], None]:
        """Replace the live store's rows with the staged rows."""
        self._backend.drop_pending()
        take_staged(self._backend.store)
        return lambda: None

    def unstage(self, staged: Backend) -> None:
        """Drop the staged rows."""
        self._backend.store.staged = None

    def discard(self, body: Any) -> None:
        """Do nothing, because Python frees the snapshot's rows once they are unreferenced."""

    def stop(self) -> None:
        """Do nothing, because copying the rows of a memory backend is quick."""


def snapshots_of(backend: Backend) -> SnapshotStore:
    """Return the `SnapshotStore` for a backend."""
    if isinstance(backend, MemoryBackend):
        return MemorySnapshots(backend)
    assert isinstance(backend, LmdbBackend), backend
    return SnapshotFiles(os.path.dirname(backend.path), backend)


def take_staged(store: MemoryStore) -> None:
    """Replace the store's contents with its staged snapshot."""
    staged = store.staged
    assert staged is not None, "nothing is staged"
    store.buckets, store.data_bytes = staged.buckets, staged.data_bytes
    store.manifests = staged.manifests
    store.staged = None


def settle_memory(
    store: MemoryStore, applied: Callable[[Backend], int], is_recorded: Callable[[int], bool]
) -> None:
    """Finish or undo a snapshot installation that a simulated crash interrupted.

    This is the `MemoryStore` counterpart of `settle`.
    """
    if store.staged is not None:
        index = applied(MemoryBackend(store.staged))
        if index > applied(MemoryBackend(store)) and is_recorded(index):
            take_staged(store)
        store.staged = None


def settle(
    directory: str,
    database: str,
    applied: Callable[[Backend], int],
    recorded: Callable[[], Collection[int]],
) -> bool:
    """Finish or undo a snapshot installation that a crash interrupted.

    Call this before opening the database. `applied` returns a backend's applied index, and
    `recorded` returns the indexes of the WAL's snapshot records. Returns whether a staged database
    was installed. Raises BackendCorrupt, StorageFailed, OSError.
    """
    path = os.path.join(directory, STAGED)
    installed = os.path.exists(path) and _is_recorded(path, database, applied, recorded())
    if installed:
        replace_database(path, database)
    for name in os.listdir(directory):
        if name.startswith((STAGED, _OUTGOING_PREFIX)) or name.endswith(ARRIVED_SUFFIX):
            _remove(os.path.join(directory, name))
    return installed


def _is_recorded(
    staged: str, database: str, applied: Callable[[Backend], int], recorded: Collection[int]
) -> bool:
    """Return whether the WAL has a snapshot record for the staged database.

    The staged file is opened only if the WAL has a snapshot record beyond the live database's
    applied index. Without such a record, the crash may have interrupted the staging and left the
    file corrupt.
    """
    reached = _applied(database, applied)
    newer = [index for index in recorded if index > reached]
    return bool(newer) and _applied(staged, applied) in newer


def _applied(path: str, applied: Callable[[Backend], int]) -> int:
    backend = LmdbBackend(path)
    try:
        return applied(backend)
    finally:
        backend.close()


def _remove(path: str | Path) -> None:
    with suppress(FileNotFoundError):
        os.unlink(confirm(str(path)))
