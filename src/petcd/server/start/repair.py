"""Replaces a corrupt database with a copy of the leader's, before the member serves any request.

    verify the whole WAL --> check that a majority has the same hash --> download from the leader
        --> stage the copy --> swap it in and keep the corrupt file

Why this preserves Raft's safety:

* A member must remember its **term, its vote and every entry that it acknowledged**. All of these
  are in the WAL, not in the database. If the WAL is corrupt, the member may have forgotten a vote
  or an entry that counted toward a commit, and no copy can restore that. Such a member must never
  vote again and has to be replaced under a new ID.
* A **torn tail** (an incomplete write at the end of the WAL) is normally harmless: it was never
  synced, so nothing in it was acknowledged. A torn tail together with a corrupt database is not
  harmless. A crash can corrupt the database only if the disk loses synced writes, and such a disk
  may also have lost acknowledged WAL writes. The member then has to be replaced. Startup truncates
  a torn tail only after reading the database successfully, so restarting the member cannot hide the
  torn tail from this check.
* A WAL that ends before the database's **applied index** has lost entries, whether or not it is
  torn, so the member has to be replaced. This check is skipped only if corrupt pages make the
  applied index unreadable.
* A **database is the result of applying the committed entries** up to its applied index. The leader
  sends its database only after a quorum has confirmed its leadership, so the copy reflects every
  entry committed up to then. If the local WAL has an entry with the copy's applied index and term,
  the member continues from that entry, as after any restart.
* If the local WAL ends before the copy's applied index, or its entry at that index has a different
  term, then no local entry after that index can have been committed. The WAL then restarts at that
  index, as for a snapshot sent by the leader. The member syncs a snapshot record for that index to
  the WAL before it replaces the database, so a crash between the two steps only causes another
  repair.
* The leader's database could itself be corrupt. Therefore **a majority of the voters, including the
  leader, must report the same key-value hash**. If the hashes differ or too few members are
  running, the repair fails and changes no files.

`storage.checksums`, `storage.lmdb.pages` and `integrity.corruption_check` detect corruption, and
`etcdctl member replace` replaces members. etcd members cannot send a database for repair, but their
hashes count toward the majority.
"""

import asyncio
import os
import shutil
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from glob import escape, glob
from math import inf
from typing import BinaryIO, Final, NamedTuple

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.member import Member
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.meta import load_applied, load_conf_state, save_wal_start
from petcd.core.member.v2.markers import mark_noted
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.errors import ConfChangeCorrupt
from petcd.core.raft.types import ConfChange, Entry, EntryType, HardState
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.integrity.salvage import read_hints
from petcd.server.peers.rafthttp.identity import CLUSTER_ID, Identity, names_other_cluster
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers, PeerHash, RemoteCluster
from petcd.server.start.first_start import clusters_at
from petcd.server.start.initial_cluster import parse_initial_cluster
from petcd.server.start.join_link import peer_urls_at_join
from petcd.server.start.member_directory import Position
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.data_format import write_format
from petcd.storage.datadir import DataDir
from petcd.storage.errors import StorageError, WalError
from petcd.storage.lmdb.backend import LmdbBackend, replace_database, write_database
from petcd.storage.snapshots.file import check_digest, read_checked_buckets
from petcd.storage.snapshots.store import ARRIVED_SUFFIX, STAGED
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, read_metadata, read_wal, valid_snapshots
from petcd.transport.http1.client import HttpClient, Unreachable
from petcd.transport.http1.response import ExchangeFailed, ResponseHeaders
from petcd.wire.internal import Metadata
from petcd.wire.maintenance import AlarmType

STATE_PATH: Final = "/members/state"
"""The path on the peer port that serves the database (`server.state_for_repair`)."""

# The download is tried this many times, because the peers may be electing a leader or repairing
# another member.
TRIES: Final = 10
PAUSE_S: Final = 1.0
# Stop retrying the download after this time if the CORRUPT alarm is the only evidence of
# corruption. The database may in fact be intact, and the member is unavailable to the cluster while
# it retries.
ALARM_RETRY_TIMEOUT_S: Final = 30.0
# The timeout for getting a peer's key-value hash. It is long because hashing a history of millions
# of revisions takes several seconds.
HASH_TIMEOUT_S: Final = 60.0
# The download fails if no data arrives for this long.
STALL_S: Final = 60.0
# The leader writes the whole snapshot to its own disk between sending the response headers and
# sending the first body byte. The timeout for that wait is therefore longer: `STALL_S` multiplied
# by this factor.
PREPARING_STALLS: Final = 30


