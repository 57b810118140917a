"""The reserve: disk space that a member allocates in advance, for writes that fail for space.

No figure of a file system tells whether the next write will fit. Blocks can be reserved for root or
preallocated for another file, a user's quota is invisible, and other programs write too. The member
therefore does not predict free space. It owns an allocated file, and reacts to failed writes:

    a write fails for space  ->  give up a part of the file, and repeat the write
    `keep`                   ->  allocate the missing part again, as far as the disk allows

A disk is full exactly while its reserve `is_short`. The WAL and the database each have a reserve,
so neither can use up the other's, and they may be on different disks. A reserve is released in
parts, because a program that fills the disk would take whatever is free.

The file has no contents, and an operator may delete it. etcd and older petcd releases ignore it.
A file system that allocates nothing for zeros, such as ZFS, gives the member no real reserve.

Source: the idea is CockroachDB's ballast file.
"""

import os
import threading
from collections.abc import Callable
from contextlib import suppress
from io import FileIO
from typing import Final

from petcd.storage.anchors import confirm
from petcd.storage.disk_space import FULL_ERRORS, NO_SPACE_ERRORS
from petcd.storage.files import FILE_MODE
from petcd.storage.holes import allocate, probe

RESERVE_NAME: Final = "reserve.tmp"
# The first part that a failed write gets. Each further failure of that write doubles the part.
PART_BYTES: Final = 512 << 10
# The usual size holds the commits that run between the first failure and the alarm. A new member
# starts with half of it. Large data gets more, which lets a compaction take larger steps.
_BYTES_USUAL: Final = 32 << 20
_BYTES_MAX: Final = 128 << 20
_DATA_PART: Final = 16
_DISK_PART: Final = 10
_LAST_PART: Final = 16
# A growing database asks the disk for a margin of this part of its `working_bytes`, so that it
# usually stops before a write fails. On a copy-on-write file system without a free block, LMDB's
# next write to its mapped lock file can kill the process (see `holes.overwrite_in_place`).
MARGIN_PART: Final = 2


def working_bytes(*, data_bytes: int, disk_bytes: int) -> int:
    """Return the space that a member needs for its writes on a full disk, without tombstones."""
    least_bytes = min(_BYTES_USUAL // 2 + data_bytes, _BYTES_USUAL)
    return min(max(data_bytes // _DATA_PART, least_bytes), _BYTES_MAX, disk_bytes // _DISK_PART)


class Reserve:
    """The reserve in `directory`, whose file the first `keep` creates. Any thread may use it.

    Without a directory, as on a simulated disk, the reserve holds nothing and repeats no write.

    Attributes:
        size_bytes: The space that the reserve holds.
        wanted_bytes: The space that the reserve should hold.
        is_short: Whether the disk has refused space since the reserve was last complete.
    """

    def __init__(self, directory: str = "") -> None:
        self.size_bytes = self.wanted_bytes = 0
        self.is_short = False
        self._path = directory and os.path.join(directory, RESERVE_NAME)
        self._lock = threading.RLock()  # `keep` must not take back what a write is about to use.
        with suppress(OSError):
            status = os.stat(self._path)
            if 512 * status.st_blocks >= status.st_size:  # A copied file can have holes.
                self.size_bytes = status.st_size

    def keep(self, wanted_bytes: int, margin_bytes: int = 0) -> None:
        """Grow to `wanted_bytes`, or as far as the disk allows. Blocks.

        The reserve is short unless the disk grants `margin_bytes` more, which are then freed.
        Another error than a lack of space is left to the next write.
        """
        with self._lock:
            if not self._path:
                return
            self.wanted_bytes = wanted_bytes
            try:
                with self._open(os.O_CREAT) as file:
                    self._grow(file.fileno(), margin_bytes)
            except OSError as error:
                self.is_short = error.errno in NO_SPACE_ERRORS
            else:
                self.is_short = False

    def shrink(self, size_bytes: int) -> None:
        """Free the space beyond `size_bytes`, by truncating: XFS frees a deleted file later."""
        with self._lock, suppress(OSError), self._open() as file:
            self.size_bytes = min(self.size_bytes, size_bytes, os.fstat(file.fileno()).st_size)
            file.truncate(self.size_bytes)

    def retry[T](self, write: Callable[[], T], take: Callable[[int], None] | None = None) -> T:
        """Call `write` until it does not fail for space. Raises its OSError once nothing is left.

        `write` must be safe to repeat, so it must not sync. `take` gets the size of each released
        part, and can allocate it before another program does. Such a write never returns the space,
        so it does not get the last part, which the next start needs to create its files.
        Afterwards, the reserve takes back what `write` has not used.
        """
        try:
            return write()
        except OSError as error:
            if error.errno not in FULL_ERRORS or not self._path:
                raise
        with self._lock:
            self.is_short = True
            before_bytes = self.size_bytes
            try:
                return self._retry_with_parts(write, take)
            finally:
                self.keep(max(self.wanted_bytes, before_bytes))

    def close(self) -> None:
        """Wait for a running `keep`, and then leave the file alone. Call this before unlocking."""
        with self._lock:
            self._path = ""

    def _retry_with_parts[T](self, write: Callable[[], T], take: Callable[[int], None] | None) -> T:
        part_bytes = PART_BYTES
        last_bytes = 0 if take is None else min(PART_BYTES, self.wanted_bytes // _LAST_PART)
        while True:
            before_bytes = self.size_bytes
            self.shrink(max(last_bytes, before_bytes - part_bytes))
            released_bytes = before_bytes - self.size_bytes
            if take is not None and released_bytes > 0:
                take(released_bytes)
            try:
                return write()
            except OSError as error:
                if error.errno not in FULL_ERRORS or released_bytes <= 0:
                    raise
            part_bytes *= 2

    def _grow(self, fd: int, margin_bytes: int) -> None:
        before_bytes = self.size_bytes = min(self.size_bytes, os.fstat(fd).st_size)
        try:
            for start in range(before_bytes, self.wanted_bytes, PART_BYTES):
                part_bytes = min(PART_BYTES, self.wanted_bytes - start)
                allocate(fd, start, part_bytes)
                self.size_bytes = start + part_bytes
            if margin_bytes:
                probe(fd, margin_bytes)
        except OSError:
            # The new parts must not take the margin. Only whole parts free their space on btrfs.
            parts = max(0, self.size_bytes - margin_bytes - before_bytes) // PART_BYTES
            self.size_bytes = before_bytes + parts * PART_BYTES
            os.ftruncate(fd, self.size_bytes)
            raise

    def _open(self, flags: int = 0) -> FileIO:
        """Open the file only briefly, so that deleting it frees its space."""
        path = self._path and confirm(self._path)
        return FileIO(os.open(path, flags | os.O_WRONLY | os.O_CLOEXEC, FILE_MODE), "w")
