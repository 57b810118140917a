"""`--take-over`: the data directory of a stopped member of etcd becomes petcd's.

::

    <data dir>/member/snap/db   --rows as they are-----> .member.part/snap/db      then the two
    <data dir>/member/wal       --byte by byte---------> .member.part/wal          change names:
    <data dir>/member.etcd      what etcd left, untouched

The log is copied from the newest snapshot on, for petcd writes the same format. So the member keeps
its ids, term and vote, and what the log has behind the database is applied by the first start.

`member` is etcd's until all is complete and synced, and petcd's from then on. A take-over that was
killed is repeated from the beginning; etcd may run in between. A log elsewhere (`--wal-dir`) stays
where it is and is petcd's from then on; its copy, `member.etcd.wal`, is what etcd left.

It does not do: keys of the v2 API, which etcd keeps apart (`etcdctl import`).
"""

import fcntl
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from petcd.buckets import Row
from petcd.cluster import format_id
from petcd.server.start.etcd_directory import (
    KEPT,
    KEPT_LOG,
    EtcdMember,
    NotTakenOver,
    read_etcd_member,
)
from petcd.server.start.member_directory import write_state
from petcd.storage.bbolt_reader import BoltFile
from petcd.storage.data_format import write_format
from petcd.storage.datadir import UNFINISHED, is_etcds, make_directory
from petcd.storage.errors import DataDirLocked, DataDirUnusable
from petcd.storage.files import OsFiles, sync_directory
from petcd.storage.name_swap import exchange
from petcd.storage.snapshot_file import read_buckets
from petcd.storage.wal_segment import list_segments, select_segments

# What the copy of a log elsewhere is called until `member` is petcd's.
_LOG_COPY = UNFINISHED + ".wal"
_COPY_BYTES = 1 << 20

Progress = Callable[[int], None]


@dataclass(frozen=True, slots=True)
class Plan:
    """What a take-over will do, or did.

    `segments`: paths of the log's files that are needed. `bytes_needed` and `bytes_free`: on the
    disk of the data directory.
    """

    member: EtcdMember
    segments: tuple[str, ...]
    bytes_needed: int
    bytes_free: int


def needs_take_over(data_dir: str) -> bool:
    """Whether a member of etcd left the directory. Ends what a killed take-over had begun."""
    member, kept = os.path.join(data_dir, "member"), os.path.join(data_dir, KEPT)
    if not os.path.exists(member) and is_etcds(kept):
        os.rename(kept, member)
        sync_directory(data_dir)
    if is_etcds(member):
        return True
    if os.path.exists(os.path.join(data_dir, _LOG_COPY)):
        _keep_log(data_dir)
    return False


def plan(data_dir: str, wal_dir: str) -> Plan:
    """Look, and change nothing. Raises NotTakenOver, StorageError, OSError."""
    member_dir = os.path.join(data_dir, "member")
    log_dir = wal_dir or os.path.join(member_dir, "wal")
    for name in (KEPT, KEPT_LOG):
        path = os.path.join(data_dir, name)
        if os.path.exists(path) and not _is_ours(path):
            raise NotTakenOver(
                f"{path} exists from an earlier take-over; "
                "move it out of the data directory, then retry"
            )
    found = read_etcd_member(member_dir, log_dir)
    segments = select_segments(list_segments(OsFiles(), log_dir), found.wal_start[0], log_dir)
    paths = tuple(os.path.join(log_dir, segment.name) for segment in segments)
    needed = sum(os.path.getsize(path) for path in (found.database, *paths))
    return Plan(found, paths, needed, shutil.disk_usage(data_dir).free)


def take_over(data_dir: str, wal_dir: str, progress: Progress = lambda rows: None) -> Plan:
    """Do it; `wal_dir` "" for a log inside. `progress` is told the rows converted so far.

    Raises NotTakenOver, StorageError, OSError; then etcd's directory is as it was.
    """
    member, part = os.path.join(data_dir, "member"), os.path.join(data_dir, UNFINISHED)
    with _kept_from_starting(data_dir):
        done = plan(data_dir, wal_dir)
        if done.bytes_free < done.bytes_needed:
            raise DataDirUnusable(
                data_dir,
                f"the take-over needs {done.bytes_needed} bytes of disk space, but only "
                f"{done.bytes_free} are free; free up space, then retry",
            )
        for leftover in (UNFINISHED, _LOG_COPY, KEPT):  # the last one is ours, or `plan` refused
            shutil.rmtree(os.path.join(data_dir, leftover), ignore_errors=True)
        try:
            make_directory(os.path.join(part, "snap"))
            write_format(part)
            _convert(done.member, os.path.join(part, "snap", "db"), progress)
            log_copy = os.path.join(data_dir, _LOG_COPY) if wal_dir else os.path.join(part, "wal")
            _copy_log(done.segments, log_copy)
            for path in (part, log_copy):
                _give(path, os.stat(member))
            _change_names(data_dir, part, member)
            if wal_dir:
                _keep_log(data_dir)
        finally:
            shutil.rmtree(part, ignore_errors=True)
    return done


def describe_plan(plan: Plan, data_dir: str) -> dict[str, Any]:
    """What an operator wants to know of it, for a line of the log or a list."""
    member = plan.member
    return {
        "member_id": format_id(member.identity.NodeID),
        "cluster_id": format_id(member.identity.ClusterID),
        "cluster_version": member.records.version or "not decided",
        "members": [one.name or format_id(one.id) for one in member.records.members],
        "database_index": member.position.index,
        "last_index": member.last_index,
        "kept": os.path.join(data_dir, KEPT),
    }


@contextmanager
def _kept_from_starting(data_dir: str) -> Iterator[None]:
    """Hold the lock that etcd takes on its database. Raises DataDirLocked when it has it."""
    fd = os.open(os.path.join(data_dir, "member", "snap", "db"), os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    except BlockingIOError:
        raise DataDirLocked(data_dir, 0) from None
    finally:
        os.close(fd)


def _convert(member: EtcdMember, path: str, progress: Progress) -> None:
    """Write the rows of etcd's database into one of ours."""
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


def _copy_log(segments: tuple[str, ...], directory: str) -> None:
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


def _give(directory: str, owner: os.stat_result) -> None:
    """Let everything belong to the user that etcd ran as, if we are another one (root, then)."""
    if os.geteuid() == owner.st_uid:
        return
    for path, _, names in os.walk(directory):
        for name in ("", *names):
            os.chown(os.path.join(path, name), owner.st_uid, owner.st_gid)


def _is_ours(path: str) -> bool:
    """Whether a take-over made the directory, and was killed before it had its final name."""
    return os.path.exists(os.path.join(path, "format"))


def _keep_log(data_dir: str) -> None:
    os.rename(os.path.join(data_dir, _LOG_COPY), os.path.join(data_dir, KEPT_LOG))
    sync_directory(data_dir)


def _change_names(data_dir: str, part: str, member: str) -> None:
    """`part` becomes `member`, and `member` the one that is kept."""
    kept = os.path.join(data_dir, KEPT)
    os.rename(part, kept)
    sync_directory(data_dir)
    if not exchange(member, kept):
        os.rename(kept, part)
        os.rename(member, kept)  # killed here, `needs_take_over` takes it back
        try:
            os.rename(part, member)
        except OSError:
            os.rename(kept, member)
            raise
    sync_directory(data_dir)