class RepairFailed(Exception):
    """The database was not repaired. The message says why."""


class NamedByAlarm(Exception):
    """The CORRUPT alarm names this member.

    `applied_index` is the database's applied index, and `peer_urls` are the other members' URLs.
    """

    def __init__(self, peer_urls: Sequence[str], applied_index: int) -> None:
        super().__init__("the CORRUPT alarm names this member")
        self.peer_urls = peer_urls
        self.applied_index = applied_index


class IntactWal(NamedTuple):
    """The contents of a WAL that has lost no data.

    `start` is (index, term) of the WAL's newest snapshot record, and `replay` holds the records
    after it.
    """

    start: tuple[int, int]
    replay: Replay

    @property
    def identity(self) -> Metadata:
        """The member ID and cluster ID recorded in the WAL."""
        return Metadata.decode(self.replay.metadata)

    @property
    def last_index(self) -> int:
        """The index of the last entry, or of the snapshot record if no entry follows it."""
        return self.replay.entries[-1].index if self.replay.entries else self.start[0]

    def has(self, index: int, term: int) -> bool:
        """Return whether the WAL has an entry with this index and term."""
        entries, offset = self.replay.entries, index - self.start[0] - 1
        if offset == -1:
            return term == self.start[1]
        return 0 <= offset < len(entries) and entries[offset].term == term


def is_named_by_alarm(member: Member) -> bool:
    """Return whether the CORRUPT alarm names this member."""
    return any(alarm.memberID == member.id for alarm in member.alarms.get(AlarmType.CORRUPT))


def check_alarm(backend: LmdbBackend, wal_path: str) -> None:
    """Raise NamedByAlarm if the database has a CORRUPT alarm for this member.

    Call this before loading the rest of the database.
    """
    alarms = AlarmStore(backend)
    alarms.load()
    named = {alarm.memberID for alarm in alarms.get(AlarmType.CORRUPT)}
    if not named:
        return
    own = Metadata.decode(read_metadata(wal_path))
    if own.NodeID in named:
        membership = Membership(backend=backend, cluster_id=own.ClusterID, local_id=own.NodeID)
        with suppress(ValueError):  # The membership rows may be corrupt.
            membership.load()
        others = [member for member in membership.members() if member.id != own.NodeID]
        peer_urls = [url for member in others for url in member.peer_urls]
        raise NamedByAlarm(peer_urls, load_applied(backend)[0])


def read_intact_wal(directory: str, applied_index: int = 0) -> IntactWal:
    """Read the whole WAL. Raises RepairFailed if the WAL may have lost data.

    `applied_index` is an index that the database is known to have applied, so a WAL that ends
    before that index has lost entries.
    """
    try:
        records = valid_snapshots(directory)
        start = (records[-1].index, records[-1].term) if records else (0, 0)
        replay = read_wal(directory, start)
    except WalError as error:
        raise RepairFailed(f"the WAL is unusable too: {error}") from None
    if replay.torn_bytes:
        raise RepairFailed(
            "the WAL ends in a torn write, so this member may have lost a vote or an entry"
        )
    intact = IntactWal(start, replay)
    if intact.last_index < applied_index:
        raise RepairFailed(f"the WAL has lost entries: it ends at index {intact.last_index}")
    return intact


