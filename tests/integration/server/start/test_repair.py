"""The steps of a repair: choosing a donor, checking its copy, and updating the WAL."""

import asyncio
import os
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any, cast

import pytest

from petcd.core.cluster import MemberInfo, Membership
from petcd.core.cluster.kinds import RECONCILER_LEVEL, kind_key
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.meta import load_applied, load_wal_start, save_applied, save_conf_state
from petcd.core.member.timeline import SHARED_KEY, TIMELINE_KEY, Timeline
from petcd.core.mvcc.loading import SCHEDULED_COMPACT
from petcd.core.mvcc.revision import row_key
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState
from petcd.server.config.settings import default_config
from petcd.server.peers import state_download
from petcd.server.peers.rafthttp.identity import Identity
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.peers.state_download import Copy, StateDownloads, fingerprint
from petcd.server.start import repair_copy
from petcd.server.start.bootstrap import restart
from petcd.server.start.intact_rows import read_hints
from petcd.server.start.repair import NamedByAlarm, Repair, check_alarm, known_urls
from petcd.server.start.repair_copy import RepairFailed, put_in_place, read_intact_wal, stage
from petcd.server.start.repair_donors import find_donors
from petcd.storage.datadir import DataDir
from petcd.storage.errors import BackendCorrupt, StorageFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.conversion import add_checksums
from petcd.storage.lmdb.database_file import LOCK
from petcd.storage.memory import MemoryBackend
from petcd.storage.snapshots.store import SnapshotFiles
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import read_wal
from petcd.transport.http import HttpRequest
from petcd.transport.http1.client import Unreachable
from petcd.wire.internal import Metadata
from petcd.wire.maintenance import AlarmType
from tests.support.raft.peer_endpoints import Lines
from tests.support.raft.peer_fakes import FakeClient, FakeResponder, response

OWN = Metadata(NodeID=1, ClusterID=9)
VOTERS = ConfState(voters=[1, 2, 3])
ENTRIES = [Entry(EntryType.NORMAL, term, index, b"x") for index, term in ((1, 1), (2, 1), (3, 2))]
VOTED = HardState(term=5, vote=2, commit=2)


@pytest.fixture
def data_dir(tmp_path: Path) -> Any:
    """The directory of a member with a corrupt database, which voted for 2 in term 5."""
    directory = DataDir(path=str(tmp_path / "data"))
    wal = Wal.create(directory.wal_path, OWN.encode(), background=False)
    wal.save(VOTED, ENTRIES)
    wal.sync()
    wal.close()
    Path(directory.db_path).write_bytes(b"rotten")
    yield directory
    directory.close()


def stage_copy(
    data_dir: DataDir, copy: Copy, timeline: Timeline | None = None, *, has_majority: bool = True
) -> None:
    stage(data_dir, read_intact_wal(data_dir.wal_path), copy, timeline, has_majority)


def state_at(folder: Path, index: int, term: int, *rows: tuple[bytes, bytes, bytes]) -> Copy:
    """Returns the copy from a donor that has applied this entry, and has these rows."""
    backend = LmdbBackend(str(folder / "leader"))
    save_applied(backend, index, term)
    save_conf_state(backend, VOTERS)
    for row in rows or [(b"key", b"k", b"v")]:
        backend.put(*row)
    backend.commit()
    export = SnapshotFiles(str(folder), backend).export(backend.snapshot_view())
    data = export.read(export.size_bytes)
    (folder / "state").write_bytes(data + export.digest)
    export.close()
    backend.close()
    return Copy(str(folder / "state"), donor_id=2)


