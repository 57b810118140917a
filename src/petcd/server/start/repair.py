"""A member whose database is damaged takes the leader's, before it serves anybody.

    log read from end to end --> members asked --> most have the same data --> the leader's state
        --> staged beside the damaged database --> put in its place, the damaged one kept aside

Why this is safe, by what Raft relies on:

* A member must remember its **term, its vote and every entry that it acknowledged**. All of them
  are in the log, none in the database. So the log must be without damage, or this member may have
  forgotten a vote, or an entry that was committed thanks to it. Nothing that it could copy tells:
  it must never vote again, and is replaced under a new id.
* A **torn end** of the log was never synced, so nothing in it was promised. But a crash damages no
  database, unless the disk loses synced writes. Where the database is damaged and the log is torn,
  the disk may have lost promises, too: then this member is to be replaced as well. So that every
  start sees it, the torn end stays until the database has been read and the member goes on.
* A log that ends before what the database had **applied** has lost entries, torn or not. Only where
  pages are damaged can nobody tell how far that was.
* The **database is what the committed entries made of it**. The leader's is the same thing, as of
  an index that most members have just confirmed. If our log has the same entry there, it goes on
  behind it, as after any restart.
* If our log ends before that index, or has another entry there, then nothing behind can ever have
  been committed. It begins anew at the index, as with a snapshot that a leader sends. The record of
  that is on the disk before the database is, so a crash in between only means another repair.
* The leader's own database may be the damaged one. So **most members, the leader among them, must
  have the same hash**. Where they do not, or too few of them run, nothing is changed.

It does not do: finding damage (`storage.lmdb_pages`, `server.corruption_check`), replacing members
(`etcdctl member replace`). Members of etcd have no state to give, but their hashes count.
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

from petcd.cluster import MemberInfo, Membership
from petcd.member import Member
from petcd.member.alarms import AlarmStore
from petcd.member.meta import load_applied, load_conf_state, save_wal_start
from petcd.member.v2.markers import mark_noted
from petcd.peer.identity import CLUSTER_ID, Identity, names_other_cluster
from petcd.peer.remote_requests import ClusterMembers, PeerHash, RemoteCluster
from petcd.raft.changes import decode_conf_change
from petcd.raft.types import ConfChange, EntryType, HardState
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.start.first_start import clusters_at
from petcd.server.start.initial_cluster import parse_initial_cluster
from petcd.server.start.member_directory import Position
from petcd.storage.bbolt_reader import BoltFile
from petcd.storage.datadir import DataDir
from petcd.storage.errors import StorageError, WalError
from petcd.storage.lmdb_backend import LmdbBackend, replace_database, write_database
from petcd.storage.snapshot_file import check_digest, read_buckets
from petcd.storage.snapshot_store import ARRIVED_SUFFIX, STAGED
from petcd.storage.wal import Wal
from petcd.storage.wal_reader import Replay, read_metadata, read_wal, valid_snapshots
from petcd.transport.http1.client import HttpClient, Unreachable
from petcd.transport.http1.response import ExchangeFailed, ResponseHead
from petcd.wire.internal import Metadata
from petcd.wire.maintenance import AlarmType

STATE_PATH: Final = "/members/state"
"""Where the peer port has it; see `server.state_for_repair`."""

# The others may just elect a leader, or repair another member.
TRIES: Final = 10
PAUSE_S: Final = 1.0
# No further try after this time: who is only blamed may be healthy, and is missed meanwhile.
BLAMED_TRIES_S: Final = 30.0
# To read a history of millions of revisions takes a member some seconds.
HASH_TIMEOUT_S: Final = 60.0
# Without a byte of the state.
STALL_S: Final = 60.0
# So many times as long between head and first byte: the leader writes all of it to its disk.
PREPARING_STALLS: Final = 30


class Unrepaired(Exception):
    """Why a damaged database stays as it is."""


class Blamed(Exception):
    """The alarm CORRUPT is raised about this member, whose database has applied the log up to
    `applied_index`. `peer_urls`: of the others."""

    def __init__(self, peer_urls: Sequence[str], applied_index: int) -> None:
        super().__init__("the CORRUPT alarm names this member")
        self.peer_urls = peer_urls
        self.applied_index = applied_index


class WholeLog(NamedTuple):
    """A log without damage, read behind `start`, its newest snapshot record (index, term)."""

    start: tuple[int, int]
    replay: Replay

    @property
    def identity(self) -> Metadata:
        """Whose log it is."""
        return Metadata.decode(self.replay.metadata)

    @property
    def last_index(self) -> int:
        """Where it ends."""
        return self.replay.entries[-1].index if self.replay.entries else self.start[0]

    def has(self, index: int, term: int) -> bool:
        """Whether this very entry is in it."""
        entries, place = self.replay.entries, index - self.start[0] - 1
        if place == -1:
            return term == self.start[1]
        return 0 <= place < len(entries) and entries[place].term == term


def is_blamed(member: Member) -> bool:
    """Whether the alarm CORRUPT is raised about this member."""
    return any(alarm.memberID == member.id for alarm in member.alarms.get(AlarmType.CORRUPT))


def check_alarm(backend: LmdbBackend, wal_path: str) -> None:
    """Raise Blamed when the database says so, before anything is made of it."""
    alarms = AlarmStore(backend)
    alarms.load()
    blamed = {alarm.memberID for alarm in alarms.get(AlarmType.CORRUPT)}
    if not blamed:
        return
    own = Metadata.decode(read_metadata(wal_path))
    if own.NodeID in blamed:
        membership = Membership(backend=backend, cluster_id=own.ClusterID, local_id=own.NodeID)
        with suppress(ValueError):  # the rows may be what is damaged
            membership.load()
        others = [member for member in membership.members() if member.id != own.NodeID]
        peer_urls = [url for member in others for url in member.peer_urls]
        raise Blamed(peer_urls, load_applied(backend)[0])


def whole_log(directory: str, applied_index: int = 0) -> WholeLog:
    """Read the log. Raises Unrepaired when a part of it may be lost; `applied_index`: how far the
    database certainly was."""
    try:
        records = valid_snapshots(directory)
        start = (records[-1].index, records[-1].term) if records else (0, 0)
        replay = read_wal(directory, start)
    except WalError as error:
        raise Unrepaired(f"the WAL is unusable too: {error}") from None
    if replay.torn_bytes:
        raise Unrepaired(
            "the WAL ends in a torn write, so this member may have lost a vote or an entry"
        )
    log = WholeLog(start, replay)
    if log.last_index < applied_index:
        raise Unrepaired(f"the WAL has lost entries: it ends at index {log.last_index}")
    return log


async def repair(
    config: ServerConfig, data_dir: DataDir, client: HttpClient, blame: Blamed | None = None
) -> str:
    """Put the leader's state in the place of the database; returns where the damaged one is now.
    With `blame` its structure is sound.

    Raises Unrepaired while all is as it was; StorageFailed and OSError after that, and then nobody
    may go on with what is there before the next start has settled it.
    """
    log = whole_log(data_dir.wal_path, blame.applied_index if blame else 0)
    others = sorted({*(blame.peer_urls if blame else ()), *known_urls(config, log)})
    if not others:
        raise Unrepaired("no peer URL is known; list a running member in --initial-cluster")
    path = os.path.join(data_dir.snap_path, "repair" + ARRIVED_SUFFIX)
    clock_s = asyncio.get_running_loop().time
    until_s = clock_s() + BLAMED_TRIES_S if blame else inf
    try:
        for tries in range(1, TRIES + 1):
            try:
                await _fetch(client, others, log.identity, path)
                break
            except Unrepaired:
                if tries == TRIES or clock_s() >= until_s:
                    raise
                await asyncio.sleep(PAUSE_S)
        stage(data_dir, log, path)
    finally:
        with suppress(FileNotFoundError):
            os.unlink(path)
    return put_in_place(data_dir)


# -- the others -------------------------------------------------------------------------------


def known_urls(config: ServerConfig, log: WholeLog) -> list[str]:
    """Peer URLs of others: the database that has them is damaged, but flags and log tell some."""
    urls: set[str] = set()
    with suppress(ConfigError):
        urls.update(
            url for of in parse_initial_cluster(config.initial_cluster).values() for url in of
        )
    for entry in log.replay.entries:
        if entry.type == EntryType.CONF_CHANGE:
            change = decode_conf_change(entry)
            if isinstance(change, ConfChange) and change.context:
                with suppress(ValueError):
                    urls.update(MemberInfo.from_json(change.context).peer_urls)
    return sorted(urls - {*config.initial_advertise_peer_urls, *config.listen_peer_urls})


async def _fetch(client: HttpClient, urls: Sequence[str], own: Metadata, path: str) -> None:
    """Save the leader's state. Raises Unrepaired."""
    found = await clusters_at(client, urls, own.ClusterID)
    clusters = [cluster for cluster in found if cluster.cluster_id == own.ClusterID]
    if not clusters:
        raise Unrepaired(
            "no other member responds; check that the peers are reachable, then restart"
        )
    if all(member.id != own.NodeID for member in clusters[0].members):
        raise Unrepaired("this member was removed from the cluster")
    why = "the cluster has no leader"
    for member in await _agreeing(client, clusters[0], own.NodeID):
        for url in member.peer_urls:
            try:
                await _download(client, url, own, path)
                return
            except (ExchangeFailed, OSError) as error:
                why = str(error)
    raise Unrepaired(f"no member sent its database: {why}")


