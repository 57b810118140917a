"""Row checksums. Backends store sealed rows, and return only verified, plain rows.

Each bucket is stored as two independent trees::

    rows        key -> value | checksum       detects a changed key or value
    manifest    key -> checksum               detects a missing, repeated or outdated row

A scan reads both trees and requires them to agree. So does a lookup, unless it finds a row in the
`key` bucket: those rows never change, so a row with a valid checksum cannot be outdated.

The checksum is the little-endian CRC-32C of the key and the value. Continuing any CRC over its own
bytes gives a constant, the residue. Each row's CRC also starts from the residue, so one call
verifies any number of concatenated rows. A call per row would slow a list down by a quarter.
"""

from collections.abc import Callable
from struct import Struct
from typing import Final

import google_crc32c

from petcd.base.buckets import Row
from petcd.base.crc import extend_crc
from petcd.storage.errors import BackendCorrupt

CHECKSUM_BYTES: Final = 4
_RESIDUE: Final = 0x48674BC7
_extend: Final = google_crc32c.extend
_pack: Final = Struct("<I").pack


def seal(rows: list[Row]) -> tuple[list[Row], list[Row]]:
    """Return the sealed form of plain rows, and their manifest entries."""
    sealed: list[Row] = []
    manifest: list[Row] = []
    for key, value in rows:
        checksum: bytes = _pack(_extend(_RESIDUE, key + value))
        sealed.append((key, value + checksum))
        manifest.append((key, checksum))
    return sealed, manifest


def is_intact(data: bytes) -> bool:
    """Return whether `data`, the keys and values of sealed rows in turn, has valid checksums."""
    crc: int = _extend(_RESIDUE, data)
    return crc == _RESIDUE


class Verifier:
    """Verifies the rows of the database at `path`, on any thread. Methods raise BackendCorrupt.

    `observers` receive every corruption error before it is raised, on the thread that found it. No
    caller can therefore hide corruption by handling the error.
    """

    __slots__ = ("observers", "path")

    def __init__(self, path: str) -> None:
        self.path = path
        self.observers: list[Callable[[BackendCorrupt], object]] = []

    def corrupt(self, why: str) -> BackendCorrupt:
        """Report corruption to the observers, and return the error to raise."""
        error = BackendCorrupt(self.path, why)
        for observer in self.observers:
            observer(error)
        return error

    def mismatch(self, bucket: bytes) -> BackendCorrupt:
        """Report that a bucket's rows differ from its manifest, and return the error to raise."""
        return self.corrupt(f"a row of bucket {bucket.decode()} is missing or out of place")

    def check(self, bucket: bytes, data: bytes) -> None:
        """Verify the concatenated keys and values of sealed rows."""
        if not is_intact(data):
            raise self._wrong_checksum(bucket)

    def _wrong_checksum(self, bucket: bytes) -> BackendCorrupt:
        return self.corrupt(f"a row of bucket {bucket.decode()} has a wrong checksum")

    def lookup(
        self, bucket: bytes, key: bytes, sealed: bytes | None, checksum: bytes | None
    ) -> bytes | None:
        """Return a key's plain value or None, given what the two trees hold for the key."""
        if checksum != (None if sealed is None else sealed[-CHECKSUM_BYTES:]):
            raise self.mismatch(bucket)
        if sealed is None:
            return None
        self.check(bucket, key + sealed)
        return sealed[:-CHECKSUM_BYTES]

    def rows(self, bucket: bytes, sealed: list[Row], manifest: list[Row]) -> list[Row]:
        """Return the plain rows of a range, given what the two trees hold in the range."""
        if len(sealed) != len(manifest):
            raise self.mismatch(bucket)
        parts = [b""] * (2 * len(sealed))
        for n, (key, value) in enumerate(sealed):
            listed_key, checksum = manifest[n]
            if key != listed_key or value[-CHECKSUM_BYTES:] != checksum:
                raise self.mismatch(bucket)
            parts[2 * n] = key
            parts[2 * n + 1] = value
        if extend_crc(_RESIDUE, parts) != _RESIDUE:
            raise self._wrong_checksum(bucket)
        return [(key, value[:-CHECKSUM_BYTES]) for key, value in sealed]
