"""Opens, creates and replaces LMDB files. `backend` explains the options.

A new database file is written under a temporary name, synced and then renamed, so a file with the
final name is always complete. Rows are appended in key order, so LMDB fills each page before it
starts the next. LMDB's own compacting copy is not used: it drops free pages, but keeps sparse pages
as they are, and LMDB merges a page only when it is less than a quarter full.
"""

import os
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any, Final

import lmdb

from petcd.base.buckets import Row
from petcd.storage.anchors import confirm
from petcd.storage.backend import BUCKETS, NAMED, View
from petcd.storage.checksums import Verifier
from petcd.storage.errors import (
    BackendCorrupt,
    CopyFailed,
    DataDirUnusable,
    DiskFull,
    StorageFailed,
)
from petcd.storage.files import FILE_MODE, sync_directory
from petcd.storage.holes import overwrite_in_place
from petcd.storage.lmdb import address_space, long_keys
from petcd.storage.lmdb.full_disk import is_for_space
from petcd.storage.lmdb.tables import (
    TREES_MAX,
    LastCommit,
    Table,
    create_trees,
    open_tables,
    write_commits,
)
from petcd.storage.overlay import ROW_BYTES
from petcd.storage.reserve import Reserve

# Maximum concurrent read transactions: the backend's own, plus one per view.
READERS_MAX: Final = 126
# The size of LMDB's lock file: one 64-byte cache line per reader, plus a header.
_LOCK_BYTES: Final = 64 * (READERS_MAX + 8)
SLEEP_S: Final = 0.0001
# ``write_database`` commits and syncs its transaction each time it has written this many bytes. A
# single sync of a large file would delay the WAL's syncs on the same disk.
_TRANSACTION_BYTES: Final = 8 << 20
# A copy reads and writes this many rows between two sleeps, which takes about a millisecond.
_COPY_ROWS: Final = 250

# LMDB errors that indicate a corrupt or incompatible file.
CORRUPTION_ERRORS: Final = (
    lmdb.CorruptedError, lmdb.InvalidError, lmdb.PageNotFoundError, lmdb.VersionMismatchError,
    lmdb.BadDbiError, lmdb.BadTxnError, lmdb.CursorFullError, lmdb.IncompatibleError,
    lmdb.KeyExistsError, lmdb.NotFoundError, lmdb.PageFullError,
)  # fmt: skip
# py-lmdb bundles two LMDB versions, and an environment variable can select the newer one. The older
# version's format is petcd's stored format, and the only one that `pages` can read.
_LMDB_VERSION: Final = 0
NEW: Final = ".new"
LOCK: Final = "-lock"
"""The suffix that LMDB appends to the database path to name its lock file."""


def rest() -> None:
    """Sleep briefly in a worker thread so that the event loop can take the GIL."""
    time.sleep(SLEEP_S)


def rows_bytes(rows: list[Row]) -> int:
    return sum([ROW_BYTES + len(value) for _, value in rows])


def open_environment(
    path: str,
    sync: bool = True,
    read_only: bool = False,
    planned_bytes: int = 0,
    reserve: Reserve | None = None,
) -> Any:
    """Open the LMDB environment at `path`.

    `sync` controls whether commits are synced. `planned_bytes` is the size that a new file will
    reach. On a full disk, `reserve` makes room for the lock file. Raises BackendCorrupt for a
    corrupt file and DataDirUnusable for other failures.
    """
    is_new = not os.path.exists(path)
    file_bytes = planned_bytes if is_new else os.path.getsize(path)
    if not read_only:
        try:
            (reserve or Reserve()).retry(partial(_create, path + LOCK, _LOCK_BYTES))
            if is_new:
                _create(path, 0)
        except OSError as error:
            raise DataDirUnusable(error.filename or path, error.strerror or str(error)) from error
    for map_bytes in address_space.map_sizes(file_bytes):
        try:
            return lmdb.open(
                path,
                map_size=map_bytes,
                subdir=False,
                max_dbs=TREES_MAX,
                max_readers=READERS_MAX,
                mode=FILE_MODE,
                readahead=True,
                sync=sync,
                metasync=sync,
                writemap=False,
                lock=True,
                readonly=read_only,
                lib_version=_LMDB_VERSION,
            )
        except lmdb.MemoryError:
            continue
        except CORRUPTION_ERRORS as error:
            raise BackendCorrupt(path, str(error)) from error
        except lmdb.Error as error:  # For example, no permission or no free file descriptors.
            raise DataDirUnusable(path, str(error)) from error
    raise DataDirUnusable(path, address_space.TOO_LITTLE)


def hold_inodes(path: str) -> ExitStack:
    """Open a database and its lock file before they are replaced. Raises StorageFailed.

    py-lmdb 3 rejects a file whose inode number belongs to an open environment. It unregisters the
    numbers only after it has closed the files, and other threads run in between. A new file could
    then reuse a number, so deleted files must stay open until `Environment.close` has returned.
    """
    with ExitStack() as files:
        for name in (path, path + LOCK):
            try:
                files.callback(os.close, os.open(name, os.O_RDONLY | os.O_CLOEXEC))
            except FileNotFoundError:
                continue
            except OSError as error:
                raise StorageFailed(name, error.strerror or str(error)) from error
        return files.pop_all()


