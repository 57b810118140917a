"""Makes small segments durable without a commit of the file system's journal.

Syncing a new file and its directory writes about 70 kB on ext4, whatever the file's size. Syncing
blocks that already exist writes only those blocks. A writer on a member's disk therefore creates
empty files of a few sizes in batches. It pads a small segment to the size of such a spare file,
overwrites the spare file, syncs it and renames it. The rename is not synced.

Invariants:

* A file with a final name is complete and durable, and never changes, like every other segment.
* After a power failure, a synced segment has either its final name or its spare file's name.
  Readers find it there (`with_unnamed`), and the next writer repeats the rename (`recover`).
"""

import os
import sys
import tempfile
from collections import deque
from contextlib import suppress
from dataclasses import replace
from glob import glob
from typing import Final

from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError, CorruptFile
from petcd.storage.backup.names import SPARES, BackupFile, parse_name
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import End
from petcd.storage.files import OsFiles, sync_data, sync_directory

# A spare file is written twice, so a larger one would save little.
SIZES: Final = (4 << 10, 8 << 10, 16 << 10)
# Each batch of spare files costs one commit.
_BATCH_BYTES: Final = 256 << 10


class Spares:
    """The spare files of one writer in a timeline's `directory`. The methods raise OSError."""

    def __init__(self, directory: str, writer: str) -> None:
        self._directory = os.path.join(directory, SPARES + writer)
        self._unused: dict[int, deque[str]] = {size: deque() for size in SIZES}

    def store(self, data: bytes, path: str) -> None:
        """Make `data`, whose length is in SIZES, durable, and then give it the name `path`."""
        unused = self._unused[len(data)]
        if not unused:
            self._create(len(data))
        spare = unused.popleft()
        try:
            _sync_and_rename(spare, path, data)
        except OSError:
            with suppress(OSError):  # After a failed sync, only the page cache may have the data.
                os.unlink(spare)
            raise

    def close(self) -> None:
        """Remove the unused files if possible."""
        for unused in self._unused.values():
            while unused:
                with suppress(OSError):
                    os.unlink(unused.pop())

    def _create(self, size_bytes: int) -> None:
        OsFiles().make_directory(self._directory)
        for _ in range(_BATCH_BYTES // size_bytes):
            fd, path = tempfile.mkstemp(dir=self._directory)
            self._unused[size_bytes].append(path)
            with open(fd, "wb", buffering=0) as file:
                file.write(bytes(size_bytes))
                if sys.platform == "linux":  # Start the write, so that one commit covers all files.
                    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        # A rename must not become durable in its source directory alone, which would lose the file.
        sync_directory(os.path.dirname(self._directory))
        sync_directory(self._directory)


def with_unnamed(timeline: Timeline, keys: Keys | None) -> Timeline:
    """Add the segments whose rename a power failure has undone. Changes no file. Raises OSError."""
    directory = os.path.join(timeline.directory, timeline.name)
    found: dict[BackupFile, str] = {}
    for name in glob(f"{SPARES}*/*", root_dir=directory):
        with suppress(BackupError, FileNotFoundError):
            if file := _segment_in(path := os.path.join(directory, name), timeline.name, keys):
                found[file] = path
    if not found:
        return timeline
    # Retention can have removed the rest of a run whose writer has never returned.
    ends = {(file.run, file.end.position) for file in timeline.files}
    segments, unnamed = set(timeline.segments), {}
    for file in sorted(found.keys() - segments, key=BackupFile.order):
        if (file.run, file.start) in ends:
            ends.add((file.run, file.end.position))
            segments.add(file)
            unnamed[file.name] = found[file]
    return replace(timeline, segments=sorted(segments, key=BackupFile.order), unnamed=unnamed)


def recover(directory: str, name: str, writer: str, keys: Keys | None) -> None:
    """Rename the segments that `writer` has left in spare files, and remove its empty spare files.

    `name` is the timeline. Files that `keys` cannot decrypt stay. Raises OSError.
    """
    spares = os.path.join(directory, name, SPARES + writer)
    paths = [os.path.join(spares, each) for each in OsFiles().names(spares)]
    if not paths:
        return
    for file_name, path in with_unnamed(read_timeline(directory, name), keys).unnamed.items():
        if path in paths:
            _sync_and_rename(path, os.path.join(directory, name, file_name))
            paths.remove(path)
    for path in paths:
        try:
            _segment_in(path, name, keys)
        except CorruptFile:
            os.unlink(path)
        except BackupError:
            pass


def _segment_in(path: str, timeline: str, keys: Keys | None) -> BackupFile | None:
    """Raises CorruptFile if the spare file is empty or partly written."""
    *_, end = read_records(path, keys, with_rows=False)
    assert isinstance(end, End), end
    return parse_name(end.name) if end.timeline == timeline else None


def _sync_and_rename(spare: str, path: str, data: bytes = b"") -> None:
    with open(spare, "r+b") as file:
        file.write(data)
        file.flush()
        sync_data(file.fileno())
    os.rename(spare, path)
