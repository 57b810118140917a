"""Applies the WAL entries that a killed member had not committed to its database yet.

The resulting writes stay in the backend's buffer, so the member's files do not change.
"""

from contextlib import closing, suppress
from pathlib import Path

from petcd.core.member import Member
from petcd.core.member.apply import UnreadableEntry
from petcd.core.member.meta import load_applied, load_conf_state
from petcd.core.raft.errors import JointConsensus
from petcd.core.raft.types import HardState
from petcd.server.config.settings import default_config
from petcd.server.start.intact_rows import applied_index_in
from petcd.server.start.opening import DataUnusable, Opening, wal_start
from petcd.storage.backend import Backend
from petcd.storage.errors import StorageError
from petcd.storage.lmdb.salvage import CorruptFile
from petcd.storage.wal.memory import MemoryWal
from petcd.storage.wal.reader import read_wal, valid_snapshots


def apply_committed(backend: Backend, wal_dir: str) -> None:
    """Apply the entries that a start without peers would apply.

    Raises DataUnusable, StorageError, OSError.
    """
    start = wal_start(backend, wal_dir)
    replay = read_wal(wal_dir, start)
    held = replay.hard_state
    is_alone = len(load_conf_state(backend).voters) <= 1
    last = start[0] + len(replay.entries) if is_alone else held.commit
    if last > load_applied(backend)[0]:
        replay.hard_state = HardState(held.term, held.vote, last)
        opening = Opening(default_config(""), lambda limit: 0)
        opened = opening.reopen(MemoryWal(b""), replay, start, backend, lambda identity: ())
        try:
            apply_up_to(opened.member, last)
        except (UnreadableEntry, JointConsensus) as error:
            raise DataUnusable(f"cannot apply the WAL in {wal_dir}: {error}") from None


def apply_up_to(member: Member, index: int) -> None:
    """Apply the committed entries up to `index` on a member that is not running."""
    while member.applied_index < index:
        member.apply_some(0.0, lambda: 0.0, 0.0)


def wal_beside(database: str) -> str:
    """Return the WAL directory if `database` is `snap/db` of a member's directory, or else ""."""
    path = Path(database).resolve()
    wal = path.parent.parent / "wal"
    return str(wal) if path.parts[-2:] == ("snap", "db") and wal.is_dir() else ""


def entries_missing_from(database: str) -> int:
    """Count the entries that only the WAL beside `database` has. An unreadable WAL has none."""
    if wal_dir := wal_beside(database):
        with suppress(StorageError, OSError), closing(CorruptFile(database)) as file:
            return count_entries_after(wal_dir, applied_index_in(file))
    return 0


def count_entries_after(wal_dir: str, index: int) -> int:
    """Count the WAL's entries after `index`. Raises WalError."""
    records = valid_snapshots(wal_dir)
    start = (records[-1].index, records[-1].term) if records else (0, 0)
    return max(0, start[0] + len(read_wal(wal_dir, start).entries) - index)
