"""A simulated disk that loses, tears and fails writes, and fills up, as the seed determines.

Each file stores its content as the process sees it, plus the writes since the last sync and the
data that they replaced. A crash reverts all unsynced writes and then reapplies any subset of them:
whole, torn at a byte, or with only some sectors. Directory operations (create, rename, remove)
reach the disk in order, so a crash keeps a prefix of those since the last directory sync.

    write ------> unsynced ---sync---> durable
                     |
                   crash ---> any subset survives

Synced data is preserved unless `corrupt` corrupts it, in a way that `sim.corruption` chooses.

Backend commits go to a `MemoryStore`. Like LMDB's synced transactions, each commit is atomic and
durable.

The disk implements the interface of `petcd.storage.files`.
"""

import errno
import os
from collections.abc import Callable
from copy import deepcopy
from random import Random
from typing import NamedTuple, NoReturn

from petcd.storage.backend import KEY
from petcd.storage.checksums import CHECKSUM_BYTES
from petcd.storage.memory import MemoryStore

SECTOR_BYTES = 512


# (offset, previous data, previous file length, written data or None for a truncation)
Pending = list[tuple[int, bytes, int, bytes | None]]


class Corruption(NamedTuple):
    """The bytes at a file offset before and after corruption. Both have the same length."""

    path: str
    offset: int
    before: bytes
    after: bytes


class FlippedRow(NamedTuple):
    """A row of the backend's key bucket before and after corruption."""

    row: bytes
    before: bytes
    after: bytes


