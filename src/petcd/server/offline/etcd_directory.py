"""Reads an etcd member's data directory to find the last Raft index in its database and its WAL.

::

    <member>/snap/db                  bbolt: keys, leases and alarms as of the consistent index
    <member>/snap/<term>-<index>.snap membership as of that index (and etcd's v2 keys)
    <member>/wal                      all later entries

    .snap --entries up to the consistent index--> membership as of the database
          --later entries--> applied by the next member that opens the directory

Up to etcd 3.5, the membership in the database can be stale, so this module reconstructs the
membership from the .snap file and the WAL, as etcd does. A database with a storage version (etcd
3.6 and later) holds the authoritative membership, and the .snap files are not read.

Data from versions before 3.4 is rejected because it is untested. This module modifies no files.

Source: the member startup of etcd 3.5, 3.6 and 3.7.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress

from petcd.base.buckets import Row
from petcd.base.frozen import Frozen
from petcd.core.cluster import ChangeRejected, Membership
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.cluster.versions import NEWEST, load_storage_version, major_minor
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET, CLUSTER_VERSION_SET
from petcd.core.member.bare_requests import apply_bare_request
from petcd.core.member.membership_changes import (
    change_membership,
    publish_member,
    set_cluster_version,
)
from petcd.core.member.meta import load_applied
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.errors import RaftError
from petcd.core.raft.types import ConfState, Entry, EntryType
from petcd.server.start.member_directory import Position
from petcd.server.start.opening import DataUnusable
from petcd.server.start.versions import NEWEST_TEXT, downgrade_advice, newer_storage_version
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.datadir import has_etcd_database
from petcd.storage.errors import StorageError
from petcd.storage.memory import MemoryBackend
from petcd.storage.snapshots.raft_file import RaftSnapshot, newest_snapshot
from petcd.storage.wal.reader import read_wal, valid_snapshots
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.internal import Metadata
from petcd.wire.v2request import Request

ETCD_ORIGINAL = "member.etcd"
"""The name to which `--take-over` renames etcd's original `member` directory."""
ETCD_ORIGINAL_WAL = ETCD_ORIGINAL + ".wal"
"""The name of the copy of etcd's WAL that `--take-over` saves if etcd used a separate --wal-dir."""
_VERSION_MIN = (3, 4)


class TakeOverError(DataUnusable):
    """petcd cannot convert this etcd data directory. The one-line message says what to do."""


class EtcdMember(Frozen):
    """A stopped etcd member.

    Attributes:
        database: Path of the database file to read.
        position: The last entry applied to the database.
        records: The membership at `position`.
        wal_start: (index, term) of the snapshot record from which to read the WAL.
        last_index: Index of the last entry in the WAL.
    """

    identity: Metadata
    database: str
    position: Position
    records: MemberRecords
    wal_start: tuple[int, int]
    last_index: int


def places(data_dir: str, wal_dir: str) -> tuple[str, str]:
    """Return the paths of an etcd member's original `member` and WAL directories.

    If `--take-over` has already converted `data_dir`, these are the originals that the conversion
    preserved. Raises TakeOverError if the data directory only has petcd's data.
    """
    member = os.path.join(data_dir, ETCD_ORIGINAL)
    if os.path.isdir(member):
        wal = os.path.join(data_dir, ETCD_ORIGINAL_WAL)
        return member, wal if os.path.isdir(wal) else os.path.join(member, "wal")
    member = os.path.join(data_dir, "member")
    if os.path.exists(os.path.join(member, "snap", "db")) and not has_etcd_database(member):
        raise TakeOverError(
            f"no etcd data in {data_dir}: {member} belongs to petcd and there is no {ETCD_ORIGINAL}"
        )
    return member, wal_dir or os.path.join(member, "wal")


def is_freshly_restored(data_dir: str, wal_dir: str) -> bool:
    """Whether etcd's `snapshot restore` created the directory and no member has run on it since.

    A restore writes one configuration entry per member in term 1, and then a snapshot record. Once
    a member has run on the directory, the WAL has further entries or a higher term. Returns False
    if the directory is unreadable.
    """
    member = os.path.join(data_dir, "member")
    wal = wal_dir or os.path.join(member, "wal")
    try:
        if not has_etcd_database(member):
            return False
        record = max(valid_snapshots(wal), key=lambda record: record.index)
        replay = read_wal(wal, (record.index, record.term))
    except StorageError, OSError, ValueError:
        return False
    return record.term == replay.hard_state.term == 1 and not replay.entries


def read_etcd_member(member_dir: str, wal_dir: str) -> EtcdMember:
    """Read the state of a stopped etcd member. Raises TakeOverError, StorageError, OSError."""
    try:
        return _read(member_dir, wal_dir)
    except (ValueError, LookupError, AssertionError, RaftError) as error:
        raise TakeOverError(f"cannot read the etcd data in {member_dir}: {error}") from error


def _read(member_dir: str, wal_dir: str) -> EtcdMember:
    snap_dir = os.path.join(member_dir, "snap")
    snapshot = _newest_snapshot(snap_dir, wal_dir)
    wal_start = snapshot.index, snapshot.term
    replay = read_wal(wal_dir, wal_start)
    database, applied = _database(snap_dir, snapshot)
    applied_count = applied - snapshot.index
    if applied_count > len(replay.entries):
        raise TakeOverError(
            f"the database has applied index {applied}, but the WAL in {wal_dir} ends earlier; "
            "pass the --wal-dir that etcd used"
        )
    identity = Metadata.decode(replay.metadata)
    records = _stored_members(database)
    if records is None:
        # A database that was received during a downgrade to 3.5 can lack a storage version,
        # although the database that it replaces has one.
        if not snapshot.data:
            matching = [r for r in valid_snapshots(wal_dir) if r.index == snapshot.index]
            snapshot = newest_snapshot(snap_dir, matching)
        records = _members_at(snapshot, replay.entries[:applied_count], identity)
    _check_version(records.version)
    term = replay.entries[applied_count - 1].term if applied_count else snapshot.term
    position = Position(applied, term, _conf_state(records))
    return EtcdMember(
        identity, database, position, records, wal_start, snapshot.index + len(replay.entries)
    )