async def repair(
    config: ServerConfig, data_dir: DataDir, client: HttpClient, alarm: NamedByAlarm | None = None
) -> str:
    """Replace the database with the leader's, and return the new path of the corrupt file.

    `alarm` is given if the database is structurally intact but the CORRUPT alarm names this member.

    Raises RepairFailed if the repair failed before changing the WAL or the database. StorageFailed
    or OSError means that these files may have changed, so the caller must not use them until the
    next start has recovered them.
    """
    hints = read_hints(data_dir.db_path)
    intact = read_intact_wal(data_dir.wal_path, (alarm or hints).applied_index)
    stored = [
        url for one in hints.members if one.id != intact.identity.NodeID for url in one.peer_urls
    ]
    listed = {*await peer_urls_at_join(config, client)} - {*config.initial_advertise_peer_urls}
    others = sorted({*(alarm.peer_urls if alarm else stored), *known_urls(config, intact), *listed})
    if not others:
        raise RepairFailed(
            "no peer URL is known; list a running member in --initial-cluster or --join"
        )
    path = os.path.join(data_dir.snap_path, "repair" + ARRIVED_SUFFIX)
    clock_s = asyncio.get_running_loop().time
    until_s = clock_s() + ALARM_RETRY_TIMEOUT_S if alarm else inf
    try:
        for tries in range(1, TRIES + 1):
            try:
                await _fetch(client, others, intact.identity, path)
                break
            except RepairFailed:
                if tries == TRIES or clock_s() >= until_s:
                    raise
                await asyncio.sleep(PAUSE_S)
        stage(data_dir, intact, path)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(path)
    return put_in_place(data_dir)


# -- peers -----------------------------------------------------------------------------------------


def known_urls(config: ServerConfig, intact: IntactWal) -> list[str]:
    """Collect the peers' URLs from the flags and the WAL, in case the database lost them."""
    urls: set[str] = set()
    with suppress(ConfigError):
        urls.update(
            url for of in parse_initial_cluster(config.initial_cluster).values() for url in of
        )
    urls.update(url for member in members_in(intact.replay.entries) for url in member.peer_urls)
    return sorted(urls - {*config.initial_advertise_peer_urls, *config.listen_peer_urls})


def members_in(entries: Sequence[Entry]) -> list[MemberInfo]:
    """Return the members whose peer URLs are set by membership changes among `entries`."""
    found = []
    for entry in entries:
        if entry.type == EntryType.CONF_CHANGE:
            with suppress(ValueError, ConfChangeCorrupt):
                change = decode_conf_change(entry)
                if isinstance(change, ConfChange):
                    found.append(MemberInfo.from_json(change.context))
    return [member for member in found if member.peer_urls]


async def _fetch(client: HttpClient, urls: Sequence[str], own: Metadata, path: str) -> None:
    """Download the leader's database to `path`. Raises RepairFailed."""
    found = await clusters_at(client, urls, own.ClusterID)
    clusters = [cluster for cluster in found if cluster.cluster_id == own.ClusterID]
    if not clusters:
        raise RepairFailed(
            "no other member responds; check that the peers are reachable, then restart"
        )
    if all(member.id != own.NodeID for member in clusters[0].members):
        raise RepairFailed("this member was removed from the cluster")
    why = "the cluster has no leader"
    for member in await _agreeing(client, clusters[0], own.NodeID):
        for url in member.peer_urls:
            try:
                await _download(client, url, own, path)
                return
            except (ExchangeFailed, OSError) as error:
                why = str(error)
    raise RepairFailed(f"no member sent its database: {why}")


async def _agreeing(client: HttpClient, cluster: RemoteCluster, own_id: int) -> list[MemberInfo]:
    """Return voters that report the same key-value hash and together form a majority.

    Raises RepairFailed if no such majority exists.
    """
    voters = [member for member in cluster.members if not member.is_learner]
    others = [member for member in voters if member.id != own_id]
    peers = ClusterMembers(client, cluster.cluster_id)
    while others:
        first, *others = others
        newest = (await peers.hashes([first], 0, HASH_TIMEOUT_S))[first.id]
        if newest is not None:
            hashes = await peers.comparable_hashes(others, newest, HASH_TIMEOUT_S)
            agreeing = [
                first,
                *(member for member in others if _is_same(newest, hashes[member.id])),
            ]
            if len(agreeing) > len(voters) // 2:
                return agreeing
    raise RepairFailed(
        "a majority of the voting members must be running and have the same hash; "
        "check with `etcdctl endpoint hashkv --cluster`, then restart"
    )


def _is_same(one: PeerHash, other: PeerHash | None) -> bool:
    return other is not None and (one.hash, one.compact_revision) == (
        other.hash,
        other.compact_revision,
    )


