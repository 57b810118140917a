"""`--take-over`: converts a stopped etcd member's data directory to petcd's format.

::

    <data dir>/member/snap/db   --rows unchanged-------> .member.part/snap/db
    <data dir>/member/wal       --byte for byte--------> .member.part/wal
    <data dir>/member           --renamed, unmodified--> member.etcd
    <data dir>/.member.part     --renamed--------------> member

petcd uses etcd's WAL format, so the WAL is simply copied from the newest snapshot on. The member
keeps its IDs, term and vote. The first start applies the WAL entries that are not yet in the
database.

The `member` directory holds etcd's data until the conversion is complete and synced, and petcd's
data afterwards. If a take-over is interrupted, the next attempt starts from the beginning, so it is
safe to run etcd on the directory between the two attempts. A WAL in a separate `--wal-dir` stays in
place and is used by petcd. A copy of that WAL as etcd left it is saved as `member.etcd.wal`.

etcd stores v2 keys separately from its database, and the take-over does not convert them. Migrate
them with `etcdctl import`.
"""

import fcntl
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from petcd.base.buckets import Row
from petcd.base.frozen import Frozen
from petcd.core.cluster import format_id
from petcd.core.cluster.versions import major_minor
from petcd.server.config.etcd_access import reject_wider_access
from petcd.server.config.settings import ServerConfig
from petcd.server.config.sources import read_settings
from petcd.server.observability.log import Logger
from petcd.server.offline.etcd_directory import (
    ETCD_ORIGINAL,
    ETCD_ORIGINAL_WAL,
    EtcdMember,
    TakeOverError,
    read_etcd_member,
)
from petcd.server.start.member_directory import write_state
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.data_format import write_format
from petcd.storage.datadir import UNFINISHED, has_etcd_database
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirLocked, DataDirUnusable
from petcd.storage.files import OsFiles, make_directory, sync_directory
from petcd.storage.name_swap import exchange
from petcd.storage.ownership import hand_over
from petcd.storage.snapshots.file import read_buckets
from petcd.storage.wal.segment import list_segments, select_segments

# Temporary name for the copy of a WAL in a separate --wal-dir. The copy is renamed to
# ETCD_ORIGINAL_WAL once the `member` directory holds petcd's data.
_WAL_COPY = UNFINISHED + ".wal"
_COPY_BYTES = 1 << 20

Progress = Callable[[int], None]


class Plan(Frozen):
    """What a take-over will do, or has done.

    `segments` are the paths of the WAL segments to copy. `bytes_needed` and `bytes_free` are the
    space that the conversion needs and the space available, both on the data directory's disk.
    """

    member: EtcdMember
    segments: tuple[str, ...]
    bytes_needed: int
    bytes_free: int


def needs_take_over(data_dir: str) -> bool:
    """Return whether the directory holds etcd's data, possibly under an interrupted take-over."""
    member, kept = os.path.join(data_dir, "member"), os.path.join(data_dir, ETCD_ORIGINAL)
    return has_etcd_database(member if os.path.exists(member) else kept)


def settle_take_over(lock: DirectoryLock) -> None:
    """Undo or complete the final renames of an interrupted take-over. Raises OSError."""
    data_dir = lock.path
    member = os.path.join(data_dir, "member")
    if not needs_take_over(data_dir):
        if os.path.exists(os.path.join(data_dir, _WAL_COPY)):
            _keep_wal_copy(data_dir)
    elif not os.path.exists(member):
        os.rename(os.path.join(data_dir, ETCD_ORIGINAL), member)
        sync_directory(data_dir)


def take_over_at_start(config: ServerConfig, log: Logger, lock: DirectoryLock) -> None:
    """Convert a starting member's directory if it holds etcd's data. Blocks.

    Raises ConfigError and the errors of `take_over`.
    """

    def check_access(member: EtcdMember) -> None:
        if version := major_minor(member.records.version):
            reject_wider_access(read_settings(config.arguments, os.environ)[0], version)

    settle_take_over(lock)
    if needs_take_over(lock.path):
        log.info("taking over the data of an etcd server", data_dir=config.data_dir)
        done = take_over(lock, check=check_access)
        log.info("took over the data of an etcd server", **describe_plan(done, config.data_dir))


def plan(data_dir: str, wal_dir: str) -> Plan:
    """Plan a take-over without modifying anything. Raises TakeOverError, StorageError, OSError."""
    member_dir = os.path.join(data_dir, "member")
    wal_path = wal_dir or os.path.join(member_dir, "wal")
    for name in (ETCD_ORIGINAL, ETCD_ORIGINAL_WAL):
        path = os.path.join(data_dir, name)
        if os.path.exists(path) and not _is_leftover(path):
            raise TakeOverError(
                f"{path} exists from an earlier take-over; "
                "move it out of the data directory, then retry"
            )
    found = read_etcd_member(member_dir, wal_path)
    segments = select_segments(list_segments(OsFiles(), wal_path), found.wal_start[0], wal_path)
    paths = tuple(os.path.join(wal_path, segment.name) for segment in segments)
    needed = sum(os.path.getsize(path) for path in (found.database, *paths))
    return Plan(found, paths, needed, shutil.disk_usage(data_dir).free)


