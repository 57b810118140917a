"""A copy of the leader's state in the place of a damaged database, and what the log says then."""

import asyncio
import os
from pathlib import Path
from typing import Any, cast

import pytest
from peer_endpoints import Lines
from peer_fakes import FakeClient, response

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.meta import load_applied, load_wal_start, save_applied, save_conf_state
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState
from petcd.server.config.settings import default_config
from petcd.server.peers.rafthttp.remote_requests import RemoteCluster
from petcd.server.start import repair
from petcd.server.start.bootstrap import restart
from petcd.server.start.repair import (
    NamedByAlarm,
    RepairFailed,
    check_alarm,
    known_urls,
    put_in_place,
    read_intact_wal,
    stage,
)
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt, StorageFailed
from petcd.storage.lmdb.backend import LOCK, LmdbBackend
from petcd.storage.snapshots.store import SnapshotFiles
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal
from petcd.transport.http1.client import Unreachable
from petcd.wire.internal import Metadata
from petcd.wire.maintenance import AlarmType

OWN = Metadata(NodeID=1, ClusterID=9)
VOTERS = ConfState(voters=[1, 2, 3])
ENTRIES = [Entry(EntryType.NORMAL, term, index, b"x") for index, term in ((1, 1), (2, 1), (3, 2))]
VOTED = HardState(term=5, vote=2, commit=2)


@pytest.fixture
def data_dir(tmp_path: Path) -> Any:
    """Of a member that voted for 2 in term 5, and whose database is damaged."""
    directory = DataDir(path=str(tmp_path / "data"))
    wal = Wal.create(directory.wal_path, OWN.encode(), background=False)
    wal.save(VOTED, ENTRIES)
    wal.sync()
    wal.close()
    Path(directory.db_path).write_bytes(b"rotten")
    yield directory
    directory.close()


def state_at(folder: Path, index: int, term: int) -> str:
    """What a leader sends that has applied this entry."""
    backend = LmdbBackend(str(folder / "leader"))
    save_applied(backend, index, term)
    save_conf_state(backend, VOTERS)
    backend.put(b"key", b"k", b"v")
    backend.commit()
    export = SnapshotFiles(str(folder), backend).export(backend.snapshot_view())
    data = export.read(export.size_bytes)
    (folder / "state").write_bytes(data + export.digest)
    export.close()
    backend.close()
    return str(folder / "state")


@pytest.mark.parametrize(
    ("index", "term", "start", "entries", "state"),
    [
        (2, 1, (0, 0), ENTRIES, VOTED),
        (3, 2, (0, 0), ENTRIES, VOTED),
        (3, 4, (3, 4), [], HardState(5, 2, 3)),
        (7, 5, (7, 5), [], HardState(5, 2, 7)),
        (7, 6, (7, 6), [], HardState(6, 0, 7)),
    ],
    ids=["in the log", "its end", "another entry there", "behind the log", "of a newer term"],
)
def test_term_and_vote_stay_and_entries_that_may_be_committed(
    data_dir: DataDir,
    tmp_path: Path,
    index: int,
    term: int,
    start: tuple[int, int],
    entries: list[Entry],
    state: HardState,
) -> None:
    stage(data_dir, read_intact_wal(data_dir.wal_path), state_at(tmp_path, index, term))
    aside = put_in_place(data_dir)
    assert Path(aside).read_bytes() == b"rotten"
    backend = LmdbBackend(data_dir.db_path)
    assert (load_applied(backend), load_wal_start(backend)) == ((index, term), start)
    assert backend.get(b"key", b"k") == b"v"
    backend.close()
    replay = read_wal(data_dir.wal_path, start)
    assert (replay.entries, replay.hard_state) == (entries, state)


