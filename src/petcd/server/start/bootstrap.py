"""Creates the files of a new member, or opens the files of an existing member.

    first start  creates a WAL with the member's metadata; an initial member of a new cluster
                 also gets one Raft entry per initial member
    restart      opens the backend and reads the WAL entries after its applied index; the
                 --initial-* flags are ignored, as in etcd

`opening` builds the member from these files, and `first_start` determines a new member's identity.
"""

import os
import random
import secrets
import struct
from collections.abc import Callable
from contextlib import ExitStack

from petcd.base.data_faults import Fault
from petcd.core.cluster import format_id
from petcd.core.member.meta import load_applied
from petcd.server.config.flag_values import AUTO
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import Logger
from petcd.server.start.initial_cluster import bootstrap_members_of
from petcd.server.start.opening import DataUnusable as DataUnusable
from petcd.server.start.opening import FirstStart, Opened, Opening, wal_start
from petcd.server.start.repair import check_alarm
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt, CommitsOutOfOrder
from petcd.storage.files import OsFiles, UnsyncedFiles
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.conversion import add_checksums, rewrite
from petcd.storage.lmdb.pages import reorder_commits
from petcd.storage.snapshots.store import settle
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import valid_snapshots

# Exceptions that decoding database rows can raise if the rows are corrupt or were not written by
# petcd.
UNREADABLE = (ValueError, LookupError, AssertionError, struct.error)


def create_member(
    config: ServerConfig,
    data_dir: DataDir,
    start: FirstStart,
    progress: Callable[[int], None] = lambda rows: None,
) -> Opened:
    """Create the files of a member that has never run. Raises DataUnusable, StorageError."""
    opening = Opening(config, random.randrange, progress)
    identity = start.identity
    identity.directory_id = secrets.randbits(64)
    backend = _empty_backend(data_dir)
    add_checksums(data_dir, backend)
    data_dir.lock_wal()
    wal = Wal.create(data_dir.wal_path, identity.encode(), files=_files(config))
    if start.initial_members:
        return opening.found(wal, backend, identity, start.initial_members)
    return opening.join(wal, backend, identity)


def check_unused(data_dir: DataDir) -> None:
    """Raise DataUnusable if a data directory without a WAL has a database with data."""
    if os.path.exists(data_dir.db_path):
        _empty_backend(data_dir).close()


def _empty_backend(data_dir: DataDir) -> LmdbBackend:
    backend = LmdbBackend(data_dir.db_path)
    applied_index, _ = load_applied(backend)
    if applied_index:
        backend.close()
        raise DataUnusable(
            f"found the database {data_dir.db_path} (applied index {applied_index}) but no WAL in "
            f"{data_dir.wal_path}; start with the --wal-dir that this member used before, or "
            "replace the member with `etcdctl member replace` if its WAL is lost",
            is_permanent=False,  # The WAL's volume may still be mounted.
            fault=Fault.MISSING,
        )
    return backend


def has_run(data_dir: DataDir) -> bool:
    """Return whether the data directory has a WAL to resume from."""
    return Wal.exists(data_dir.wal_path)


def restart(
    config: ServerConfig,
    data_dir: DataDir,
    log: Logger,
    progress: Callable[[int], None],
    *,
    checks_alarm: bool = False,
) -> Opened:
    """Open the files of a member that has run before.

    `progress` is called with the number of rows read while the key index is built. Raises
    DataUnusable and StorageError. With `checks_alarm`, raises NamedByAlarm if the CORRUPT alarm
    names this member.
    """
    opening = Opening(config, random.randrange, progress)
    wal_dir = data_dir.wal_path
    if settle_snapshot(data_dir):
        log.info("finished installing a snapshot")
    with ExitStack() as open_files:
        backend = open_database(data_dir, log)
        open_files.callback(backend.close)
        if checks_alarm:
            check_alarm(backend, wal_dir)
        start = wal_start(backend, wal_dir)
        wal, replay = Wal.open(wal_dir, start, files=_files(config))
        open_files.callback(wal.close)
        try:
            opened = opening.reopen(
                wal, replay, start, backend, lambda identity: bootstrap_members_of(config, identity)
            )
        except UNREADABLE as error:
            raise BackendCorrupt(data_dir.db_path, f"{type(error).__name__}: {error}") from error
        if replay.torn_bytes:
            log.warn(
                "truncated a torn write at the end of the WAL",
                bytes=replay.torn_bytes,
                directory=wal_dir,
            )
        if config.force_new_cluster:
            log.warn(
                "--force-new-cluster made this member the only member of its cluster",
                removed_member_ids=[format_id(each) for each in opened.forced_out],
                advice="remove the flag before you add members",
            )
        if not backend.has_checksums:
            log.info("adding checksums to the database")
        add_checksums(data_dir, backend)
        # Building the key index read the whole database. Drop those pages from resident memory.
        backend.release_memory()
        open_files.pop_all()
    return opened


def open_database(data_dir: DataDir, log: Logger) -> LmdbBackend:
    """Open the database, and repair LMDB's bookkeeping, which needs no other member."""
    try:
        backend = LmdbBackend(data_dir.db_path)
    except CommitsOutOfOrder as found:
        log.warn("restoring the order of the database's commits", error=found.why.split(";")[0])
        reorder_commits(found)
        backend = LmdbBackend(data_dir.db_path)
    if fault := backend.bookkeeping_fault:
        try:
            rewrite(data_dir, backend)
        except BaseException:
            backend.close()
            raise
        text = "rewrote the corrupt database from its verified rows; no data was lost"
        log.warn(text, damage=fault, advice="check the disk")
    return backend


def _files(config: ServerConfig) -> OsFiles:
    return UnsyncedFiles() if config.unsafe_no_fsync else OsFiles()


def settle_snapshot(data_dir: DataDir) -> bool:
    """Finish or undo a snapshot installation that a crash interrupted.

    Returns True if an installation was finished.
    """
    return settle(
        data_dir.snap_path,
        data_dir.db_path,
        lambda staged: load_applied(staged)[0],
        lambda: [record.index for record in valid_snapshots(data_dir.wal_path)],
    )


def describe(opened: Opened, config: ServerConfig) -> dict[str, object]:
    """Return the fields of the startup line in the server log."""
    membership = opened.member.membership
    local = membership.local
    retention = config.auto_compaction_retention
    if retention == AUTO and opened.member.applier.migration.keeps_etcd_defaults:
        retention += " (migrated from etcd: only for v2 history)"
    return {
        "name": config.name,
        "member_id": format_id(membership.local_id),
        "cluster_id": format_id(membership.cluster_id),
        "data_dir": config.data_dir and os.path.abspath(config.data_dir),
        "member_peer_urls": list(local.peer_urls) if local else [],
        "listen_peer_urls": list(config.listen_peer_urls),
        "listen_client_urls": list(config.listen_client_urls),
        "applied_index": opened.member.applied_index,
        "revision": opened.member.store.revision,
        "keys": len(opened.member.store),
        "heartbeat_interval_ms": config.heartbeat_ms,
        "election_timeout_ms": config.election_ms,
        "quota_bytes": opened.member.applier.quota.bytes_max,
        "auto_compaction": f"{config.auto_compaction_mode} {retention}",
    }