def _newest_snapshot(snap_dir: str, wal_dir: str) -> RaftSnapshot:
    """Return the Raft snapshot that etcd would start from. From etcd 3.6 on, it has no data."""
    records = valid_snapshots(wal_dir)
    if _stored_members(os.path.join(snap_dir, "db")) is None:
        return newest_snapshot(snap_dir, records)
    newest = max(records, key=lambda record: record.index)
    return RaftSnapshot(newest.index, newest.term)


def _stored_members(path: str) -> MemberRecords | None:
    """Return the membership in a database of etcd 3.6 or later, or None for an older database.

    Raises TakeOverError if the database's format is too new.
    """
    with BoltFile(path) as file:
        if version := newer_storage_version(file):
            raise _too_new(version)
        records = MemberRecords.read(_Rows(file)) if load_storage_version(file) else None
    return records if records is not None and records.members else None


class _Rows:
    """Presents a bbolt file as the rows that `MemberRecords.read` scans."""

    def __init__(self, file: BoltFile) -> None:
        self._file = file

    def scan(self, bucket: bytes, start: bytes, end: bytes | None) -> Iterator[Row]:
        for rows in self.scan_chunks(bucket, start, end):
            yield from rows

    def scan_chunks(
        self, bucket: bytes, start: bytes, end: bytes | None, rows: int = 0
    ) -> Iterator[list[Row]]:
        for leaf in self._file.scan_chunks(bucket):
            yield [row for row in leaf if row[0] >= start and (end is None or row[0] < end)]


def _database(snap_dir: str, snapshot: RaftSnapshot) -> tuple[str, int]:
    """Return the path and applied index of the database to resume from.

    etcd saves a database received from the leader as `<index>.snap.db` and later renames that file
    to `db`. If etcd crashed before the rename, `db` is older than `snapshot`, and the received file
    is returned instead.
    """
    path = os.path.join(snap_dir, "db")
    applied = _applied(path)
    if applied >= snapshot.index:
        return path, applied
    path = os.path.join(snap_dir, f"{snapshot.index:016x}.snap.db")
    if os.path.exists(path):
        return path, max(_applied(path), snapshot.index)
    raise TakeOverError(
        f"the database in {snap_dir} is older than the snapshot at index {snapshot.index}; "
        "start etcd on this data directory, stop it cleanly, then retry"
    )


def _applied(path: str) -> int:
    """Return a database's applied index."""
    with BoltFile(path) as file:
        return load_applied(file)[0]


def _check_version(version: str) -> None:
    """Reject an unsupported cluster version. `version` is "" if none has been decided yet."""
    found = major_minor(version)
    if found is not None and found > NEWEST:
        raise _too_new(version)
    if found is not None and found < _VERSION_MIN:
        raise TakeOverError(
            f"the cluster version is {version}, but petcd can only take over etcd 3.4 to "
            f"{NEWEST_TEXT}; upgrade all members to 3.4, one minor version at a time, then retry"
        )


def _too_new(version: str) -> TakeOverError:
    return TakeOverError(
        f"the data has the format of etcd {version}, but petcd can only take over 3.4 to "
        f"{NEWEST_TEXT}; start etcd again, {downgrade_advice(version)}, then retry"
    )


# -- members ----------------------------------------------------------------------------------


def _members_at(
    snapshot: RaftSnapshot, entries: Iterable[Entry], identity: Metadata
) -> MemberRecords:
    """Return the cluster membership that results from applying `entries` after `snapshot`."""
    backend = MemoryBackend()
    if snapshot.data:
        MemberRecords.decode(snapshot.data).write(backend)
    membership = Membership(
        backend=backend, cluster_id=identity.ClusterID, local_id=identity.NodeID
    )
    membership.load()
    for entry in entries:
        _apply_entry(membership, entry)
    return MemberRecords.read(backend)


def _apply_entry(membership: Membership, entry: Entry) -> None:
    """Apply a Raft entry only if it changes the membership or the cluster version."""
    if entry.type != EntryType.NORMAL:
        change = decode_conf_change(entry)
        assert change is not None, entry
        with suppress(ChangeRejected):
            change_membership(membership, change)
        return
    number, body = request_in(entry)
    if number == CLUSTER_VERSION_SET:
        set_cluster_version(membership, body)
    elif number == CLUSTER_MEMBER_ATTR_SET:
        publish_member(membership, body)
    elif number < 0:
        apply_bare_request(Request.decode(entry.data), membership)


def request_in(entry: Entry) -> tuple[int, bytes]:
    """Return (field number, body) of the request in an entry's InternalRaftRequest.

    The protobuf field number identifies the request type. The number is 0 if the entry has no
    request, and -1 for a v2 request that is not wrapped in an InternalRaftRequest.
    """
    if entry.type != EntryType.NORMAL or not entry.data:
        return 0, b""
    try:
        _, number, body = parse_internal(entry.data)
    except DecodeError:
        return -1, entry.data
    return number, body


def _conf_state(records: MemberRecords) -> ConfState:
    """Derive Raft's lists of voters and learners from the member records.

    The two always agree, because etcd updates the Raft configuration and the records together.
    """
    return ConfState(
        voters=[member.id for member in records.members if not member.is_learner],
        learners=[member.id for member in records.members if member.is_learner],
    )