def test_a_state_that_the_disk_does_not_take_changes_nothing(
    data_dir: DataDir, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A member that is only blamed, and healthy, goes on with what it has."""

    def write_database(path: str, buckets: Any) -> None:
        raise StorageFailed(path, "No space left on device")

    monkeypatch.setattr(repair, "write_database", write_database)
    log, state = read_intact_wal(data_dir.wal_path), state_at(tmp_path, 7, 5)
    with pytest.raises(RepairFailed, match=r"cannot be copied: .*No space left on device"):
        stage(data_dir, log, state)
    assert read_wal(data_dir.wal_path).hard_state == VOTED


def test_of_many_damaged_databases_the_first_is_kept(data_dir: DataDir, tmp_path: Path) -> None:
    state = state_at(tmp_path, 3, 2)
    for _ in range(2):
        stage(data_dir, read_intact_wal(data_dir.wal_path), state)
        first = put_in_place(data_dir)
        assert Path(first).read_bytes() == b"rotten"
    assert list(Path(data_dir.snap_path).glob("db.damaged-*")) == [Path(first)]


@pytest.mark.parametrize(("blame", "tries"), [(NamedByAlarm(["http://m2"], 0), 1), (None, 10)])
def test_a_member_that_is_only_blamed_does_not_ask_for_long(
    data_dir: DataDir, monkeypatch: pytest.MonkeyPatch, blame: NamedByAlarm | None, tries: int
) -> None:
    asked: list[Any] = []

    async def fetch(client: Any, urls: Any, own: Metadata, path: str) -> None:
        asked.append(urls)
        raise RepairFailed("nobody leads")

    monkeypatch.setattr(repair, "_fetch", fetch)
    monkeypatch.setattr(repair, "PAUSE_S", 0.0)
    monkeypatch.setattr(repair, "ALARM_RETRY_TIMEOUT_S", 0.0)
    config = default_config("", initial_cluster="m2=http://m2:2380")
    with pytest.raises(RepairFailed, match="nobody leads"):
        asyncio.run(repair.repair(config, data_dir, cast(Any, None), blame))
    assert len(asked) == tries


def test_a_lock_file_that_a_backup_holds_goes_with_the_damaged_database(
    data_dir: DataDir, tmp_path: Path
) -> None:
    """LMDB would go on with the transaction number in it, and show the copy as of another one."""
    lock = Path(data_dir.db_path + LOCK)
    lock.write_bytes(b"of the damaged one")
    stage(data_dir, read_intact_wal(data_dir.wal_path), state_at(tmp_path, 3, 2))
    put_in_place(data_dir)
    assert not lock.exists()


def test_a_leader_may_take_long_before_the_first_byte_and_not_after_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair, "STALL_S", 0.0)
    client = FakeClient()

    async def download() -> None:
        path = str(tmp_path / "state")
        task = asyncio.create_task(repair._download(cast(Any, client), "http://m2", OWN, path))
        await asyncio.sleep(0)
        (stream,) = client.streams
        stream.answers(200, b"", (b"x-etcd-cluster-id", b"9"))
        for _ in range(10):
            await asyncio.sleep(0)
        assert not task.done() and stream.headers[b"x-server-from"] == b"1"
        stream.sink.body(b"some")
        with pytest.raises(Unreachable, match="timed out waiting for data from http://m2"):
            await task

    asyncio.run(download())


def test_a_state_that_lacks_committed_entries_is_refused(data_dir: DataDir, tmp_path: Path) -> None:
    with pytest.raises(RepairFailed, match="older than this member's commit index"):
        stage(data_dir, read_intact_wal(data_dir.wal_path), state_at(tmp_path, 1, 1))


def harm_log(data_dir: DataDir, cut: bool) -> None:
    """Tear its end, or flip a bit."""
    (segment,) = Path(data_dir.wal_path).glob("*.wal")
    data = bytearray(segment.read_bytes())
    end = len(data.rstrip(b"\0"))
    if cut:
        data[end - 4 :] = bytes(len(data) - end + 4)
    else:
        data[60] ^= 1
    segment.write_bytes(data)


@pytest.mark.parametrize(("cut", "why"), [(False, "WAL is unusable too"), (True, "torn write")])
def test_a_member_without_its_whole_log_is_not_repaired(
    data_dir: DataDir, cut: bool, why: str
) -> None:
    harm_log(data_dir, cut)
    with pytest.raises(RepairFailed, match=why):
        read_intact_wal(data_dir.wal_path)


def test_a_torn_log_stays_torn_while_the_database_cannot_be_read(data_dir: DataDir) -> None:
    """Else the next start would take it for whole, and let a member vote that forgot a vote."""
    harm_log(data_dir, cut=True)  # of the hard state, so that the last entry's term is newer
    os.unlink(data_dir.db_path)
    backend = LmdbBackend(data_dir.db_path)
    backend.put(b"key", b"no revision", b"x")
    backend.commit()
    backend.close()
    for _ in range(2):
        with pytest.raises(BackendCorrupt):
            restart(default_config(data_dir.path), data_dir, cast(Any, Lines()), lambda rows: None)
        with pytest.raises(RepairFailed, match="torn write"):
            read_intact_wal(data_dir.wal_path)


def test_a_log_that_lost_what_the_database_had_applied_is_not_gone_on_with(
    data_dir: DataDir,
) -> None:
    """Though the leader's state has it all: what else was acknowledged is lost as well."""
    assert read_intact_wal(data_dir.wal_path, 3).last_index == 3
    blame = NamedByAlarm(["http://m2"], 4)
    with pytest.raises(RepairFailed, match="the WAL has lost entries: it ends at index 3"):
        asyncio.run(repair.repair(default_config(""), data_dir, cast(Any, None), blame))


def test_flags_and_log_tell_whom_to_ask(data_dir: DataDir) -> None:
    wal, _ = Wal.open(data_dir.wal_path, background=False)
    added = MemberInfo(3, ("http://m3:2380",)).to_json()
    kind, body = encode_conf_change(ConfChange(ConfChangeType.ADD_NODE, 3, added, 1))
    wal.save(None, [Entry(kind, 5, 4, body)])
    wal.sync()
    wal.close()
    config = default_config(
        "",
        initial_cluster="m1=http://m1:2380,m2=http://m2:2380",
        initial_advertise_peer_urls=("http://m1:2380",),
    )
    found = known_urls(config, read_intact_wal(data_dir.wal_path))
    assert found == ["http://m2:2380", "http://m3:2380"]


def test_a_member_that_the_alarm_names_knows_the_others(data_dir: DataDir) -> None:
    """From its database, whose structure is sound, and before anything is made of it."""
    os.unlink(data_dir.db_path)
    backend = LmdbBackend(data_dir.db_path)
    membership = Membership(backend=backend, cluster_id=9, local_id=1)
    for number in (1, 2, 3):
        membership.add(MemberInfo(number, (f"http://m{number}:2380",)))
    alarms = AlarmStore(backend)
    alarms.activate(2, AlarmType.CORRUPT)
    check_alarm(backend, data_dir.wal_path)
    alarms.activate(1, AlarmType.CORRUPT)
    save_applied(backend, 4, 1)
    with pytest.raises(NamedByAlarm) as blamed:
        check_alarm(backend, data_dir.wal_path)
    assert blamed.value.peer_urls == ["http://m2:2380", "http://m3:2380"]
    assert blamed.value.applied_index == 4
    backend.close()


@pytest.mark.parametrize(
    ("hashes", "agreeing"),
    [((7, 7, 7, 7), [2, 3, 4, 5]), ((8, 7, 7, 7), [3, 4, 5]), ((8, 8, 7, 7), []), ((7, 7), [])],
)
def test_the_state_comes_from_the_majority(hashes: tuple[int, ...], agreeing: list[int]) -> None:
    """Of five members, this one is damaged, and some may be down."""
    by_url = {f"http://m{number}": each for number, each in enumerate(hashes, 2)}

    def answer(url: str, target: str, body: bytes) -> Any:
        if url not in by_url:
            return OSError("down")
        body = b'{"header":{"revision":4},"hash":%d}' % by_url[url]
        return response(200, body, (b"x-etcd-cluster-id", b"9"))

    client = FakeClient()
    client.answer = answer
    members = tuple(MemberInfo(number, (f"http://m{number}",)) for number in range(1, 6))
    finding = repair._agreeing(cast(Any, client), RemoteCluster(9, members), 1)
    if agreeing:
        assert [member.id for member in asyncio.run(finding)] == agreeing
    else:
        with pytest.raises(RepairFailed, match="must be running and have the same hash"):
            asyncio.run(finding)
