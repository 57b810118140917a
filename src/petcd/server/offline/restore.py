"""`snapshot restore`: creates the data directory of one member of a new cluster from a snapshot.

The members and their IDs are derived from `--initial-cluster` and `--initial-cluster-token`, as
when bootstrapping. The membership stored in the snapshot is discarded. A member restored with a
token that differs from the old cluster's gets a new cluster ID, so it can never talk to the old
cluster by mistake. With the old token and peer URLs the member gets the old IDs, so its first start
checks whether the old cluster is still running (see `first_start`). Members restored with the same
flags, each under its own name, start as one cluster at the same Raft log position.

The new cluster keeps the cluster version that is stored in the snapshot.

Source: the rules of etcdutl 3.5.
"""

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain

import google_crc32c

from petcd.base.buckets import Row
from petcd.core.auth.store import AUTH, ENABLED
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.mvcc.revision import KEY_BUCKET
from petcd.core.raft.types import ConfState
from petcd.server.config.settings import ServerConfig
from petcd.server.offline.replay import find_wal_dir, open_database
from petcd.server.offline.revision_bump import BumpTooLarge, bump_revision
from petcd.server.start.initial_cluster import bootstrap_members, check_advertised, identity_of
from petcd.server.start.member_directory import Position, write_member_dir
from petcd.server.start.versions import NEWEST_TEXT, downgrade_advice, newer_storage_version
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.datadir import BEFORE_RECOVERY, INSTALLED, OLD_PREFIX, UNFINISHED
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirError
from petcd.storage.journal import STATE_BUCKETS
from petcd.storage.lmdb.pages import is_lmdb
from petcd.storage.reserve import RESERVE_NAME
from petcd.storage.snapshots.file import Bucket, check_digest, exported_buckets, read_buckets
from petcd.wire.internal import Metadata

_NOT_IN_USE = (UNFINISHED, INSTALLED, OLD_PREFIX, BEFORE_RECOVERY, "lost+found")


class RestoreRejected(Exception):
    """The snapshot cannot be restored.

    The target directory is not empty, the snapshot's format is too new, --bump-revision is too
    large, or --require-auth is not met.
    """


def restore(
    snapshot: str,
    config: ServerConfig,
    skip_digest: bool,
    bump: int = 0,
    needs_auth: bool = False,
    *,
    allows_loss: bool = False,
) -> tuple[Metadata, list[MemberInfo]]:
    """Create a member's data directory from the snapshot file at the path `snapshot`.

    Returns the new member's identity (member ID and cluster ID) and all members of the new cluster.

    Uses these settings from `config`: data and WAL directories, name, initial cluster, token and
    advertised peer URLs. `bump` is added to the store's revision (see the `revision_bump` module),
    and 0 leaves the revision unchanged. `needs_auth` is --require-auth, and `allows_loss` is
    --allow-missing-writes.

    Raises ConfigError, RestoreRejected, and the errors of `open_database` and `write_member_dir`.
    """
    with locked_target(config) as lock:
        if not skip_digest:
            check_digest(snapshot)
        with _read_snapshot(snapshot, allows_loss) as read:
            buckets = requiring_auth(read) if needs_auth else read
            try:
                bumped = bump_revision(buckets, bump) if bump else buckets
                return restore_buckets(lock, bumped, config)
            except BumpTooLarge as error:
                raise RestoreRejected(str(error)) from None


@contextmanager
def locked_target(config: ServerConfig) -> Iterator[DirectoryLock]:
    """Check the cluster flags of a restore, lock its directories, and check that they are empty.

    Raises ConfigError, RestoreRejected, DataDirError.
    """
    _new_members(config)
    try:
        lock = DirectoryLock(config.data_dir, config.wal_dir)
    except DataDirError:
        _check_empty(config)  # Where etcd has an error for the case, report etcd's error.
        raise
    with lock:
        _check_empty(config)
        yield lock


def _new_members(config: ServerConfig) -> list[MemberInfo]:
    members = sorted(bootstrap_members(config), key=lambda member: member.id)
    local = next(member for member in members if member.name == config.name)
    check_advertised(config, local.peer_urls)
    return members


