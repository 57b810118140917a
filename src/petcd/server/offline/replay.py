"""Gives every offline command the data that a member's database and its whole WAL contain.

::

    database: 1 .. applied | WAL: .. commit index | .. last index

The database can lack the last 30 s of writes (see `committer`). The stored commit index lags too,
because a follower learns of a commit after the client, and because the index is not synced. Every
entry of the WAL can therefore be an acknowledged write, so all of them are applied. An entry that
the cluster never committed was never acknowledged, so applying it is a valid outcome too.

The resulting writes stay in the backend's buffer, so the member's files do not change. Without its
WAL, a database is accepted only if its last commit is final (see `hints`). As in etcd, a
copy of etcd's database is always accepted: it looks like a snapshot, and lags by at most 100 ms.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import cast

from petcd.base.buckets import Buckets
from petcd.core.member import Member
from petcd.core.member.apply import UnreadableEntry
from petcd.core.member.meta import load_applied
from petcd.core.raft.errors import JointConsensus
from petcd.core.raft.types import HardState
from petcd.server.config.settings import ServerConfig, default_config
from petcd.server.offline.etcd_directory import read_etcd_member
from petcd.server.offline.hints import recorded_wal_dir
from petcd.server.start.member_directory import write_state
from petcd.server.start.opening import DataUnusable, Opening, wal_start
from petcd.storage.backend import Backend
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.datadir import DataDir
from petcd.storage.errors import WalError
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import write_database
from petcd.storage.lmdb.pages import is_lmdb
from petcd.storage.lmdb.reader import LmdbReader
from petcd.storage.snapshots.database_copy import read_database_copy
from petcd.storage.snapshots.file import read_buckets
from petcd.storage.snapshots.store import STAGED
from petcd.storage.wal.memory import MemoryWal
from petcd.storage.wal.reader import Replay, read_wal, valid_snapshots

type Database = LmdbBackend | LmdbReader


def wal_dir_of(directory: DataDir) -> str:
    """Return the WAL directory that was given, or else the one with which the member last ran."""
    return directory.lock.wal_dir or recorded_wal_dir(directory.path) or directory.wal_path


def find_wal_dir(database: str) -> str:
    """Return the WAL directory if `database` is `snap/db` of a member's directory, or else ""."""
    path = Path(database).resolve()
    if path.parts[-2:] != ("snap", "db"):
        return ""
    member = path.parent.parent
    recorded = recorded_wal_dir(str(member.parent)) if member.name == "member" else ""
    return recorded or (str(member / "wal") if (member / "wal").is_dir() else "")


def read_log(database: Database, wal_dir: str) -> tuple[tuple[int, int], Replay]:
    """Return (index, term) of the snapshot record that `database` needs, and the WAL after it.

    Raises DataUnusable unless the two form the member's whole state. Raises WalError, OSError.
    """
    applied, _ = load_applied(database)
    start = wal_start(cast(Backend, database), wal_dir)
    replay = read_wal(wal_dir, start)
    if (last_index := start[0] + len(replay.entries)) < applied:
        raise DataUnusable(
            f"the database has applied index {applied}, but the WAL in {wal_dir} ends at index "
            f"{last_index}; check --wal-dir, and if it is correct, "
            "replace the member with `etcdctl member replace`"
        )
    staged = os.path.join(os.path.dirname(database.path), STAGED)
    if any(each.index > applied for each in replay.snapshots) and os.path.exists(staged):
        raise DataUnusable(
            "this member stopped while it was installing a snapshot; start the member, stop it "
            "after it has opened its peer port, then retry"
        )
    return start, replay


def apply_log(database: Database, wal_dir: str) -> int:
    """Apply the entries that only the WAL has, and return the last index.

    Raises DataUnusable, StorageError, OSError.
    """
    start, replay = read_log(database, wal_dir)
    last_index = start[0] + len(replay.entries)
    if last_index > load_applied(database)[0]:
        # A member that does not run only reads rows and buffers writes, which a reader can too.
        backend = cast(Backend, database)
        try:
            apply_up_to(open_whole_log(default_config(""), backend, replay, start), last_index)
        except (UnreadableEntry, JointConsensus) as error:
            raise DataUnusable(f"cannot apply the WAL in {wal_dir}: {error}") from None
    return last_index