async def _agreeing(client: HttpClient, cluster: RemoteCluster, own_id: int) -> list[MemberInfo]:
    """Members with the same data, if they are most of all that vote. Raises Unrepaired."""
    voters = [member for member in cluster.members if not member.is_learner]
    others = [member for member in voters if member.id != own_id]
    asked = ClusterMembers(client, cluster.cluster_id)
    while others:
        first, *others = others
        newest = (await asked.hashes([first], 0, HASH_TIMEOUT_S))[first.id]
        if newest is not None:
            said = await asked.hashes_beside(others, newest, HASH_TIMEOUT_S)
            agreeing = [first, *(member for member in others if _is_same(newest, said[member.id]))]
            if len(agreeing) > len(voters) // 2:
                return agreeing
    raise Unrepaired(
        "a majority of the voting members must be running and have the same hash; "
        "check with `etcdctl endpoint hashkv --cluster`, then restart"
    )


def _is_same(one: PeerHash, other: PeerHash | None) -> bool:
    return other is not None and (one.hash, one.compact_revision) == (
        other.hash,
        other.compact_revision,
    )


class _Download:
    """A sink that writes an answer into a file."""

    def __init__(self, file: BinaryIO, cluster_id: int) -> None:
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.has_head = False
        self.taken_bytes = 0
        self._file = file
        self._cluster_id = cluster_id
        self._refusal: bytearray | None = None

    def head(self, head: ResponseHead) -> None:
        self.has_head = True
        if head.status == 404:
            self.failed(Unreachable("etcd members cannot send a database for repair"))
        elif head.header(CLUSTER_ID) is None or names_other_cluster(head, self._cluster_id):
            self.failed(Unreachable("the peer belongs to another cluster"))
        elif head.status != 200:
            self._refusal = bytearray()

    def body(self, data: bytes) -> None:
        self.taken_bytes += len(data)
        if self._refusal is not None:
            self._refusal += data[:1000]
        elif not self.done.done():
            try:
                self._file.write(data)
            except OSError as error:
                self.failed(error)

    def end(self) -> None:
        if self._refusal is not None:
            self.failed(Unreachable(self._refusal.decode("latin-1").strip()))
        elif not self.done.done():
            self.done.set_result(None)

    def failed(self, error: Exception) -> None:
        if not self.done.done():
            self.done.set_exception(error)