def _check_empty(config: ServerConfig) -> None:
    if os.path.exists(config.data_dir) and not _is_empty(config.data_dir):
        raise RestoreRejected(f'data-dir "{config.data_dir}" not empty or could not be read')
    if config.wal_dir and not _is_new(config.wal_dir):
        raise RestoreRejected(f'wal-dir "{config.wal_dir}" exists')


def restore_buckets(
    lock: DirectoryLock,
    buckets: Iterator[Bucket],
    config: ServerConfig,
    *,
    binds_state: bool = False,
) -> tuple[Metadata, list[MemberInfo]]:
    """Create a member's data directory from `buckets`, and return its identity and all members.

    The identity includes a checksum of the data, by which members with different data reject each
    other. With `binds_state`, the cluster ID also depends on that checksum. `snapshot restore` must
    derive etcd's cluster ID instead.

    `lock` is the result of `locked_target`. Raises the errors of `write_member_dir`.
    """
    members = _new_members(config)
    ids, identity = [member.id for member in members], identity_of(config, members)
    if len(members) > 1:
        buckets = _binding(buckets, identity, binds_state)
    write_member_dir(
        lock,
        buckets,
        identity,
        MemberRecords(tuple(members), (), ""),
        Position(len(ids), 1, ConfState(voters=ids)),
    )
    return identity, members


def requiring_auth(buckets: Iterator[Bucket]) -> Iterator[Bucket]:
    """Yield `buckets`, and then raise RestoreRejected unless they have authentication enabled."""
    settings: list[Row] = []
    for name, chunks in buckets:
        if name == AUTH:
            settings = [(bytes(key), bytes(value)) for rows in chunks for key, value in rows]
        yield name, iter([settings]) if name == AUTH else chunks
    if (ENABLED, b"\x01") not in settings:
        raise RestoreRejected(
            "the data has authentication disabled, so the restored cluster would serve anonymous "
            "clients; to accept that, omit --require-auth (auth.enabled=false in the Helm chart)"
        )


def _binding(buckets: Iterator[Bucket], identity: Metadata, binds_state: bool) -> Iterator[Bucket]:
    """Yield `buckets`, and then add their checksum to `identity`, which is written last."""
    checksum = 0

    def summed(chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
        nonlocal checksum
        for rows in chunks:
            checksum = google_crc32c.extend(checksum, b"".join(chain.from_iterable(rows)))
            yield rows

    for name, chunks in buckets:
        yield name, summed(chunks) if name in (KEY_BUCKET, *STATE_BUCKETS) else chunks
    identity.restored_checksum = checksum
    if binds_state:
        seed = f"{identity.ClusterID}/{checksum}".encode()
        identity.ClusterID = int.from_bytes(hashlib.sha256(seed).digest()[:8])


@contextmanager
def _read_snapshot(path: str, allows_loss: bool) -> Iterator[Iterator[Bucket]]:
    """Verify a snapshot or a database file, and yield its buckets."""
    if is_lmdb(path) or (find_wal_dir(path) and not allows_loss):
        with open_database(path, allows_loss=allows_loss) as rows:
            yield exported_buckets(rows)
        return
    with BoltFile(path) as file:
        file.check()
        version = newer_storage_version(file)
        if version:
            raise RestoreRejected(
                f"the snapshot has the format of etcd {version}, but petcd reads only up to "
                f"{NEWEST_TEXT}; {downgrade_advice(version)}, then save a new snapshot"
            )
        yield read_buckets(file)


def _is_new(wal_dir: str) -> bool:
    """Return whether `wal_dir` is missing or empty.

    `lost+found` is ignored, so that the mount point of a dedicated disk counts as empty. So is the
    reserve, which remains if an operator has deleted only the segments.
    """
    try:
        return set(os.listdir(wal_dir)) <= {"lost+found", RESERVE_NAME}
    except FileNotFoundError:
        return True
    except OSError:
        return False


def _is_empty(path: str) -> bool:
    """Return whether the directory is empty, ignoring old data and a killed restore's files."""
    try:
        return all(name.startswith(_NOT_IN_USE) for name in os.listdir(path))
    except OSError:
        return False
