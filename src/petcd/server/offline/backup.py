"""Copies the data directory of a stopped or running member, to seed a separate cluster.

::

    database, in one read transaction --> its rows, with one member under a new ID --+
    WAL after the applied index --> entries, membership entries emptied -------------+--> backup

The backup contains every write that was acknowledged before it began: writes that are not in the
database yet are in the WAL entries, all of which count as committed (see `replay`). The
backup has a new member ID and cluster ID, so a server started on it cannot be mistaken for a member
of the old cluster.

A running member is not disturbed: the WAL is only read, and the read transaction is registered in
the database's lock file. A stopped member cannot start during the backup, because the backup holds
the lock on the member's data directory.

v2 and v3 keys share one store, so the backup contains both.

The membership of the new cluster is set later, by `--force-new-cluster`.

Source: the backup command of etcdutl 3.5. The progress lines are those of etcd 3.3.
"""

import fcntl
import os
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import NamedTuple

from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET, V2
from petcd.core.member.meta import load_applied
from petcd.core.raft.types import ConfState, Entry, EntryType
from petcd.server.offline.hints import recorded_wal_dir
from petcd.server.offline.replay import read_log
from petcd.server.start.member_directory import Position, Tail, write_member_dir
from petcd.storage.datadir import check_data
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.lmdb.reader import LmdbReader
from petcd.storage.service_links import check_tree
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.internal import Metadata
from petcd.wire.membership import ClusterMemberAttrSetRequest
from petcd.wire.v2request import Request

# A placeholder name and peer URL for the backup's only member, as in etcd. The real values are set
# when a server is started on the backup with --force-new-cluster.
MEMBER_NAME = "etcdctl-v2-backup"
PEER_URL = "http://use-flag--force-new-cluster:2080"
MEMBER_ATTRIBUTES = re.compile("/0/members/[0-9a-fA-F]{1,16}/attributes")

Report = Callable[[str], None]


class BackupFailed(Exception):
    """The source has no data or the target is already in use. The message is one line."""


class BackupPaths(NamedTuple):
    """The source and target directories of a backup.

    An empty `wal_dir` means the member's own WAL directory, and an empty `backup_wal_dir` the
    default location inside `backup_dir`.
    """

    data_dir: str
    wal_dir: str
    backup_dir: str
    backup_wal_dir: str


def back_up(places: BackupPaths, member_id: int, cluster_id: int, report: Report) -> None:
    """Create the backup. `report` is called with one line for each WAL entry that is skipped.

    Raises BackupFailed, DataUnusable, StorageError, OSError.
    """
    check_tree(places.data_dir, places.wal_dir)
    check_data(places.data_dir)
    database = os.path.join(places.data_dir, "member", "snap", "db")
    wal_dir = places.wal_dir or recorded_wal_dir(places.data_dir)
    wal_dir = wal_dir or os.path.join(places.data_dir, "member", "wal")
    if not os.path.exists(database):
        raise BackupFailed(
            f"{places.data_dir} is not a petcd data directory: {database} does not exist; "
            "check --data-dir"
        )
    with (
        DirectoryLock(places.backup_dir, places.backup_wal_dir) as lock,
        _block_member_start(places.data_dir),
        closing(LmdbReader(database)) as source,
    ):
        if os.path.exists(lock.path_of("member")):
            raise BackupFailed(
                f"{places.backup_dir} already contains a member's data; "
                "set --backup-dir to an empty directory"
            )
        index, term = load_applied(source)
        _, replay = read_log(source, wal_dir)
        entries = [entry for entry in _filtered(replay.entries, report) if entry.index > index]
        last = entries[-1].index if entries else index
        write_member_dir(
            lock,
            source.buckets(),
            Metadata(NodeID=member_id, ClusterID=cluster_id),
            MemberRecords((MemberInfo(member_id, (PEER_URL,), MEMBER_NAME),), (), ""),
            Position(index, term, ConfState(voters=[member_id])),
            Tail(entries, last),
        )


@contextmanager
def _block_member_start(data_dir: str) -> Iterator[None]:
    """Lock a stopped member's data directory, so that the member cannot start meanwhile.

    If the member is running, it holds the lock itself, and the backup proceeds without the lock.
    """
    try:
        fd = os.open(os.path.join(data_dir, "member", "lock"), os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        yield
        return
    with suppress(BlockingIOError):
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    try:
        yield
    finally:
        os.close(fd)


def _filtered(entries: list[Entry], report: Report) -> Iterator[Entry]:
    """Yield the Raft entries, with an empty entry in place of each membership entry.

    Membership entries (configuration changes and member attribute updates) describe the old
    cluster, so the new cluster must not apply them.
    """
    for entry in entries:
        why = _skip_reason(entry)
        if why:
            report(f"ignoring {why}")
            entry = Entry(EntryType.NORMAL, entry.term, entry.index, b"")
        yield entry


def _skip_reason(entry: Entry) -> str:
    """Return a description of `entry` if the backup must omit it, or "" otherwise.

    The backup omits configuration changes and member attribute updates, because they describe the
    members of the old cluster.
    """
    if entry.type != EntryType.NORMAL:
        return "EntryConfChange raft entry"
    if not entry.data:
        return ""
    try:
        _, field_number, body = parse_internal(entry.data)
        if field_number == CLUSTER_MEMBER_ATTR_SET:
            member_id = ClusterMemberAttrSetRequest.decode(body).member_ID
            return f"member attribute update on /0/members/{format_id(member_id)}/attributes"
        if field_number == V2:
            request = Request.decode(body)
            if request.Method == "PUT" and MEMBER_ATTRIBUTES.fullmatch(request.Path):
                return f"member attribute update on {request.Path}"
    except DecodeError:
        pass  # Keep a malformed entry: the member that applies it will reject it.
    return ""
