"""The snapshot file: the backend's buckets as a bbolt database, as etcd saves and restores it.

::

    view --write_snapshot--> bbolt database --(a file saved by a client ends in its SHA-256)
    bbolt database --read_buckets--> rows for ``lmdb_backend.write_database``

The file contains all of etcd's buckets, even empty ones, because etcd expects them. petcd's `v2`
bucket is included if it has rows. etcd preserves unknown buckets, so the v2 metadata survives a
round trip through etcd. Member-local keys, such as the WAL start position, are excluded.

Callers set the membership when they restore.

Source: etcd's snapshots, and etcdutl 3.5 for the status and hash rules.
"""

import hashlib
import io
import os
from collections.abc import Callable, Iterator
from itertools import chain
from typing import BinaryIO, Final, NamedTuple

import google_crc32c

from petcd.base.buckets import Row, Rows
from petcd.base.output_file import OutputFile
from petcd.storage.backend import BUCKETS, KEY, KEY_BYTES_MAX, NAMED, View
from petcd.storage.bbolt.page import BoltCorrupt
from petcd.storage.bbolt.reader import BoltFile, merge_leaves
from petcd.storage.bbolt.writer import BoltChunks, write_bolt

META: Final = b"meta"
# Keys of the meta bucket that are excluded from snapshots, because they are meaningless to other
# members: the WAL start position and the ages of revisions (see `core.member.meta`), and a flag
# that the per-revision metadata for the v2 API is complete (see `petcd.core.member.v2.markers`).
LOCAL_KEYS: Final = frozenset((b"petcdLogStart", b"petcdAges", b"petcdNoted"))
ETCD_BUCKETS: Final = frozenset(BUCKETS) - {b"v2"}

DIGEST_BYTES: Final = hashlib.sha256().digest_size
# A bbolt database's size is a multiple of this value. If dividing a snapshot file's size by this
# value leaves a remainder of DIGEST_BYTES, the file ends in a SHA-256 digest.
_SECTOR_BYTES: Final = 512
_READ_BYTES: Final = 1 << 20

Bucket = tuple[bytes, Iterator[list[Row]]]


class Status(NamedTuple):
    """The output of `snapshot status`. `size` is in bytes and excludes the digest."""

    hash: int
    revision: int
    total_keys: int
    size: int


class DigestMissing(BoltCorrupt):
    """The snapshot file lacks the SHA-256 digest that `snapshot save` puts at its end."""

    def __init__(self, path: str) -> None:
        super().__init__(path, "snapshot missing hash but --skip-hash-check=false")


class DigestWrong(BoltCorrupt):
    """The digest at the end of the file, `wanted`, differs from the computed digest, `found`."""

    def __init__(self, path: str, wanted: bytes, found: bytes) -> None:
        super().__init__(path, f"expected sha256 {_go_bytes(wanted)}, got {_go_bytes(found)}")
        self.wanted = wanted
        self.found = found


def write_snapshot(
    view: View, file: BinaryIO, expect: Callable[[int], None] = lambda chunk_bytes: None
) -> int:
    """Write the contents of `view` to an empty file and return the size in bytes.

    Suitable for a worker thread, because the view regularly sleeps to let the event loop run.
    `expect` is called with the size of each chunk before it is written, and may raise to abort.
    Raises OSError.
    """
    return write_bolt(file, exported_buckets(view), expect)


def save_buckets(buckets: Iterator[Bucket], path: str, *, replace: bool = True) -> int:
    """Write a snapshot file with its SHA-256 atomically and durably, and return its size in bytes.

    `buckets` must be sorted by name, and include all of etcd's buckets. Raises OSError, without
    `replace` also if `path` exists.
    """
    with OutputFile(path, replace=replace) as output:
        size = write_bolt(output.file, buckets)
        assert isinstance(output.file, io.BufferedRandom), output.file
        output.file.seek(0)
        output.file.write(hashlib.file_digest(output.file, "sha256").digest())
        output.publish()
    return size + DIGEST_BYTES