class _Download:
    """A response sink that writes the body to a file."""

    def __init__(self, file: BinaryIO, cluster_id: int) -> None:
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.has_head = False
        self.taken_bytes = 0
        self._file = file
        self._cluster_id = cluster_id
        self._error_body: bytearray | None = None

    def head(self, head: ResponseHeaders) -> None:
        self.has_head = True
        if head.status == 404:
            self.failed(Unreachable("etcd members cannot send a database for repair"))
        elif head.header(CLUSTER_ID) is None or names_other_cluster(head, self._cluster_id):
            self.failed(Unreachable("the peer belongs to another cluster"))
        elif head.status != 200:
            self._error_body = bytearray()

    def body(self, data: bytes) -> None:
        self.taken_bytes += len(data)
        if self._error_body is not None:
            self._error_body += data[:1000]
        elif not self.done.done():
            try:
                self._file.write(data)
            except OSError as error:
                self.failed(error)

    def end(self) -> None:
        if self._error_body is not None:
            self.failed(Unreachable(self._error_body.decode("latin-1").strip()))
        elif not self.done.done():
            self.done.set_result(None)

    def failed(self, error: Exception) -> None:
        if not self.done.done():
            self.done.set_exception(error)


async def _download(client: HttpClient, url: str, own: Metadata, path: str) -> None:
    """Download a peer's database to `path`. Raises ExchangeFailed, OSError."""
    with open(path, "wb") as file:
        sink = _Download(file, own.ClusterID)
        headers = Identity(own.NodeID, own.ClusterID).headers()
        stream = client.open(url, STATE_PATH, headers, sink)
        try:
            taken_bytes, stalls = -1, 0
            while not sink.done.done():
                stalls = stalls + 1 if taken_bytes == sink.taken_bytes else 0
                is_preparing = sink.has_head and not sink.taken_bytes
                if stalls > (PREPARING_STALLS if is_preparing else 0):
                    raise Unreachable(f"timed out waiting for data from {url}")
                taken_bytes = sink.taken_bytes
                await asyncio.wait([sink.done], timeout=STALL_S)
            sink.done.result()
        finally:
            stream.close()
            sink.done.cancel()


# -- files -----------------------------------------------------------------------------------------


def stage(data_dir: DataDir, intact: IntactWal, path: str) -> None:
    """Prepare the downloaded snapshot at `path` to replace the database.

    Converts the snapshot to an LMDB file under a temporary name (STAGED). If the WAL lacks the last
    entry that the snapshot has applied, restarts the WAL at that entry's index.

    Raises RepairFailed for any failure before the WAL is modified, including a full disk. Raises
    StorageFailed for a failure while the WAL is being modified.
    """
    staged = os.path.join(data_dir.snap_path, STAGED)
    try:
        check_digest(path)
        write_format(data_dir.member_path)  # The copy has checksums.
        with BoltFile(path) as file:
            write_database(staged, read_checked_buckets(file))
        position, start = _align_with_wal(staged, intact)
    except (StorageError, OSError) as error:
        raise RepairFailed(f"the leader's database cannot be copied: {error}") from error
    if start != intact.start:
        _restart_wal_at(data_dir.wal_path, intact, position)


def _align_with_wal(staged: str, intact: IntactWal) -> tuple[Position, tuple[int, int]]:
    """Store in the downloaded database (`staged`) the position at which WAL replay must start.

    Returns the database's last applied position, and the replay start as (index, term) of a WAL
    snapshot record. Raises RepairFailed, StorageError.
    """
    backend = LmdbBackend(staged)
    try:
        position = Position(*load_applied(backend), load_conf_state(backend))
        if position.index < intact.replay.hard_state.commit:
            raise RepairFailed("the leader's database is older than this member's commit index")
        is_there = intact.has(position.index, position.term)
        start = intact.start if is_there else (position.index, position.term)
        save_wal_start(backend, *start)
        # petcd records in the database which keys represent v2 directories. A database from before
        # these records existed is scanned once to add them. The leader's database already has the
        # records, so set the flag that skips the scan.
        mark_noted(backend)
        backend.commit()
    finally:
        backend.close()
    return position, start


def _restart_wal_at(directory: str, intact: IntactWal, position: Position) -> None:
    """Write a snapshot record at `position` to the WAL, so that replay starts there.

    The member keeps its term and vote, unless `position` has a newer term. In that case it adopts
    the newer term, with no vote.
    """
    held = intact.replay.hard_state
    term, vote = (held.term, held.vote) if held.term >= position.term else (position.term, 0)
    wal, _ = Wal.open(directory, intact.start, background=False)
    try:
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
