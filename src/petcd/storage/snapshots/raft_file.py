"""Reads the Raft snapshot files, `<term>-<index>.snap`, that etcd stores next to its database.

::

    crc | raftpb.Snapshot: index, term, and etcd's v2 store, which holds the cluster membership
                           and the keys of v2 clients

petcd never writes these files, because it stores the Raft position, the membership and the v2 keys
in its database. As in etcd, a corrupt file is skipped in favor of the next older file.
"""

import os
from collections.abc import Iterable

from google_crc32c import value as crc_of

from petcd.base.frozen import Frozen
from petcd.storage.errors import StorageError
from petcd.storage.wal.record import SnapshotRecord
from petcd.wire.codec import DecodeError
from petcd.wire.raftpb import Snapshot
from petcd.wire.snappb import Snapshot as Envelope


class NoSnapshot(StorageError):
    """The WAL no longer contains the first entries of the Raft log, and `directory` has no valid
    snapshot file that covers the missing entries."""

    def __init__(self, directory: str) -> None:
        super().__init__(f"{directory} has no intact .snap file that matches a WAL snapshot record")
        self.directory = directory


class RaftSnapshot(Frozen):
    """The index, term and data of a Raft snapshot.

    The default values (index 0 and no data) stand for "no snapshot": the log is read from its
    start.
    """

    index: int = 0
    term: int = 0
    data: bytes = b""


def newest_snapshot(directory: str, records: Iterable[SnapshotRecord]) -> RaftSnapshot:
    """Return the newest intact snapshot in `directory` that the WAL has a record of.

    `records` are the WAL's snapshot records, which are matched by index and term. Raises
    NoSnapshot, OSError.
    """
    for record in sorted(records, key=lambda record: record.index, reverse=True):
        if not record.index:
            return RaftSnapshot()
        path = os.path.join(directory, f"{record.term:016x}-{record.index:016x}.snap")
        found = _read(path)
        if found is not None and (found.index, found.term) == (record.index, record.term):
            return found
    raise NoSnapshot(directory)


def _read(path: str) -> RaftSnapshot | None:
    try:
        with open(path, "rb") as file:
            envelope = Envelope.decode(file.read())
        if envelope.data is None or crc_of(envelope.data) != envelope.crc:
            return None
        snapshot = Snapshot.decode(envelope.data)
    except FileNotFoundError, DecodeError:
        return None
    if snapshot.metadata is None:
        return None
    return RaftSnapshot(snapshot.metadata.index, snapshot.metadata.term, snapshot.data or b"")
