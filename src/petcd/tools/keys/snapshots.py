"""Reads the current keys and leases of a snapshot file, without restoring the snapshot."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import chain
from typing import BinaryIO, Final

from petcd.base.buckets import Row
from petcd.core.lease.lessor import BUCKET as LEASE_BUCKET
from petcd.core.member.v2.notes import BUCKET as V2_BUCKET
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET
from petcd.storage.bbolt.page import BoltCorrupt
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.errors import StorageError
from petcd.storage.snapshots.file import (
    DigestWrong,
    check_digest,
    has_digest,
    is_bare_database,
    save_view,
)
from petcd.tools.keys.file import Dump, InvalidDump
from petcd.tools.keys.history import StoredKey, current_keys
from petcd.tools.keys.lines import End, Head, Lease, Line, Pair, written
from petcd.wire.codec import DecodeError
from petcd.wire.internal import StoredLease
lazy from petcd.server.offline.replay import find_wal_dir, open_database
lazy from petcd.server.start.opening import DataUnusable

_MAGIC: Final = b"\xed\xda\x0c\xed"
"""The number that identifies a bbolt file. It follows the header of the first page."""
_MAGIC_AT: Final = 16


def is_snapshot(file: BinaryIO) -> bool:
    """Return whether the seekable `file` starts like a snapshot."""
    file.seek(_MAGIC_AT)
    return file.read(len(_MAGIC)) == _MAGIC


@contextmanager
def open_snapshot(path: str) -> Iterator[BoltFile]:
    """Open a snapshot, or a member's database together with the writes that only its WAL has.

    Raises BoltCorrupt, InvalidDump or OSError.
    """
    with ExitStack() as files:
        if find_wal_dir(path):
            saved = os.path.join(files.enter_context(tempfile.TemporaryDirectory()), "db")
            try:
                with open_database(path) as rows:
                    save_view(rows, saved)
            except BoltCorrupt:
                raise
            except (DataUnusable, StorageError) as error:
                raise InvalidDump(str(error)) from None
            path = saved
        yield files.enter_context(BoltFile(path))


def read_snapshot(file: BoltFile, prefix: bytes) -> tuple[int, Iterator[StoredKey]]:
    """Verify the snapshot's checksum, and return its revision and its current keys with `prefix`.

    A copy of a database file has no checksum, and is accepted. Raises BoltCorrupt, DecodeError or
    OSError.
    """
    size = os.path.getsize(file.path)
    if has_digest(size):
        try:
            check_digest(file.path)
        except DigestWrong:
            raise BoltCorrupt(file.path, "its SHA-256 checksum does not match") from None
    elif not is_bare_database(size):
        raise BoltCorrupt(file.path, "it is truncated, or has data after its checksum")
    last, keys = current_keys(_rows(file, KEY_BUCKET), _rows(file, V2_BUCKET), prefix)
    # A compaction removes the row of the latest revision if that revision only deleted keys.
    compacted = int.from_bytes((file.get(META_BUCKET, SCHEDULED_COMPACT) or b"")[:8], "big")
    return max(last, compacted, 1), keys


def snapshot_as_dump(file: BinaryIO, name: str, prefix: bytes) -> Dump:
    """Convert the current keys with `prefix` of the snapshot in `file` to a temporary dump.

    Errors refer to the file as `name`. Raises InvalidDump or OSError.
    """
    if isinstance(path := getattr(file, "name", None), str) and os.path.isfile(path):
        return _converted(path, name, prefix)
    with tempfile.NamedTemporaryFile() as copy:
        file.seek(0)
        shutil.copyfileobj(file, copy)
        copy.flush()
        return _converted(copy.name, name, prefix)


def _converted(path: str, name: str, prefix: bytes) -> Dump:
    converted = tempfile.TemporaryFile()  # noqa: SIM115
    try:
        with open_snapshot(path) as file:
            converted.writelines(map(written, _dump_lines(file, prefix)))
    except (BoltCorrupt, DecodeError) as error:
        converted.close()
        why = error.why if isinstance(error, BoltCorrupt) else error
        raise InvalidDump(f"{name} is a corrupt snapshot: {why}; use another copy") from None
    return Dump(converted, name)


def _dump_lines(file: BoltFile, prefix: bytes) -> Iterator[Line]:
    revision, keys = read_snapshot(file, prefix)
    stored = (StoredLease.decode(data) for _, data in _rows(file, LEASE_BUCKET))
    ttls = {lease.ID: lease.TTL for lease in stored}
    yield Head(3, revision, "")
    listed = {0}
    for pair, directory_lease in keys:
        # A key in a v2 directory with a TTL must not become permanent.
        lease = pair.lease or directory_lease
        if lease not in listed:
            listed.add(lease)
            yield Lease(lease, ttls.get(lease, 0), ttls.get(lease, -1))
        yield Pair(pair.key, pair.value, lease)
    yield End()


def _rows(file: BoltFile, bucket: bytes) -> Iterator[Row]:
    return chain.from_iterable(file.scan_chunks(bucket))
