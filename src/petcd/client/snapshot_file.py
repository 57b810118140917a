"""Writes a snapshot to a file atomically, after verifying its checksum.

The last 32 bytes of the snapshot stream are the SHA-256 of all preceding bytes.
"""

import hashlib
import os
from os import PathLike
from typing import Self

from petcd.base.output_file import OutputFile, Staging

DIGEST_BYTES = 32


class SnapshotCorrupt(Exception):
    """The received snapshot does not match its checksum."""


class SnapshotFile:
    """Writes a snapshot to `path.part`, which `finish` renames to `path`.

    Use it as a context manager: leaving the block deletes `path.part` unless `finish` has renamed
    it. With `direct`, which is for pipes and devices, the data goes to `path` itself.
    """

    def __init__(self, path: str | PathLike[str], *, direct: bool = False) -> None:
        """Create the temporary file. Raises OSError, also if `path` already has a writer."""
        self._output = OutputFile(os.fspath(path), Staging.NONE if direct else Staging.FIXED)
        self.part = self._output.part
        self._digest = hashlib.sha256()
        self._last = b""
        self.size = 0

    def write(self, piece: bytes) -> None:
        """Append a chunk of the snapshot."""
        self._output.file.write(piece)
        self.size += len(piece)
        held = self._last + piece
        self._digest.update(held[:-DIGEST_BYTES])
        self._last = held[-DIGEST_BYTES:]

    def finish(self) -> int:
        """Verify the checksum, fsync the temporary file and rename it to `path`.

        Returns the file's size in bytes. Raises SnapshotCorrupt or OSError.
        """
        if self.size <= DIGEST_BYTES or self._digest.digest() != self._last:
            raise SnapshotCorrupt(f"checksum mismatch after {self.size} bytes; try again")
        self._output.publish()
        return self.size

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._output.__exit__()