def _create(path: str, size_bytes: int) -> None:
    """Create a file with all its blocks allocated, unless it exists. Raises OSError.

    LMDB writes to its lock file through a map, so a block that a full disk refuses causes SIGBUS.
    """
    try:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE), "wb") as file:
            overwrite_in_place(file.fileno())
            file.write(bytes(size_bytes))
    except FileExistsError:
        return
    except OSError:
        remove(path)
        raise


def extend_to_last_page(path: str, env: Any) -> None:
    """Extend the file with zeros up to the last page that its meta page records. Raises OSError.

    Trailing pages can be missing because they were never written or because the file was truncated.
    Reading past the end of a mapped file kills the process with SIGBUS, whereas reading a page of
    zeros only causes an LMDB error.
    """
    size = (env.info()["last_pgno"] + 1) * env.stat()["psize"]
    if os.stat(path).st_size < size:
        os.truncate(path, size)


def write_database(
    path: str,
    buckets: Iterable[tuple[bytes, Iterator[list[Row]]]],
    *,
    checksums: bool = True,
    planned_bytes: int = 0,
    expect: Callable[[int], None] | None = None,
    last_commit: LastCommit | None = None,
) -> int:
    """Atomically and durably create a database at `path`, replacing any existing file.

    `buckets` yields each bucket's rows in chunks, sorted by key. Omitted buckets are empty. The
    function sleeps between chunks, so that it does not starve the event loop of the GIL when it
    runs in a worker thread. `planned_bytes` sizes the memory map. `expect` receives the number of
    bytes that the file is about to grow by, and raises OSError to abort. `last_commit` is that of
    the database whose rows are copied.

    Returns the size of the data (see `data_size`). Raises StorageFailed, DataDirUnusable if the
    file cannot be created, and any error from iterating `buckets`.
    """
    temporary, data_bytes = path + NEW, 0
    try:
        for leftover in (temporary, temporary + LOCK):
            remove(leftover)
        env = open_environment(temporary, sync=False, planned_bytes=planned_bytes)
        try:
            with env.begin(write=True) as txn:
                if checksums:
                    create_trees(env, txn)
                tables = open_tables(env, txn, Verifier(path), create=True)
            for name, chunks in buckets:
                rows = long_keys.shortened_chunks(chunks) if name in NAMED else chunks
                data_bytes += _write_rows(env, tables[name], rows, expect)
            if checksums:
                with env.begin(write=True) as txn:
                    # The counter of every earlier, incomplete commit is 0.
                    write_commits(txn, 1, last_commit)
            env.sync(True)
        finally:
            env.close()
            remove(temporary + LOCK)
        os.replace(temporary, confirm(path))
        sync_directory(os.path.dirname(path))
    except (lmdb.Error, OSError) as error:
        kind = DiskFull if is_for_space(error, temporary) else StorageFailed
        raise kind(path, str(error)) from error
    finally:
        # Free the space of a partly written file, which may have filled the disk.
        with suppress(OSError):
            remove(temporary)
    return data_bytes


def _write_rows(
    env: Any, table: Table, chunks: Iterator[list[Row]], expect: Callable[[int], None] | None
) -> int:
    """Append rows in bounded transactions, because LMDB keeps uncommitted pages in memory."""
    data_bytes = 0
    while True:
        with env.begin(write=True) as txn:
            left, before_bytes = _TRANSACTION_BYTES, table.pages_bytes(txn)
            for rows in chunks:
                data_bytes += table.put(txn, rows)
                rest()
                left -= rows_bytes(rows)
                if left <= 0:
                    break
            if expect is not None:
                expect(table.pages_bytes(txn) - before_bytes)
        if left > 0:
            return data_bytes
        env.sync(True)


def write_copy(
    view: View,
    path: str,
    *,
    checksums: bool,
    planned_bytes: int,
    expect: Callable[[int], None] | None = None,
    last_commit: LastCommit | None = None,
) -> None:
    """Verify the rows of `view` and write them to a new database, as `write_database` does.

    Raises BackendCorrupt and CopyFailed, which both leave no file behind.
    """
    buckets = [(name, view.scan_chunks(name, b"", None, _COPY_ROWS)) for name in BUCKETS]
    try:
        write_database(
            path,
            buckets,
            checksums=checksums,
            planned_bytes=planned_bytes,
            expect=expect,
            last_commit=last_commit,
        )
        address_space.check_mappable(os.path.getsize(path))
    except (StorageFailed, DataDirUnusable, OSError) as error:
        with suppress(OSError):
            remove(path)
        raise CopyFailed(path, str(error) if isinstance(error, OSError) else error.why) from error


def replace_database(new: str, path: str) -> None:
    """Rename the closed database `new` over `path`. Raises StorageFailed.

    While any process (such as a backup) holds the lock file, LMDB keeps using the transaction
    number stored in that file. That number belongs to the old database, so the new database would
    appear empty or at an earlier commit. The lock file is therefore removed before the rename, and
    again afterwards in case a reader has just recreated it.
    """
    try:
        for lock in (new + LOCK, path + LOCK):
            remove(lock)
        os.replace(new, confirm(path))
        remove(path + LOCK)
        sync_directory(os.path.dirname(path))
    except OSError as error:
        raise StorageFailed(path, error.strerror or str(error)) from error


def remove(path: str) -> None:
    try:
        os.unlink(confirm(path))
    except FileNotFoundError:
        pass