def open_whole_log(
    config: ServerConfig, backend: Backend, replay: Replay, start: tuple[int, int]
) -> Member:
    """Return a member for which all entries of `replay` are committed. Raises DataUnusable."""
    held = replay.hard_state
    replay.hard_state = HardState(held.term, held.vote, start[0] + len(replay.entries))
    opening = Opening(replace(config, force_new_cluster=False), lambda limit: 0)
    return opening.reopen(MemoryWal(b""), replay, start, backend, lambda identity: ()).member


def apply_up_to(member: Member, index: int) -> None:
    """Apply the committed entries up to `index` on a member that is not running."""
    while member.applied_index < index:
        member.apply_some(0.0, lambda: 0.0, 0.0)


def count_entries_after(wal_dir: str, index: int) -> int:
    """Count the WAL's entries after `index`. Raises WalError."""
    records = valid_snapshots(wal_dir)
    start = (records[-1].index, records[-1].term) if records else (0, 0)
    return max(0, start[0] + len(read_wal(wal_dir, start).entries) - index)


@contextmanager
def open_database(path: str, wal_dir: str = "", *, allows_loss: bool = False) -> Iterator[Buckets]:
    """Yield the rows of a snapshot, or of petcd's or etcd's database file with its WAL.

    The member may be running. `wal_dir` defaults to the result of `find_wal_dir`. `allows_loss` is
    --allow-missing-writes. Raises BoltCorrupt, DataUnusable, StorageError, OSError.
    """
    wal_dir = wal_dir or find_wal_dir(path)
    if not is_lmdb(path):
        with _open_bolt(path, wal_dir, allows_loss) as backend:
            yield backend
        return
    with read_database_copy(path) as reader:
        try:
            if not wal_dir:
                raise WalError("its WAL was not found")
            apply_log(reader, wal_dir)
        except (WalError, DataUnusable) as error:
            reader.drop_pending()
            last = reader.last_commit
            # A release before 0.8.0 keeps the mark until its first commit, so the WAL comes first.
            is_whole = last is not None and last.is_final and isinstance(error, WalError)
            if not (is_whole or allows_loss):
                raise _may_lack_writes(path, last and last.time_s, error) from None
        yield reader


@contextmanager
def _open_bolt(path: str, wal_dir: str, allows_loss: bool) -> Iterator[LmdbBackend]:
    """Convert a file in etcd's format to a temporary database, as a take-over does."""
    with TemporaryDirectory(prefix="etcdutl-") as directory, ExitStack() as files:
        copy, member = os.path.join(directory, "db"), None
        try:
            if wal_dir:
                member = read_etcd_member(str(Path(path).resolve().parent.parent), wal_dir)
        except (WalError, DataUnusable, FileNotFoundError) as error:
            if not allows_loss:
                raise _may_lack_writes(path, None, error) from None
        with BoltFile(member.database if member else path) as file:
            if member is None:
                write_database(copy, read_buckets(file))
            else:
                file.check()
                buckets = read_buckets(file)
                write_state(copy, buckets, member.records, member.position, member.wal_start)
        backend = files.enter_context(closing(LmdbBackend(copy)))
        if member is not None:
            apply_log(backend, wal_dir)
        yield backend


def _may_lack_writes(path: str, committed_s: int | None, why: Exception) -> DataUnusable:
    # A file without the time may have been copied after its last commit.
    time = datetime.fromtimestamp(committed_s or os.path.getmtime(path), UTC)
    return DataUnusable(
        f"{path} may lack acknowledged writes: its last commit was at "
        f"{time:%Y-%m-%dT%H:%M:%SZ}{'' if committed_s else ' or earlier'}, and {why}. To keep the "
        "later writes, use a file from `etcdutl snapshot save FILE --data-dir DIR`; to give them "
        "up, pass --allow-missing-writes"
    )