def take_over(
    lock: DirectoryLock,
    progress: Progress = lambda rows: None,
    check: Callable[[EtcdMember], None] = lambda member: None,
) -> Plan:
    """Convert the data directory of `lock`. Call `settle_take_over` first.

    `progress` receives the number of rows converted so far. `check` may raise an error before the
    conversion. Raises TakeOverError, StorageError or OSError, leaving etcd's directory unchanged.
    """
    data_dir, wal_dir = lock.path, lock.wal_dir
    member, part = os.path.join(data_dir, "member"), os.path.join(data_dir, UNFINISHED)
    with _block_member_start(data_dir):
        done = plan(data_dir, wal_dir)
        check(done.member)
        if done.bytes_free < done.bytes_needed:
            raise DataDirUnusable(
                data_dir,
                f"the take-over needs {done.bytes_needed} bytes of disk space, but only "
                f"{done.bytes_free} are free; free up space, then retry",
            )
        # Deleting ETCD_ORIGINAL is safe: `plan` has verified that this directory, if it exists, is
        # a leftover of an interrupted take-over and not etcd's data.
        for leftover in (UNFINISHED, _WAL_COPY, ETCD_ORIGINAL):
            shutil.rmtree(os.path.join(data_dir, leftover), ignore_errors=True)
        try:
            make_directory(os.path.join(part, "snap"))
            write_format(part)
            _convert(done.member, os.path.join(part, "snap", "db"), progress)
            wal_copy = os.path.join(data_dir, _WAL_COPY) if wal_dir else os.path.join(part, "wal")
            _copy_wal(done.segments, wal_copy)
            for path in (part, wal_copy):
                hand_over(path, os.stat(member))
            lock.check()
            _swap_into_place(data_dir, part, member)
            if wal_dir:
                _keep_wal_copy(data_dir)
        finally:
            shutil.rmtree(part, ignore_errors=True)
    return done


def describe_plan(plan: Plan, data_dir: str) -> dict[str, Any]:
    """Return a summary of the plan, for the server log or command output."""
    member = plan.member
    return {
        "member_id": format_id(member.identity.NodeID),
        "cluster_id": format_id(member.identity.ClusterID),
        "cluster_version": member.records.version or "not decided",
        "members": [one.name or format_id(one.id) for one in member.records.members],
        "database_index": member.position.index,
        "last_index": member.last_index,
        "kept": os.path.join(data_dir, ETCD_ORIGINAL),
    }


@contextmanager
def _block_member_start(data_dir: str) -> Iterator[None]:
    """Hold the lock that etcd takes on its database. Raises DataDirLocked if etcd is running."""
    path = os.path.join(data_dir, "member", "snap", "db")
    # NFS grants an exclusive lock only on a file that is open for writing.
    fd = os.open(path, os.O_RDWR if os.access(path, os.W_OK) else os.O_RDONLY)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    except BlockingIOError:
        raise DataDirLocked(data_dir, 0) from None
    finally:
        os.close(fd)


def _convert(member: EtcdMember, path: str, progress: Progress) -> None:
    """Copy the rows of etcd's bbolt database into a new LMDB database."""
    rows = 0

    def counted(chunks: Iterator[list[Row]]) -> Iterator[list[Row]]:
        nonlocal rows
        for chunk in chunks:
            yield chunk
            rows += len(chunk)
            progress(rows)

    with BoltFile(member.database) as file:
        file.check()
        buckets = ((name, counted(chunks)) for name, chunks in read_buckets(file))
        write_state(path, buckets, member.records, member.position, member.wal_start)


def _copy_wal(segments: tuple[str, ...], directory: str) -> None:
    make_directory(directory)
    for path in segments:
        with open(path, "rb") as source, open(_new_file(directory, path), "wb") as target:
            shutil.copyfileobj(source, target, _COPY_BYTES)
            target.flush()
            os.fsync(target.fileno())
    sync_directory(directory)


def _new_file(directory: str, path: str) -> int:
    name = os.path.join(directory, os.path.basename(path))
    return os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)


def _is_leftover(path: str) -> bool:
    """Return whether `path` holds petcd's converted data rather than etcd's original.

    `_swap_into_place` briefly stores the converted data under the name ETCD_ORIGINAL, where an
    interrupted take-over can leave it. Only petcd's data has a `format` file. Data that a member
    has used, and that an operator renamed during a rollback, also has a `lock` file.
    """
    has_format, was_used = (os.path.exists(os.path.join(path, x)) for x in ("format", "lock"))
    return has_format and not was_used


def _keep_wal_copy(data_dir: str) -> None:
    os.rename(os.path.join(data_dir, _WAL_COPY), os.path.join(data_dir, ETCD_ORIGINAL_WAL))
    sync_directory(data_dir)


def _swap_into_place(data_dir: str, part: str, member: str) -> None:
    """Rename `part` to `member`, and the original `member` to ETCD_ORIGINAL."""
    kept = os.path.join(data_dir, ETCD_ORIGINAL)
    os.rename(part, kept)
    sync_directory(data_dir)
    if not exchange(member, kept):
        os.rename(kept, part)
        os.rename(member, kept)  # After a crash here, `settle_take_over` undoes it.
        try:
            os.rename(part, member)
        except OSError:
            os.rename(kept, member)
            raise
    sync_directory(data_dir)
