"""Checks a downloaded database against this member's own files, and puts the copy in place.

    read the whole WAL --> convert the copy --> check the copy --> update the WAL --> swap

`repair` explains why each check is needed. Nothing here uses the network.
"""

import os
import shutil
from contextlib import closing, suppress
from datetime import UTC, datetime
from glob import escape, glob
from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.meta import load_applied, load_conf_state, save_wal_start
from petcd.core.member.timeline import Timeline
from petcd.core.member.v2.markers import mark_noted
from petcd.core.raft.types import Entry, HardState
from petcd.server.peers.state_download import Copy, fingerprint
from petcd.server.start.intact_rows import differing_revision, timeline_in
from petcd.server.start.member_directory import Position
from petcd.storage.data_format import write_format
from petcd.storage.datadir import DataDir
from petcd.storage.errors import StorageError, WalError
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import replace_database
from petcd.storage.snapshots.file import check_digest
from petcd.storage.snapshots.staging import stage_snapshot
from petcd.storage.snapshots.store import STAGED, STAGED_LOCK
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, read_wal, valid_snapshots
from petcd.wire.internal import Metadata
from petcd.wire.maintenance import AlarmType

_OTHER_TIMELINE = "it belongs to another timeline"


class RepairFailed(Exception):
    """The database was not repaired. The message says why."""

    fault = Fault.CORRUPT


class IntactWal(NamedTuple):
    """The contents of a WAL that has lost no data.

    `records` holds (index, term) of all snapshot records in ascending order. `replay` holds what
    follows the record `start`.
    """

    records: list[tuple[int, int]]
    start: tuple[int, int]
    replay: Replay

    @property
    def identity(self) -> Metadata:
        """The member ID and cluster ID recorded in the WAL."""
        return Metadata.decode(self.replay.metadata)

    @property
    def last(self) -> tuple[int, int]:
        """(index, term) of the last entry, or of the snapshot record if no entry follows it."""
        entries = self.replay.entries
        return (entries[-1].index, entries[-1].term) if entries else self.start

    @property
    def is_contiguous(self) -> bool:
        """Whether `replay` leads through every later snapshot record, without replaced entries."""
        return all(self.has(*each) for each in self.records if each >= self.start)

    def entry(self, index: int) -> Entry | None:
        """Return the entry with this index, if `replay` has the entry."""
        entries, offset = self.replay.entries, index - self.start[0] - 1
        return entries[offset] if 0 <= offset < len(entries) else None

    def has(self, index: int, term: int) -> bool:
        """Return whether the WAL has an entry with this index and term."""
        entry = self.entry(index)
        return (index, term) == self.start or (entry is not None and entry.term == term)


def read_intact_wal(directory: str, applied_index: int = 0) -> IntactWal:
    """Read the WAL from its newest snapshot record. Raises RepairFailed if it may have lost data.

    `applied_index` is an index that the database is known to have applied, so a WAL that ends
    before that index has lost entries.
    """
    try:
        records = sorted((each.index, each.term) for each in valid_snapshots(directory))
        start = max(records, default=(0, 0))
        replay = read_wal(directory, start)
    except WalError as error:
        raise RepairFailed(f"the WAL is unusable too: {error}") from None
    if replay.torn_bytes:
        raise RepairFailed(
            "the WAL ends in a torn write, so this member may have lost a vote or an entry"
        )
    intact = IntactWal(records, start, replay)
    if intact.last[0] < applied_index:
        raise RepairFailed(f"the WAL has lost entries: it ends at index {intact.last[0]}")
    return intact


def read_back_to(directory: str, intact: IntactWal, index: int) -> IntactWal | None:
    """Return the WAL from a snapshot record at or before `index`, if no later entry is missing.

    Older entries may be purged, or belong to a log that a leader's snapshot has replaced.
    """
    if index >= intact.start[0]:
        return intact
    with suppress(WalError):
        if start := max((each for each in intact.records if each[0] <= index), default=None):
            older = IntactWal(intact.records, start, read_wal(directory, start))
            if older.is_contiguous and older.last == intact.last:
                return older
    return None


