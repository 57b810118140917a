"""Creates a member's data directory from existing data, for `snapshot restore` and `backup`.

::

    buckets + members + Raft position  -->  <data dir>/member/snap/db    rows, membership
                                            <data dir>/member/wal        identity, snapshot record

    then:  etcd --data-dir <data dir>       starts from it and ignores the --initial-* flags

The ``member`` directory is renamed into place only when it is complete and synced, so a member
never starts from a partial directory. Members created from the same buckets, members and position
form one cluster.

Reading the source data is left to `restore` and `backup`.
"""

import os
import secrets
from collections.abc import Iterable, Sequence
from contextlib import closing

from petcd.base.frozen import Frozen
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.member.meta import save_applied, save_conf_state, save_wal_start
from petcd.core.raft.types import ConfState, Entry, HardState
from petcd.storage.data_format import write_format
from petcd.storage.datadir import new_member
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirUnusable
from petcd.storage.files import make_directory
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import write_database
from petcd.storage.snapshots.file import Bucket
from petcd.storage.wal.log import Wal
from petcd.wire.internal import Metadata


class Position(Frozen):
    """A position in the Raft log: the last applied entry and the Raft configuration after it."""

    index: int
    term: int
    conf_state: ConfState


class Tail(Frozen):
    """The Raft log entries that follow the last applied entry, in order, and the commit index."""

    entries: Sequence[Entry] = ()
    commit: int = 0


NO_TAIL = Tail()


def write_member_dir(
    lock: DirectoryLock,
    buckets: Iterable[Bucket],
    identity: Metadata,
    records: MemberRecords,
    position: Position,
    tail: Tail = NO_TAIL,
) -> None:
    """Write a member's database and WAL into the directories of `lock`, which have no member yet.

    Args:
        buckets: Rows by bucket, as from `storage.snapshots.file.read_buckets`. The membership and
            the applied index stored in these rows are replaced by `records` and `position`.
        identity: The member ID and cluster ID. This function adds a new directory ID.
        tail: WAL entries to write after `position`.

    Raises StorageFailed, WalExists, DataDirUnusable, and any error from iterating `buckets`.
    """
    identity.directory_id = secrets.randbits(64)
    try:
        with new_member(lock) as member:
            write_format(member)
            make_directory(os.path.join(member, "snap"))
            write_state(os.path.join(member, "snap", "db"), buckets, records, position)
            if lock.wal_dir:
                make_directory(lock.wal_dir)
            _write_wal(lock.wal_dir or os.path.join(member, "wal"), identity, position, tail)
    except OSError as error:
        raise DataDirUnusable(lock.path, error.strerror or str(error)) from error


def write_state(
    path: str,
    buckets: Iterable[Bucket],
    records: MemberRecords,
    position: Position,
    wal_start: tuple[int, int] | None = None,
) -> None:
    """Create the database at `path`, with the given membership and position.

    `wal_start` is (index, term) of the snapshot record from which to read the WAL. It defaults to
    `position`.
    """
    with closing(LmdbBackend(path, data_bytes=write_database(path, buckets))) as backend:
        records.write(backend)
        save_applied(backend, position.index, position.term)
        save_conf_state(backend, position.conf_state)
        save_wal_start(backend, *(wal_start or (position.index, position.term)))
        backend.commit()


def _write_wal(wal_dir: str, identity: Metadata, position: Position, tail: Tail) -> None:
    with closing(Wal.create(wal_dir, identity.encode(), background=False)) as wal:
        if position.index:
            wal.save_snapshot(position.index, position.term, position.conf_state)
        term = tail.entries[-1].term if tail.entries else position.term
        commit = max(position.index, tail.commit)
        wal.save(HardState(term, 0, commit), list(tail.entries))
        wal.sync()