def save_view(view: Rows, path: str) -> int:
    """Save the contents of `view` with `save_buckets`, and return the file's size in bytes."""
    return save_buckets(exported_buckets(view), path)


def snapshot_chunks(view: View) -> BoltChunks:
    """Return the snapshot file of `view` as chunks that are generated lazily."""
    return BoltChunks(exported_buckets(view))


def exported_buckets(view: Rows) -> Iterator[Bucket]:
    """Yield the buckets and rows of `view` that belong in a snapshot."""
    for name in sorted(BUCKETS):
        if name in ETCD_BUCKETS or any(True for _ in view.scan(name, b"", None)):
            chunks = view.scan_chunks(name, b"", None)
            yield name, without_local_keys(chunks) if name == META else chunks


def without_local_keys(chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
    """Drop the rows of the meta bucket that are meaningful only to the member that wrote them."""
    for rows in chunks:
        yield [row for row in rows if row[0] not in LOCAL_KEYS]


def read_buckets(file: BoltFile) -> Iterator[Bucket]:
    """Yield the buckets that petcd stores, each with its rows in chunks. Raises BoltCorrupt."""
    return _imported(file, ((name, file.scan_chunks(name)) for name in file.names))


def read_checked_buckets(file: BoltFile) -> Iterator[Bucket]:
    """Yield the buckets as `read_buckets` does, and verify every page in the same pass.

    The rows must not be used unless the iteration ends without BoltCorrupt.
    """
    return _imported(file, file.checked_buckets())


def _imported(file: BoltFile, buckets: Iterator[Bucket]) -> Iterator[Bucket]:
    for name, leaves in buckets:
        if name in BUCKETS:
            chunks = merge_leaves(file, name, leaves, 0 if name in NAMED else KEY_BYTES_MAX)
            yield name, without_local_keys(chunks) if name == META else chunks


def read_status(path: str) -> Status:
    """Verify every page and compute the snapshot's status. Raises BoltCorrupt, OSError."""
    with BoltFile(path) as file:
        try:
            return status_of_buckets(file.checked_buckets(), file.size)
        except BoltCorrupt as error:
            text = f"snapshot file integrity check failed. 1 errors found.\n{error.why}"
            raise BoltCorrupt(path, text) from None


def status_of_buckets(buckets: Iterator[Bucket], size: int) -> Status:
    """Compute the result of `snapshot status` by hashing and counting the rows in `buckets`.

    `size` is the database's size in bytes, which is copied into the result.
    """
    crc = revision = total = 0
    for name, chunks in buckets:
        crc = google_crc32c.extend(crc, name)
        for rows in chunks:
            crc = google_crc32c.extend(crc, b"".join(chain.from_iterable(rows)))
            total += len(rows)
            if name == KEY and rows:
                revision = int.from_bytes(rows[-1][0][:8], "big")
    return Status(crc, revision, total, size)


def is_bare_database(size: int) -> bool:
    """Whether a file of this size can be a whole bbolt database without a trailing digest."""
    return size % _SECTOR_BYTES == 0


def has_digest(size: int) -> bool:
    """Whether a file of this size ends in a digest."""
    return size % _SECTOR_BYTES == DIGEST_BYTES


def check_digest(path: str) -> None:
    """Verify the SHA-256 at the end of the file. Raises DigestMissing, DigestWrong, OSError."""
    digest = hashlib.sha256()
    with open(path, "rb") as file:
        size = os.fstat(file.fileno()).st_size
        if not has_digest(size):
            raise DigestMissing(path)
        left = size - DIGEST_BYTES
        while left:
            data = file.read(min(left, _READ_BYTES))
            if not data:
                break
            digest.update(data)
            left -= len(data)
        wanted = file.read(DIGEST_BYTES)
    if digest.digest() != wanted:
        raise DigestWrong(path, wanted, digest.digest())


def _go_bytes(data: bytes) -> str:
    return "[" + " ".join([str(byte) for byte in data]) + "]"
