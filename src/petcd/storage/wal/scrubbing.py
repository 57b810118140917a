"""Verifies the segments of a WAL that is in use, in steps that can run on any thread.

A segment's bytes are compared with the checksum in `Segment.synced`, which the WAL computed when it
wrote or validated them. The comparison also covers framing and record types, which the records' own
CRCs omit. Synced bytes never change, so appends and rotations cannot cause a false report. The WAL
resets `synced` before it removes a segment.
"""

import errno
import os
from collections.abc import Iterator

from google_crc32c import extend

from petcd.storage.errors import WalCorrupt
from petcd.storage.files import Files
from petcd.storage.wal.segment import Segment

STEP_BYTES = 512 << 10


def verify_segments(files: Files, directory: str, segments: list[Segment]) -> Iterator[None]:
    """Read the segments from the disk, and yield after each step. Raises WalCorrupt, OSError."""
    for segment in segments:
        path = os.path.join(directory, segment.name)
        length, expected = segment.synced
        crc = start = 0
        try:
            for start in range(0, length, STEP_BYTES):
                crc = extend(crc, _read(files, path, start, min(length, start + STEP_BYTES)))
                yield
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.EIO, errno.EBADMSG):
                raise
            fault = WalCorrupt(path, start, os.strerror(error.errno))
        else:
            if crc == expected:
                continue
            fault = WalCorrupt(path, 0, f"the first {length} bytes differ from what was written")
        if segment.synced[0]:
            raise fault


def _read(files: Files, path: str, start: int, end: int) -> bytes:
    file = files.open(path)
    try:
        return file.reread(start, end)
    finally:
        file.close()