def stage(
    data_dir: DataDir, intact: IntactWal, copy: Copy, timeline: Timeline | None, has_majority: bool
) -> None:
    """Check `copy`, and prepare it and the WAL for `put_in_place`.

    `timeline` is this member's timeline, or None if the corruption has destroyed that information.
    `has_majority` is whether a majority of the voters has the donor's hash.

    Raises RepairFailed for any failure before the WAL is modified, including a full disk. Raises
    StorageFailed for a failure while the WAL is being modified.
    """
    staged = os.path.join(data_dir.snap_path, STAGED)
    try:
        check_digest(copy.path)
        write_format(data_dir.member_path)  # The copy has checksums.
        stage_snapshot(copy.path, staged)
        with closing(LmdbBackend(staged)) as backend:
            position = Position(*load_applied(backend), load_conf_state(backend))
            start = _replay_start(data_dir.wal_path, intact, position)
            _check_history(data_dir.wal_path, intact, copy, backend, timeline, has_majority)
            if not has_majority:
                _check_no_alarm(backend, copy.donor_id)
            is_confirmed = has_majority and timeline is not None
            if not is_confirmed and (revision := differing_revision(data_dir.db_path, backend)):
                raise RepairFailed(f"it differs from this member's intact revision {revision}")
            save_wal_start(backend, *(start or (position.index, position.term)))
            # The donor's database already records which keys represent v2 directories, so set the
            # flag that skips the scan for them.
            mark_noted(backend)
            backend.commit()
    except (RepairFailed, StorageError, OSError) as error:
        for name in (STAGED, STAGED_LOCK):
            with suppress(FileNotFoundError):
                os.unlink(os.path.join(data_dir.snap_path, name))
        raise RepairFailed(f"its database cannot be used: {error}") from error
    _update_wal(data_dir.wal_path, intact, max(copy.term, position.term), position, start is None)


def _replay_start(directory: str, intact: IntactWal, position: Position) -> tuple[int, int] | None:
    """Return the snapshot record from which the WAL continues a database at `position`.

    Returns None if the WAL must restart at `position`. Raises RepairFailed.
    """
    wal = read_back_to(directory, intact, position.index)
    if wal is None:
        raise RepairFailed(
            f"it ends at index {position.index}, and this member's WAL lacks the entries from "
            f"there to index {intact.start[0]}"
        )
    if wal.has(position.index, position.term):
        return wal.start
    if position.index <= intact.replay.hard_state.commit:
        raise RepairFailed(f"{_OTHER_TIMELINE}: its entry {position.index} has another term")
    committed = intact.entry(intact.replay.hard_state.commit)
    if position.term < (intact.start[1] if committed is None else committed.term):
        raise RepairFailed(f"{_OTHER_TIMELINE}: its entry {position.index} has an earlier term")
    return None


def _check_no_alarm(copy: LmdbBackend, donor_id: int) -> None:
    """Raise RepairFailed if a CORRUPT alarm names the donor, or names no particular member."""
    alarms = AlarmStore(copy)
    alarms.load()
    if any(alarm.memberID in (0, donor_id) for alarm in alarms.get(AlarmType.CORRUPT)):
        raise RepairFailed("a CORRUPT alarm applies to that member; start another member")


def _check_history(
    directory: str,
    intact: IntactWal,
    copy: Copy,
    backend: LmdbBackend,
    timeline: Timeline | None,
    has_majority: bool,
) -> None:
    """Raise RepairFailed unless the copy in `backend` has this member's history."""
    number = copy.entry.partition(b":")[0]
    index = int(number) if number.isdigit() and len(number) <= 20 else 0
    wal = read_back_to(directory, intact, index - 1)
    entry = None if wal is None else wal.entry(index)
    if entry is not None and fingerprint(entry) != copy.entry:
        raise RepairFailed(f"{_OTHER_TIMELINE}: its entry {index} is another request")
    if timeline is not None:
        donors = timeline_in(backend, cluster_id=intact.identity.ClusterID, member_id=copy.donor_id)
        if timeline.lineage().conflicts_with(donors.lineage()):
            raise RepairFailed(_OTHER_TIMELINE)
    elif entry is None and not has_majority:
        raise RepairFailed(
            "this member has lost its timeline ID, and shares no log entry with that member; "
            "start a majority of the voting members"
        )


def _update_wal(
    directory: str, intact: IntactWal, term: int, position: Position, restarts: bool
) -> None:
    """Adopt `term` if it is newer. With `restarts`, write a snapshot record at `position`."""
    held = intact.replay.hard_state
    term, vote = (held.term, held.vote) if held.term >= term else (term, 0)
    wal, _ = Wal.open(directory, intact.start, background=False)
    try:
        # The term is durable first, because a restart can complete the swap after the record.
        wal.save(HardState(term, vote, held.commit), [])
        wal.sync()
        if restarts:
            wal.save_snapshot(position.index, position.term, position.conf_state)
            wal.save(HardState(term, vote, position.index), [])
            wal.sync()
    finally:
        wal.close()


def put_in_place(data_dir: DataDir) -> str:
    """Atomically replace the database with the staged one, and return the corrupt file's path.

    The corrupt database is saved as `db.damaged-<time>`. If such a file exists from an earlier
    repair, no second file is saved and the existing file's path is returned. Otherwise a faulty
    disk and a supervisor that keeps restarting the member would fill the disk with copies.
    """
    kept = glob(f"{escape(data_dir.db_path)}.damaged-*")
    moment = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    aside = min(kept, default=f"{data_dir.db_path}.damaged-{moment}")
    if not kept:
        try:
            os.link(data_dir.db_path, aside)
        except OSError:  # Some file systems have no hard links.
            shutil.copyfile(data_dir.db_path, aside)
    replace_database(os.path.join(data_dir.snap_path, STAGED), data_dir.db_path)
    return aside
