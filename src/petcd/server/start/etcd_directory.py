"""What a member of the real etcd left on its disk: where its database and its log stand.

::

    <member>/snap/db                  bbolt; keys, leases and alarms as of its consistent index
    <member>/snap/<term>-<index>.snap members as of that index (and keys of etcd's v2 API)
    <member>/wal                      everything behind that

    .snap --entries up to the consistent index--> members as of the database
          --entries behind it--> to be applied by whoever opens the directory next

etcd itself believes the members of the .snap file and the log, not those of the database.

Refused is what petcd cannot go on with: data of etcd 3.6 and later, and of versions before 3.4,
which nobody has tried. Nothing is changed.
Source: the start of a member of etcd 3.5.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from petcd.cluster import ChangeRefused, Membership
from petcd.cluster.v2_store import MemberRecords
from petcd.member.apply import CLUSTER_MEMBER_ATTR_SET, CLUSTER_VERSION_SET
from petcd.member.bare_requests import apply_bare_request
from petcd.member.membership_changes import (
    change_membership,
    publish_member,
    set_cluster_version,
)
from petcd.member.meta import load_applied
from petcd.raft.changes import decode_conf_change
from petcd.raft.errors import RaftError
from petcd.raft.types import ConfChange, ConfState, Entry, EntryType
from petcd.server.start.member_directory import Position
from petcd.server.start.opening import DataUnusable
from petcd.server.start.versions import major_minor, newer_storage_version
from petcd.storage.bbolt_reader import BoltFile
from petcd.storage.datadir import is_etcds
from petcd.storage.errors import StorageError
from petcd.storage.memory import MemoryBackend
from petcd.storage.raft_snapshot_file import RaftSnapshot, newest_snapshot
from petcd.storage.wal_reader import read_wal, valid_snapshots
from petcd.wire.codec import DecodeError
from petcd.wire.hot import parse_internal
from petcd.wire.internal import Metadata
from petcd.wire.v2request import Request

KEPT = "member.etcd"
"""What etcd left is called so after a take-over."""
KEPT_LOG = KEPT + ".wal"
"""The same for a log that was not in it."""
VERSIONS = ((3, 4), (3, 5))


class NotTakenOver(DataUnusable):
    """petcd cannot go on with this data; the message is one line and says what to do."""


@dataclass(frozen=True, slots=True)
class EtcdMember:
    """A stopped member of etcd.

    `database`: the file to read; `position`: where that stands, `records`: the members there;
    `wal_start`: (index, term) of the snapshot record to read the log from; `last_index`: its end.
    """

    identity: Metadata
    database: str
    position: Position
    records: MemberRecords
    wal_start: tuple[int, int]
    last_index: int


def places(data_dir: str, wal_dir: str) -> tuple[str, str]:
    """The directories of a member of etcd and of its log, where a take-over has put them if there
    was one. Raises NotTakenOver when etcd never was there."""
    member = os.path.join(data_dir, KEPT)
    if os.path.isdir(member):
        log = os.path.join(data_dir, KEPT_LOG)
        return member, log if os.path.isdir(log) else os.path.join(member, "wal")
    member = os.path.join(data_dir, "member")
    if os.path.exists(os.path.join(member, "snap", "db")) and not is_etcds(member):
        raise NotTakenOver(
            f"no etcd data in {data_dir}: {member} belongs to petcd, and there is no {KEPT}"
        )
    return member, wal_dir or os.path.join(member, "wal")


def is_freshly_restored(data_dir: str, wal_dir: str) -> bool:
    """Whether etcd's `snapshot restore` created the directory and no member has run on it since.

    A restore writes one configuration entry per member in term 1, and then a snapshot record. A
    member that runs appends entries or raises the term. An unreadable directory gives False.
    """
    member = os.path.join(data_dir, "member")
    log = wal_dir or os.path.join(member, "wal")
    try:
        if not is_etcds(member):
            return False
        record = max(valid_snapshots(log), key=lambda record: record.index)
        replay = read_wal(log, (record.index, record.term))
    except (StorageError, OSError, ValueError):
        return False
    return record.term == replay.hard_state.term == 1 and not replay.entries


def read_etcd_member(member_dir: str, wal_dir: str) -> EtcdMember:
    """Find out where everything stands. Raises NotTakenOver, StorageError, OSError."""
    try:
        return _read(member_dir, wal_dir)
    except (ValueError, LookupError, AssertionError, RaftError) as error:
        raise NotTakenOver(f"cannot read the etcd data in {member_dir}: {error}") from error


def _read(member_dir: str, wal_dir: str) -> EtcdMember:
    snap_dir = os.path.join(member_dir, "snap")
    snapshot = newest_snapshot(snap_dir, valid_snapshots(wal_dir))
    wal_start = snapshot.index, snapshot.term
    replay = read_wal(wal_dir, wal_start)
    database, applied = _database(snap_dir, snapshot)
    behind = applied - snapshot.index
    if behind > len(replay.entries):
        raise NotTakenOver(
            f"the database has applied index {applied}, but the WAL in {wal_dir} ends earlier; "
            "pass the --wal-dir that etcd used"
        )
    identity = Metadata.decode(replay.metadata)
    records = _members_at(snapshot, replay.entries[:behind], identity)
    _check_version(records.version)
    term = replay.entries[behind - 1].term if behind else snapshot.term
    position = Position(applied, term, _conf_state(records))
    return EtcdMember(
        identity, database, position, records, wal_start, snapshot.index + len(replay.entries)
    )


def _database(snap_dir: str, snapshot: RaftSnapshot) -> tuple[str, int]:
    """The database to go on from, and its index. One that came from the leader waits beside the
    old one until it is installed, and a crash may have come first."""
    path = os.path.join(snap_dir, "db")
    applied = _applied(path)
    if applied >= snapshot.index:
        return path, applied
    path = os.path.join(snap_dir, f"{snapshot.index:016x}.snap.db")
    if os.path.exists(path):
        return path, max(_applied(path), snapshot.index)
    raise NotTakenOver(
        f"the database in {snap_dir} is older than the snapshot at index {snapshot.index}; "
        "start etcd on this data directory, stop it cleanly, then retry"
    )


def _applied(path: str) -> int:
    """The index at which a database stands, if petcd can go on with it. Raises NotTakenOver."""
    with BoltFile(path) as file:
        version = newer_storage_version(file)
        if version:
            raise _too_new(version)
        return load_applied(file)[0]


def _check_version(version: str) -> None:
    """`version`: of the cluster, "" where none was agreed on yet."""
    found = major_minor(version)
    if found is not None and found > VERSIONS[-1]:
        raise _too_new(version)
    if found is not None and found < VERSIONS[0]:
        raise NotTakenOver(
            f"the cluster version is {version}, but petcd can only take over etcd 3.4 and 3.5; "
            "upgrade all members to 3.4 or 3.5 first"
        )


def _too_new(version: str) -> NotTakenOver:
    return NotTakenOver(
        f"the data has the format of etcd {version}, but petcd can only take over 3.4 and 3.5; "
        "run `etcdctl downgrade enable 3.5` on the cluster first"
    )


# -- members ----------------------------------------------------------------------------------


def _members_at(
    snapshot: RaftSnapshot, entries: Iterable[Entry], identity: Metadata
) -> MemberRecords:
    """The members behind the last of `entries`, which follow the snapshot."""
    backend = MemoryBackend()
    if snapshot.data:
        MemberRecords.decode(snapshot.data).write(backend)
    membership = Membership(
        backend=backend, cluster_id=identity.ClusterID, local_id=identity.NodeID
    )
    membership.load()
    for entry in entries:
        _follow(membership, entry)
    return MemberRecords.read(backend)


def _follow(membership: Membership, entry: Entry) -> None:
    """Do what the entry says of members and version, and nothing else."""
    if entry.type != EntryType.NORMAL:
        change = decode_conf_change(entry)
        assert isinstance(change, ConfChange), entry
        with suppress(ChangeRefused):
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
    """(field number, body) of the request that an entry carries; 0 for none, -1 for a bare one."""
    if entry.type != EntryType.NORMAL or not entry.data:
        return 0, b""
    try:
        _, number, body = parse_internal(entry.data)
    except DecodeError:
        return -1, entry.data
    return number, body


def _conf_state(records: MemberRecords) -> ConfState:
    """Raft's configuration is that of the members: etcd changes both with the same entries."""
    return ConfState(
        voters=[member.id for member in records.members if not member.is_learner],
        learners=[member.id for member in records.members if member.is_learner],
    )
