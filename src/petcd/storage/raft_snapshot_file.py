"""Files with a Raft snapshot, `<term>-<index>.snap`, as etcd keeps them beside its database.

::

    crc | raftpb.Snapshot: index, term, and etcd's tree of v2, which has the members of the cluster
                           and the keys of clients of the v2 API

petcd has none: its database holds all of it.  So this reads only, and a damaged file is passed over
as in etcd, which then goes on from the one before.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass

from google_crc32c import value as crc_of

from petcd.storage.errors import StorageError
from petcd.storage.wal_record import SnapshotRecord
from petcd.wire.codec import DecodeError
from petcd.wire.raftpb import Snapshot
from petcd.wire.snappb import Snapshot as Envelope


class NoSnapshot(StorageError):
    """The log does not begin at its first entry, and no file has what was before: `directory`."""

    def __init__(self, directory: str) -> None:
        super().__init__(f"{directory} has no intact .snap file that matches a WAL snapshot record")
        self.directory = directory


@dataclass(frozen=True, slots=True)
class RaftSnapshot:
    """Where it stands in the log, and its data; zeros and none where the log begins."""

    index: int = 0
    term: int = 0
    data: bytes = b""


def newest_snapshot(directory: str, records: Iterable[SnapshotRecord]) -> RaftSnapshot:
    """The newest of the files in `directory` that is whole and has one of the log's `records`.

    Raises NoSnapshot, OSError.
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
    except (FileNotFoundError, DecodeError):
        return None
    if snapshot.metadata is None:
        return None
    return RaftSnapshot(snapshot.metadata.index, snapshot.metadata.term, snapshot.data or b"")
