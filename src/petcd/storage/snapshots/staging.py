"""Converts a received snapshot file into a database, in the disk space of one copy.

etcd needs space for its old database and for the received file, which becomes its new database.
petcd converts the file, which would take a third copy. On a disk without room for that copy, the
conversion therefore frees the pages of the received file as soon as it has read them.

Nothing depends on those pages. The reader visits each page once, and rejects a page of zeros. After
a failure or a crash, the member still has its old database, and receives another snapshot.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import suppress

from petcd.base.buckets import Row
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.disk_space import DiskSpace
from petcd.storage.holes import punch_hole
from petcd.storage.lmdb.database_file import write_database
from petcd.storage.snapshots.file import read_checked_buckets


def stage_snapshot(received: str, path: str, check: Callable[[], None] = lambda: None) -> int:
    """Verify the file `received`, which may be destroyed, and write the database `path` from it.

    `check` is called for each chunk of rows, and may raise to abort. Returns the size of the data.
    Raises BoltCorrupt, StorageFailed, OSError.
    """
    space = DiskSpace(os.path.dirname(path))

    def checked(chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
        for rows in chunks:
            check()
            yield rows

    def make_room(size_bytes: int) -> None:
        if not space.has_room(size_bytes):
            with suppress(OSError), open(received, "r+b") as writable:
                for start, length in file.take_checked_ranges():
                    punch_hole(writable.fileno(), start, length)
                os.fsync(writable.fileno())  # Some file systems free blocks only at a commit.
            space.demand(size_bytes)

    with BoltFile(received) as file:
        buckets = ((name, checked(chunks)) for name, chunks in read_checked_buckets(file))
        return write_database(path, buckets, expect=make_room)
