"""The state that a survivor's whole Raft log produces.

All entries are applied, also those after the commit index, as `server.offline.replay` explains.

A corrupt database is not needed if the WAL still starts with the cluster's first entry: the whole
log is then applied to an empty database, as on a new member. A corrupt WAL record is not needed if
the database has applied every entry up to that record.

This module never changes the member's files.

Source: Raft's election restriction (section 5.4.1 of the paper), which orders logs.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.membership import CLUSTER
from petcd.core.member import Member
from petcd.core.member.meta import load_applied
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, row_key
from petcd.server.config.settings import ServerConfig
from petcd.server.offline.replay import apply_up_to, open_whole_log
from petcd.server.start.intact_rows import differing_revision, read_hints
from petcd.server.start.opening import wal_start
from petcd.server.start.repair_copy import IntactWal
from petcd.storage.backend import BUCKETS, Backend
from petcd.storage.backup.records import ORIGIN_KEY, Origin
from petcd.storage.backup.timeline_names import member_stem
from petcd.storage.datadir import DataDir
from petcd.storage.errors import WalCorrupt, WalError
from petcd.storage.memory import MemoryBackend
from petcd.storage.snapshots.file import Bucket
from petcd.storage.wal.intact_end import read_intact_end
from petcd.storage.wal.reader import Replay, read_wal, valid_snapshots

# More revisions than the old cluster can have written without the survivor: a day at 10,000 writes
# per second stays below this.
REVISION_BUMP = 1_000_000_000


class LogPosition(NamedTuple):
    """The last entry of a Raft log. Of two positions, the greater belongs to the better log."""

    term: int
    last_index: int

    def __str__(self) -> str:
        return f"{self.term}/{self.last_index}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Survivor:
    """A stopped member, after all entries of its Raft log have been applied.

    Attributes:
        local: This member's ID, name and peer URLs.
        members: The member list as of the last entry that is known to be committed.
        others: All other members in `members`, and the members that later entries add.
        uncommitted: The number of applied entries that were not known to be committed.
        is_rebuilt: The member's database is corrupt, and `backend` was built from the WAL alone.
        has_corrupt_wal: The member can neither vote nor be a donor again, but has lost no entry.
    """

    member: Member
    backend: Backend
    local: MemberInfo
    members: tuple[MemberInfo, ...]
    others: tuple[MemberInfo, ...]
    position: LogPosition
    uncommitted: int
    is_rebuilt: bool = False
    has_corrupt_wal: bool = False


def load(config: ServerConfig, backend: Backend, wal_path: str) -> Survivor:
    """Apply the WAL to the member's database.

    Raises WalError, DataUnusable, UnreadableEntry, JointConsensus.
    """
    try:
        start = wal_start(backend, wal_path)
        replay = read_wal(wal_path, start)
    except WalCorrupt:
        applied = load_applied(backend)
        if (end := read_intact_end(wal_path, applied)) is None:
            raise
        return replace(apply_whole_log(config, backend, end, applied), has_corrupt_wal=True)
    return apply_whole_log(config, backend, replay, start)


def apply_whole_log(
    config: ServerConfig, backend: Backend, replay: Replay, start: tuple[int, int]
) -> Survivor:
    """Apply all entries of `replay` to `backend`.

    `start` is (index, term) of the snapshot record at which `replay` begins. Raises DataUnusable,
    UnreadableEntry, JointConsensus.
    """
    entries, held = replay.entries, replay.hard_state
    last_index, last_term = (entries[-1].index, entries[-1].term) if entries else start
    commit = max(held.commit, load_applied(backend)[0])
    member = open_whole_log(config, backend, replay, start)
    member.entries_per_step = 1
    apply_up_to(member, commit)
    members = tuple(member.membership.members())
    apply_up_to(member, last_index)
    known = {info.id: info for info in (*members, *member.membership.members())}
    local = known.pop(member.id, MemberInfo(member.id, config.initial_advertise_peer_urls))
    return Survivor(
        member=member,
        backend=backend,
        local=local,
        members=members,
        others=tuple(known.values()),
        position=LogPosition(last_term, last_index),
        uncommitted=last_index - commit,
    )


def rebuild(config: ServerConfig, directory: DataDir) -> Survivor | None:
    """Apply the WAL to an empty database. Return None unless the WAL has the member's whole log."""
    try:
        records = [(each.index, each.term) for each in valid_snapshots(directory.wal_path)]
        wal = IntactWal(records, (0, 0), read_wal(directory.wal_path))
    except WalError:
        return None
    own = wal.identity
    hints = read_hints(directory.db_path, cluster_id=own.ClusterID, member_id=own.NodeID)
    if not wal.is_contiguous or wal.last[0] < max(1, hints.applied_index):
        return None
    survivor = apply_whole_log(config, MemoryBackend(), wal.replay, wal.start)
    survivor.backend.commit()  # Only committed rows count in the backend's size.
    if differing_revision(directory.db_path, survivor.backend):
        return None
    return replace(survivor, is_rebuilt=True)


def new_cluster_buckets(survivor: Survivor, cluster_id: int) -> Iterator[Bucket]:
    """Return the rows of the new cluster's database, except for its member list.

    The revision is bumped and marked as compacted, with the rows that `snapshot restore
    --bump-revision` writes. The alarms of other members are cleared, because those members are not
    part of the new cluster.
    """
    member, backend = survivor.member, survivor.backend
    revision = member.store.revision
    origin = Origin(member_stem(member.timeline_id), "", revision, revision)
    backend.put(CLUSTER, ORIGIN_KEY, origin.encode())
    member.applier.timeline.recover_as(cluster_id)
    bumped = row_key(revision + REVISION_BUMP, 0)
    backend.put(KEY_BUCKET, bumped, b"")
    backend.put(META_BUCKET, SCHEDULED_COMPACT, bumped)
    for alarm in member.alarms.get():
        if alarm.memberID not in (0, member.id):
            member.alarms.deactivate(alarm.memberID, alarm.alarm)
    return ((name, backend.scan_chunks(name, b"", None)) for name in BUCKETS)