class Inode:
    """A file's content as the process sees it, and an undo log of the unsynced writes.

    `on_disk` is set after a failed sync, when the page cache differs from the disk. Only a read
    that drops the cache, or a crash, reveals the difference.
    """

    __slots__ = ("content", "on_disk", "unsynced")

    def __init__(self) -> None:
        self.content = bytearray()
        self.on_disk: bytearray | None = None
        self.unsynced: Pending = []

    def write(self, offset: int, data: bytes) -> None:
        content = self.content
        length = len(content)
        if offset > length:
            content += bytes(offset - length)
        self.unsynced.append((offset, bytes(content[offset : offset + len(data)]), length, data))
        content[offset : offset + len(data)] = data

    def truncate(self, size: int) -> None:
        length = len(self.content)
        if size < length:
            self.unsynced.append((size, bytes(self.content[size:]), length, None))
            del self.content[size:]
        elif size > length:
            self.write(length, bytes(size - length))

    def durable_copy(self) -> Inode:
        """Return a file with only the synced content."""
        other = Inode()
        other.content = bytearray(self.content if self.on_disk is None else self.on_disk)
        for offset, before, length, _ in reversed(self.unsynced):
            other._restore(offset, before, length)
        return other

    def drop_cache(self) -> None:
        """Replace the cached content with the content on disk, if they differ."""
        if self.on_disk is not None:
            self.content, self.on_disk = self.on_disk, None

    def fail_sync(self, random: Random) -> None:
        """Simulate a failed sync, which writes an arbitrary part of the data and never retries."""
        kept = bytearray(self.content)
        self.crash(random)
        self.content, self.on_disk = kept, self.content

    def crash(self, random: Random) -> None:
        """Keep the synced data and a random part of the unsynced writes.

        Either the first few writes and a part of the next survive, or each sector survives as it
        was after any of its writes, because the page cache writes whole sectors.
        """
        self.drop_cache()
        pending, self.unsynced = self.unsynced, []
        for offset, before, length, _ in reversed(pending):
            self._restore(offset, before, length)
        cuts = any(data is None for _, _, _, data in pending)
        if cuts or random.random() < 0.5:
            self._keep_first(pending, random)
        else:
            self._keep_sectors(pending, random)

    def _restore(self, offset: int, before: bytes, length: int) -> None:
        content = self.content
        content[offset : offset + len(before)] = before
        if len(content) > length:
            del content[length:]
        elif len(content) < length:
            content += bytes(length - len(content))

    def _keep_first(self, pending: Pending, random: Random) -> None:
        """Reapply the first few writes, and a prefix of the next write."""
        kept = random.randrange(len(pending) + 1)
        for offset, _, _, data in pending[:kept]:
            if data is None:
                del self.content[offset:]
            else:
                self._put(offset, data)
        for offset, _, _, data in pending[kept : kept + 1]:
            if data is not None:
                self._put(offset, data[: random.randrange(len(data) + 1)])

    def _keep_sectors(self, pending: Pending, random: Random) -> None:
        """Reapply a random prefix of each sector's writes, independently per sector."""
        sectors: dict[int, list[tuple[int, bytes]]] = {}
        for offset, _, _, data in pending:
            assert data is not None
            start = 0
            while start < len(data):
                place = offset + start
                end = min(len(data), start + SECTOR_BYTES - place % SECTOR_BYTES)
                piece = (place, data[start:end])
                sectors.setdefault(place // SECTOR_BYTES, []).append(piece)
                start = end
        for pieces in sectors.values():
            for place, part in pieces[: random.randrange(len(pieces) + 1)]:
                self._put(place, part)

    def _put(self, offset: int, data: bytes) -> None:
        content = self.content
        if not data:
            return
        if offset > len(content):
            content += bytes(offset - len(content))
        content[offset : offset + len(data)] = data


Names = dict[str, "Inode | None"]  # None stands for a directory


class Disk:
    """One member's disk, which outlives the member's processes.

    Attributes inject faults: `sync_s` returns the duration of a sync, `full` fails writes that
    extend a file, `sync_fails` fails the next sync, and `crash_in` counts down to the call during
    which the process is killed.
    """

    def __init__(self, random: Random) -> None:
        self.random = random
        self.store = MemoryStore()
        self.sync_s: Callable[[], float] = lambda: 0.0
        self.latency_s = 0.0  # added to every sync, whatever faults do to `sync_s`
        self.stall: Callable[[float], None] = lambda duration_s: None
        # Whether a worker is using the WAL, so that no other thread may write to it.
        self.is_taken: Callable[[], bool] = lambda: False
        self.synced: Callable[[str], None] = lambda what: None  # called after each sync
        self.full = False
        self.sync_fails = False
        self.crash_in = 0
        self.kill: Callable[[], NoReturn] | None = None
        self.failed = ""  # the injected fault that justifies a fatal error
        # The corruption of synced data that a member may still encounter.
        self.corruptions: list[Corruption] = []
        self.flipped: FlippedRow | None = None
        self.had_corrupt_row = False
        self.bytes_written = 0
        self.syncs = 0
        self._names: Names = {}
        self._unsynced_names: list[tuple[str, Names]] = []  # (directory, names before)

    def clone(self) -> Disk:
        """Return a disk with the same files and database, and without faults."""
        disk = Disk(self.random)
        disk.store, disk._names = deepcopy((self.store, self._names))
        disk.settle()
        return disk

    def durable_copy(self) -> Disk:
        """Return a disk with only the synced data. It shares the rows, so it must not commit."""
        disk = Disk(self.random)
        names = self._unsynced_names[0][1] if self._unsynced_names else self._names
        disk._names = {path: inode and inode.durable_copy() for path, inode in names.items()}
        store = disk.store
        store.buckets, store.manifests = dict(self.store.buckets), dict(self.store.manifests)
        store.data_bytes, store.staged = self.store.data_bytes, self.store.staged
        return disk

    # -- faults -------------------------------------------------------------------------------

    def crash(self) -> None:
        """Simulate a power loss, which only part of the unsynced data survives."""
        self.crash_in = 0
        self._crash_names()
        for inode in {id(found): found for found in self._names.values() if found}.values():
            inode.crash(self.random)

    def settle(self) -> None:
        """Simulate a process exit without a power loss: all written data reaches the disk."""
        self.crash_in = 0
        self._unsynced_names.clear()
        for inode in self._names.values():
            if inode is not None:
                inode.unsynced.clear()

    def corrupt(self, corruptions: list[Corruption]) -> None:
        """Corrupt synced data that no unsynced write has changed."""
        for corruption in corruptions:
            self._replace(corruption, corruption.before, corruption.after)
        self.corruptions += corruptions

    def corrupt_row(self, flipped: FlippedRow | None) -> None:
        """Corrupt a backend row, unless `flipped` is None."""
        if flipped is not None:
            self._set_row(flipped.row, flipped.after)
            self.flipped = flipped

    @property
    def is_corrupt(self) -> bool:
        """Whether a starting member may find corrupt data."""
        return bool(self.corruptions) or self.flipped is not None or self.had_corrupt_row

    def undo_corruption(self) -> None:
        """Undo file corruption that had no effect, unless it has been overwritten."""
        for corruption in self.corruptions:
            if corruption.path in self._names:
                self._replace(corruption, corruption.after, corruption.before)
        self.corruptions.clear()

    def restore_row(self, flipped: FlippedRow) -> None:
        """Undo the corruption of a backend row, unless it has been overwritten."""
        rows = self.store.buckets[KEY]
        if rows.get(flipped.row) == flipped.after:
            self._set_row(flipped.row, flipped.before)

    def _set_row(self, row: bytes, sealed: bytes) -> None:
        self.store.buckets[KEY][row] = sealed
        self.store.manifests[KEY][row] = sealed[-CHECKSUM_BYTES:]

    def _replace(self, corruption: Corruption, old: bytes, new: bytes) -> None:
        inode = self._inode(corruption.path)
        inode.drop_cache()
        place = slice(corruption.offset, corruption.offset + len(old))
        if inode.content[place] == old:
            inode.content[place] = new

    def wipe(self) -> None:
        """Erase the disk."""
        self._names.clear()
        self._unsynced_names.clear()
        self.store = MemoryStore()

    def _crash_names(self) -> None:
        if not self._unsynced_names:
            return
        kept = self.random.randrange(len(self._unsynced_names) + 1)
        if kept < len(self._unsynced_names):
            self._names = self._unsynced_names[kept][1]
        self._unsynced_names.clear()

    def _call(self) -> bool:
        """Count a call; True when the process dies in the middle of this one."""
        if self.crash_in:
            self.crash_in -= 1
            return self.crash_in == 0
        return False

    def _die(self) -> None:
        assert self.kill is not None
        self.kill()

    # -- files, as `petcd.storage.files.Files` ------------------------------------------------

    def create(self, path: str) -> SimFile:
        """Create an empty file."""
        self._change_names(os.path.dirname(path))
        inode = self._names[path] = Inode()
        return SimFile(self, path, inode)

    def open(self, path: str) -> SimFile:
        """Open an existing file."""
        return SimFile(self, path, self._inode(path))

    def read(self, path: str) -> bytes:
        """Return a file's content."""
        return bytes(self._inode(path).content)

    def names(self, directory: str) -> list[str]:
        """Names in a directory, sorted."""
        start = directory.rstrip("/") + "/"
        cut = len(start)
        return sorted(
            path[cut:] for path in self._names if path.startswith(start) and "/" not in path[cut:]
        )

    def make_directory(self, path: str) -> None:
        """Create a directory unless it exists."""
        if path not in self._names:
            self._change_names(os.path.dirname(path))
            self._names[path] = None

    def free_bytes(self, directory: str) -> int:
        """Return the free space."""
        return 0 if self.full else 1 << 60

    def rename(self, old: str, new: str) -> None:
        """Rename a file or a directory tree."""
        if old not in self._names:
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT), old)
        self._change_names(os.path.dirname(new))
        for path in list(self._names):
            if path == old or path.startswith(old + "/"):
                self._names[new + path[len(old) :]] = self._names.pop(path)

    def remove(self, path: str) -> None:
        """Remove a file or a directory tree."""
        if path in self._names:
            self._change_names(os.path.dirname(path))
            for name in list(self._names):
                if name == path or name.startswith(path + "/"):
                    del self._names[name]

    def sync_dir(self, path: str) -> None:
        """Sync all directories, because they share one journal."""
        if self._call():
            self._die()
        what = "a removal" if self._has_removed() else "a directory"
        self._unsynced_names.clear()
        self.synced(what)

    def _has_removed(self) -> bool:
        return any(len(before) > len(self._names) for _, before in self._unsynced_names)

    def _inode(self, path: str) -> Inode:
        inode = self._names.get(path)
        if inode is None:
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return inode

    def _change_names(self, directory: str) -> None:
        if self._call():
            self._die()
        self._unsynced_names.append((directory, dict(self._names)))

    # -- operations on open files -------------------------------------------------------------

    def write(self, path: str, inode: Inode, offset: int, data: bytes) -> None:
        """See `File.write`."""
        assert not (path.endswith(".wal") and self.is_taken()), "two callers of the WAL at once"
        if self.full and offset + len(data) > len(inode.content):
            part = data[: max(0, len(inode.content) - offset)]
            inode.write(offset, part)
            self.failed = "full disk"
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)
        if self._call():
            inode.write(offset, data[: self.random.randrange(len(data) + 1)])
            self._die()
        inode.write(offset, data)
        self.bytes_written += len(data)

    def sync(self, path: str, inode: Inode) -> None:
        """See `File.sync`."""
        self.syncs += 1
        if self._call():
            if self.random.random() < 0.5:
                inode.unsynced.clear()
            self._die()
        if self.sync_fails:
            self.sync_fails = False
            self.failed = "failed sync"
            inode.fail_sync(self.random)
            raise OSError(errno.EIO, os.strerror(errno.EIO), path)
        self.stall(self.sync_s() + self.latency_s)
        inode.unsynced.clear()
        if not path.endswith(".tmp") or self._names.get(path) is not inode:  # or since renamed
            self.synced("a new file" if self._unsynced_names else "a file")


class SimFile:
    """An open file of a `Disk`."""

    __slots__ = ("_disk", "_inode", "path")

    def __init__(self, disk: Disk, path: str, inode: Inode) -> None:
        self.path = path
        self._disk = disk
        self._inode = inode

    def write(self, offset: int, data: bytes) -> None:
        """See `petcd.storage.files.File`."""
        self._disk.write(self.path, self._inode, offset, data)

    def sync(self) -> None:
        """See `petcd.storage.files.File`."""
        self._disk.sync(self.path, self._inode)

    def truncate(self, size: int) -> None:
        """See `petcd.storage.files.File`."""
        self._inode.truncate(size)

    def reread(self, start: int, end: int) -> bytes:
        """See `petcd.storage.files.File`."""
        self._inode.drop_cache()
        return bytes(self._inode.content[start:end])

    def close(self) -> None:
        """Do nothing: a simulated file holds no resources."""