@pytest.mark.parametrize(
    ("index", "term", "start", "entries", "state"),
    [
        (1, 1, (0, 0), ENTRIES, VOTED),
        (2, 1, (0, 0), ENTRIES, VOTED),
        (3, 2, (0, 0), ENTRIES, VOTED),
        (3, 4, (3, 4), [], HardState(5, 2, 3)),
        (7, 5, (7, 5), [], HardState(5, 2, 7)),
        (7, 6, (7, 6), [], HardState(6, 0, 7)),
    ],
    ids=[
        "lagging",
        "in the log",
        "its end",
        "another entry there",
        "behind the log",
        "of a newer term",
    ],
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
    stage_copy(data_dir, state_at(tmp_path, index, term))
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
    """A healthy member that was wrongly accused continues with its own data."""

    def stage_snapshot(received: str, path: str) -> None:
        raise StorageFailed(path, "No space left on device")

    monkeypatch.setattr(repair_copy, "stage_snapshot", stage_snapshot)
    state = state_at(tmp_path, 7, 5)
    with pytest.raises(RepairFailed, match=r"cannot be used: .*No space left on device"):
        stage_copy(data_dir, state)
    assert read_wal(data_dir.wal_path).hard_state == VOTED


def test_only_the_first_corrupt_database_is_preserved(data_dir: DataDir, tmp_path: Path) -> None:
    state = state_at(tmp_path, 3, 2)
    for _ in range(2):
        stage_copy(data_dir, state)
        first = put_in_place(data_dir)
        assert Path(first).read_bytes() == b"rotten"
    assert list(Path(data_dir.snap_path).glob("db.damaged-*")) == [Path(first)]


def test_the_lock_file_of_a_corrupt_database_is_removed_during_a_backup(
    data_dir: DataDir, tmp_path: Path
) -> None:
    """LMDB would reuse the transaction ID in the lock file, and read the wrong state of the
    copy."""
    lock = Path(data_dir.db_path + LOCK)
    lock.write_bytes(b"of the damaged one")
    stage_copy(data_dir, state_at(tmp_path, 3, 2))
    put_in_place(data_dir)
    assert not lock.exists()


def test_a_responsive_donor_may_take_long_before_the_first_byte_and_not_after_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(state_download, "STALL_S", 0.0)
    client = FakeClient()
    downloads = StateDownloads(cast(Any, client), Identity(1, 9), last=(3, 2), commit=2)

    async def download() -> None:
        task = asyncio.create_task(downloads.download(2, "http://m2", str(tmp_path / "state")))
        await asyncio.sleep(0)
        (stream,) = client.streams
        stream.answers(200, b"", (b"x-etcd-cluster-id", b"9"))
        for _ in range(10):
            await asyncio.sleep(0)
        assert not task.done() and stream.headers[b"x-server-from"] == b"1"
        stream.sink.body(b"some")
        with pytest.raises(Unreachable, match="timed out waiting for data from http://m2"):
            await task
        client.answer = lambda *_: Unreachable("frozen")
        task = asyncio.create_task(downloads.download(2, "http://m2", str(tmp_path / "state")))
        await asyncio.sleep(0)
        client.streams[1].answers(200, b"", (b"x-etcd-cluster-id", b"9"))
        with pytest.raises(Unreachable, match="frozen"):
            await task

    asyncio.run(download())


def test_a_member_confirms_only_its_running_request_and_only_to_that_donor(tmp_path: Path) -> None:
    client = FakeClient()
    downloads = StateDownloads(cast(Any, client), Identity(1, 9), last=(3, 2), commit=2)

    def call_back(body: bytes) -> int:
        respond = FakeResponder()
        downloads.handle(HttpRequest("POST", "/petcd/confirm", [], body, ""), cast(Any, respond))
        return respond.status

    async def download() -> None:
        assert call_back(b"") == 403
        task = asyncio.create_task(downloads.download(2, "http://m2", str(tmp_path / "state")))
        await asyncio.sleep(0)
        (stream,) = client.streams
        nonce = stream.headers[b"x-petcd-nonce"]
        assert [call_back(b) for b in (b"2 guess", b"3 " + nonce, b"2 " + nonce)] == [403, 403, 204]
        headers = (b"x-etcd-cluster-id", b"9"), (b"x-petcd-entry", b"none")
        stream.answers(200, b"file" + (7).to_bytes(8, "big"), *headers)
        stream.sink.end()
        copy = await task
        assert (Path(copy.path).read_bytes(), copy.term) == (b"file", 7)
        assert call_back(b"2 " + nonce) == 403

    asyncio.run(download())


@pytest.mark.parametrize(("index", "term"), [(3, 2), (7, 2)])
def test_the_member_adopts_a_newer_term_of_its_donor(
    data_dir: DataDir, tmp_path: Path, index: int, term: int
) -> None:
    """In term 5, the member would acknowledge the copy's entries to a deposed leader."""
    stage_copy(data_dir, state_at(tmp_path, index, term)._replace(term=8))
    held = read_intact_wal(data_dir.wal_path).replay.hard_state
    assert (held.term, held.vote) == (8, 0)


def add_snapshot_record(data_dir: DataDir, index: int, term: int, *entries: Entry) -> None:
    wal, _ = Wal.open(data_dir.wal_path, read_intact_wal(data_dir.wal_path).start, background=False)
    wal.save_snapshot(index, term, VOTERS)
    wal.save(HardState(5, 2, index), list(entries))
    wal.sync()
    wal.close()


def test_the_wal_continues_an_old_copy_from_an_older_snapshot_record(
    data_dir: DataDir, tmp_path: Path
) -> None:
    add_snapshot_record(data_dir, 3, 2)
    stage_copy(data_dir, state_at(tmp_path, 1, 1))
    put_in_place(data_dir)
    with closing(LmdbBackend(data_dir.db_path)) as backend:
        replay = read_wal(data_dir.wal_path, load_wal_start(backend) or (-1, -1))
    assert (replay.entries, replay.hard_state) == (ENTRIES, HardState(5, 2, 3))


@pytest.mark.parametrize("index", [3, 7], ids=["replaced entries", "a gap"])
def test_a_copy_from_before_a_snapshot_of_the_leader_is_rejected(
    data_dir: DataDir, tmp_path: Path, index: int
) -> None:
    add_snapshot_record(data_dir, index, 4, Entry(EntryType.NORMAL, 4, index + 1, b"y"))
    with pytest.raises(RepairFailed, match=f"lacks the entries from there to index {index}"):
        stage_copy(data_dir, state_at(tmp_path, 1, 1))
    assert os.listdir(data_dir.snap_path) == ["db"]


@pytest.mark.parametrize(
    ("term", "entry", "has_majority", "why"),
    [
        (4, b"", True, "another timeline: its entry 2 has another term"),
        (1, fingerprint(Entry(EntryType.NORMAL, 1, 2, b"y")), True, "entry 2 is another request"),
        (1, b"none", False, "shares no log entry"),
        (1, fingerprint(ENTRIES[1]), False, ""),
    ],
)
def test_without_a_timeline_id_the_wal_decides_whether_a_copy_has_the_same_history(
    data_dir: DataDir, tmp_path: Path, term: int, entry: bytes, has_majority: bool, why: str
) -> None:
    copy = state_at(tmp_path, 2, term)._replace(entry=entry)
    with pytest.raises(RepairFailed, match=why) if why else nullcontext():
        stage_copy(data_dir, copy, has_majority=has_majority)
    assert read_wal(data_dir.wal_path).hard_state == VOTED


def own_database(data_dir: DataDir, *rows: tuple[bytes, bytes, bytes]) -> Timeline | None:
    os.unlink(data_dir.db_path)
    with closing(LmdbBackend(data_dir.db_path)) as backend:
        add_checksums(data_dir, backend)
        for row in rows:
            backend.put(*row)
        backend.commit()
    return read_hints(data_dir.db_path, cluster_id=9, member_id=1).timeline


def timeline_rows(timeline_id: bytes) -> list[tuple[bytes, bytes, bytes]]:
    members = (MemberInfo(n, (f"http://m{n}",), client_urls=("http://c",)) for n in (1, 2))
    rows = [(b"members", b"%x" % member.id, member.to_json()) for member in members]
    rows += [(b"cluster", kind_key(n), b"0.3.0+%d" % RECONCILER_LEVEL) for n in (1, 2)]
    return rows + [(b"cluster", key, timeline_id) for key in (TIMELINE_KEY, SHARED_KEY)]


def test_a_copy_of_another_timeline_is_rejected_even_if_its_donor_did_not_compare(
    data_dir: DataDir, tmp_path: Path
) -> None:
    timeline = own_database(data_dir, *timeline_rows(b"original"))
    assert timeline is not None
    copy = state_at(tmp_path, 3, 2, *timeline_rows(b"restored"))
    with pytest.raises(RepairFailed, match="another timeline"):
        stage_copy(data_dir, copy, timeline)


@pytest.mark.parametrize(
    ("revisions", "compacted", "differing"),
    [
        ({2: b"a", 3: b"b", 4: b"c", 5: b"d"}, 0, 0),
        ({2: b"a"}, 0, 0),
        ({4: b"c"}, 3, 0),
        ({2: b"a", 3: b"other", 4: b"c"}, 0, 3),
        ({2: b"a", 4: b"c"}, 2, 3),
    ],
    ids=["newer", "older", "compacted", "another value", "a lost revision"],
)
def test_without_a_majority_a_copy_must_match_the_intact_rows(
    data_dir: DataDir, tmp_path: Path, revisions: dict[int, bytes], compacted: int, differing: int
) -> None:
    def rows(values: dict[int, bytes]) -> list[tuple[bytes, bytes, bytes]]:
        return [(b"key", row_key(revision, 0), value) for revision, value in values.items()]

    timeline = own_database(data_dir, *rows({2: b"a", 3: b"b", 4: b"c"}))
    compaction = b"meta", SCHEDULED_COMPACT, row_key(compacted, 0)
    copy = state_at(tmp_path, 3, 2, compaction, *rows(revisions))
    why = f"differs from this member's intact revision {differing}"
    with pytest.raises(RepairFailed, match=why) if differing else nullcontext():
        stage_copy(data_dir, copy, timeline, has_majority=False)
    stage_copy(data_dir, copy, timeline, has_majority=True)


@pytest.mark.parametrize(
    ("named", "has_majority", "is_rejected"),
    [(2, False, True), (0, False, True), (3, False, False), (2, True, False)],
)
def test_a_donor_with_a_corrupt_alarm_needs_a_majority(
    data_dir: DataDir, tmp_path: Path, named: int, has_majority: bool, is_rejected: bool
) -> None:
    """The donor and its copy would be a majority, and overwrite the last correct database."""
    alarms = MemoryBackend()
    AlarmStore(alarms).activate(named, AlarmType.CORRUPT)
    rows = [(b"alarm", key, value) for key, value in alarms.scan(b"alarm", b"", None)]
    copy = state_at(tmp_path, 3, 2, *rows)._replace(entry=fingerprint(ENTRIES[1]))
    with pytest.raises(RepairFailed, match="CORRUPT alarm") if is_rejected else nullcontext():
        stage_copy(data_dir, copy, has_majority=has_majority)


def test_a_later_entry_of_an_earlier_term_belongs_to_another_timeline(
    data_dir: DataDir, tmp_path: Path
) -> None:
    add_snapshot_record(data_dir, 3, 2)
    with pytest.raises(RepairFailed, match="another timeline: its entry 7 has an earlier term"):
        stage_copy(data_dir, state_at(tmp_path, 7, 1))


def harm_log(data_dir: DataDir, cut: bool) -> None:
    """Tear the end of the WAL, or flip a bit."""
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


def test_a_wal_that_lacks_applied_entries_prevents_a_repair(
    data_dir: DataDir,
) -> None:
    """Though the leader's state has it all: what else was acknowledged is lost as well."""
    assert read_intact_wal(data_dir.wal_path, 3).last == (3, 2)
    blame = NamedByAlarm(["http://m2"], 4)
    with pytest.raises(RepairFailed, match="the WAL has lost entries: it ends at index 3"):
        Repair(default_config(""), data_dir, cast(Any, None), blame)


def test_peer_urls_come_from_the_flags_and_the_wal(data_dir: DataDir) -> None:
    wal, _ = Wal.open(data_dir.wal_path, background=False)
    added = MemberInfo(3, ("http://m3:2380",)).to_json()
    body = encode_conf_change(ConfChange(ConfChangeType.ADD_NODE, 3, added, 1))
    wal.save(None, [Entry(EntryType.CONF_CHANGE, 5, 4, body)])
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


def peers_with(hashes: tuple[int, ...]) -> FakeClient:
    """Member 1 of five is corrupt. Members 2 and up have these hashes, and the rest are down."""
    by_url = {f"http://m{number}": each for number, each in enumerate(hashes, 2)}
    members = b",".join(MemberInfo(n, (f"http://m{n}",)).to_json() for n in range(1, 6))

    def answer(url: str, target: str, body: bytes) -> Any:
        if url not in by_url:
            return OSError("down")
        body = b'{"header":{"revision":4},"hash":%d}' % by_url[url]
        body = b"[%b]" % members if target == "/members" else body
        return response(200, body, (b"x-etcd-cluster-id", b"9"))

    client = FakeClient()
    client.answer = answer
    return client


@pytest.mark.parametrize(
    ("hashes", "expected"),
    [
        ((7, 7, 7, 7), ({2, 3, 4, 5}, True)),
        ((8, 7, 7, 7), ({3, 4, 5}, True)),
        ((7, 7), ({2, 3}, False)),
        ((7,), ({2}, False)),
        ((8, 8, 7, 7), "no hash has a majority"),
        ((8, 7), "no hash has a majority"),
        ((), "no other member of this cluster responds; http://m2: down"),
    ],
)
def test_donors_have_the_hash_of_a_majority_or_of_all_responding_members(
    hashes: tuple[int, ...], expected: Any
) -> None:
    finding = find_donors(ClusterMembers(cast(Any, peers_with(hashes)), 9), ["http://m2"], 1)
    with (
        pytest.raises(RepairFailed, match=expected) if isinstance(expected, str) else nullcontext()
    ):
        donors = asyncio.run(finding)
        assert ({member.id for member in donors.members}, donors.has_majority) == expected


def test_a_member_that_has_removed_all_others_is_no_majority() -> None:
    """Member 3 has run with --force-new-cluster, and has written more than member 2."""
    client = peers_with((7,))
    others = client.answer

    def answer(url: str, target: str, body: bytes) -> Any:
        if url != "http://m3":
            return others(url, target, body)
        alone = b"[%b]" % MemberInfo(3, (url,)).to_json()
        body = alone if target == "/members" else b'{"header":{"revision":9},"hash":8}'
        return response(200, body, (b"x-etcd-cluster-id", b"9"))

    client.answer = answer
    donors = asyncio.run(find_donors(ClusterMembers(cast(Any, client), 9), ["http://m2"], 1))
    assert ([member.id for member in donors.members], donors.has_majority) == ([2], False)


def test_a_member_that_only_the_alarm_accuses_needs_a_majority_and_does_not_wait(
    data_dir: DataDir, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("petcd.server.start.repair.ALARM_RETRY_TIMEOUT_S", 0.0)
    client, alarm = peers_with((7, 7)), NamedByAlarm(["http://m2"], 0)
    repair = Repair(default_config(""), data_dir, cast(Any, client), alarm)
    with pytest.raises(RepairFailed, match="a majority of the voting members must be running"):
        asyncio.run(repair.run(lambda handler: nullcontext(), print))
    assert not client.streams