async def _download(client: HttpClient, url: str, own: Metadata, path: str) -> None:
    """Raises ExchangeFailed, OSError."""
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


# -- the files --------------------------------------------------------------------------------


def stage(data_dir: DataDir, log: WholeLog, path: str) -> None:
    """Make a database of the state in the file `path`, and the log fit to it; see above.

    Raises Unrepaired while the log is as it was, also for a full disk; after that StorageFailed.
    """
    staged = os.path.join(data_dir.snap_path, STAGED)
    try:
        check_digest(path)
        with BoltFile(path) as file:
            file.check()
            write_database(staged, read_buckets(file))
        position, start = _fit_to_log(staged, log)
    except (StorageError, OSError) as error:
        raise Unrepaired(f"the leader's database cannot be copied: {error}") from error
    if start != log.start:
        _begin_anew(data_dir.wal_path, log, position)


def _fit_to_log(staged: str, log: WholeLog) -> tuple[Position, tuple[int, int]]:
    """Note in the copy where the log is to be read from, and return where each of them begins.
    Raises Unrepaired, StorageError."""
    backend = LmdbBackend(staged)
    try:
        position = Position(*load_applied(backend), load_conf_state(backend))
        if position.index < log.replay.hard_state.commit:
            raise Unrepaired("the leader's database is older than this member's commit index")
        is_there = log.has(position.index, position.term)
        start = log.start if is_there else (position.index, position.term)
        save_wal_start(backend, *start)
        mark_noted(backend)  # by who has a state to give
        backend.commit()
    finally:
        backend.close()
    return position, start


def _begin_anew(directory: str, log: WholeLog, position: Position) -> None:
    """Have the log go on behind a snapshot. Term and vote stay, unless the snapshot's is newer."""
    held = log.replay.hard_state
    term, vote = (held.term, held.vote) if held.term >= position.term else (position.term, 0)
    wal, _ = Wal.open(directory, log.start, background=False)
    try:
        wal.save_snapshot(position.index, position.term, position.conf_state)
        wal.save(HardState(term, vote, position.index), [])
        wal.sync()
    finally:
        wal.close()


def put_in_place(data_dir: DataDir) -> str:
    """What is staged becomes the database; returns where the damaged one is. There is a database at
    any moment.

    Of several damaged ones the first is kept: a bad disk, and a system that starts us again and
    again, would fill the disk.
    """
    kept = glob(f"{escape(data_dir.db_path)}.damaged-*")
    moment = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
    aside = min(kept, default=f"{data_dir.db_path}.damaged-{moment}")
    if not kept:
        try:
            os.link(data_dir.db_path, aside)
        except OSError:  # not every file system has links
            shutil.copyfile(data_dir.db_path, aside)
    replace_database(os.path.join(data_dir.snap_path, STAGED), data_dir.db_path)
    return aside
