"""A backup: what is copied, what is left out, and that it is a cluster of its own."""

import fcntl
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET, PUT, V2
from petcd.core.member.meta import (
    load_applied,
    load_conf_state,
    load_wal_start,
    save_applied,
    save_conf_state,
)
from petcd.core.raft.types import ConfState, Entry, EntryType, HardState
from petcd.server.offline.backup import BackupFailed, BackupPaths, back_up
from petcd.storage.bbolt.writer import write_bolt
from petcd.storage.datadir import DataDir
from petcd.storage.errors import DataDirForeign, WalExists
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, read_wal
from petcd.wire.fast.hot import internal_request
from petcd.wire.internal import Metadata
from petcd.wire.membership import Attributes, ClusterMemberAttrSetRequest
from petcd.wire.v2request import Request

pytestmark = pytest.mark.wheel_only

OLD, NEW_MEMBER, NEW_CLUSTER = 0xA1, 0xB2, 0xC3
APPLIED = 3

MakeSource = Callable[..., BackupPaths]


def put(index: int) -> Entry:
    return Entry(EntryType.NORMAL, 2, index, internal_request(index, PUT, b"\x0a\x01k"))


def entries() -> list[Entry]:
    attributes = ClusterMemberAttrSetRequest(
        member_ID=OLD, member_attributes=Attributes(name="a")
    ).encode()
    published = Request(Method="PUT", Path=f"/0/members/{OLD:x}/attributes", Val="{}").encode()
    return [
        Entry(EntryType.CONF_CHANGE, 1, 1, b"\x08\x01"),
        Entry(EntryType.NORMAL, 2, 2, b""),
        put(3),
        Entry(EntryType.NORMAL, 2, 4, internal_request(4, CLUSTER_MEMBER_ATTR_SET, attributes)),
        Entry(EntryType.NORMAL, 2, 5, internal_request(5, V2, published)),
        Entry(EntryType.CONF_CHANGE_V2, 2, 6, b""),
        put(7),
        put(8),
    ]


@pytest.fixture
def source(tmp_path: Path) -> MakeSource:
    """`source(voters)`: a stopped member that applied three of eight entries; seven committed."""

    def make(voters: tuple[int, ...] = (OLD,)) -> BackupPaths:
        data_dir = tmp_path / "data"
        with closing(DataDir(path=str(data_dir))) as made:
            metadata = Metadata(NodeID=OLD, ClusterID=1).encode()
            with closing(Wal.create(made.wal_path, metadata, background=False)) as wal:
                wal.save(HardState(2, OLD, 7), entries())
            with closing(LmdbBackend(made.db_path)) as backend:
                backend.put(b"key", b"0" * 17, b"kept")
                MemberRecords((MemberInfo(OLD, ("http://old:2380",), "a"),), (9,), "3.5.0").write(
                    backend
                )
                save_applied(backend, APPLIED, 2)
                save_conf_state(backend, ConfState(voters=list(voters)))
                backend.commit()
        return BackupPaths(str(data_dir), "", str(tmp_path / "backup"), "")

    return make


def made_backup(places: BackupPaths) -> list[str]:
    told: list[str] = []
    back_up(places, NEW_MEMBER, NEW_CLUSTER, told.append)
    return told


def replay_of(places: BackupPaths) -> Replay:
    return read_wal(places.backup_wal_dir or f"{places.backup_dir}/member/wal", (APPLIED, 2))


def test_membership_entries_are_reported_and_blanked(source: MakeSource) -> None:
    places = source()
    attributes = f"ignoring member attribute update on /0/members/{OLD:x}/attributes"
    change = "ignoring EntryConfChange raft entry"
    assert made_backup(places) == [change, attributes, attributes, change]
    assert [entry.data for entry in replay_of(places).entries[:3]] == [b"", b"", b""]
    assert {entry.type for entry in replay_of(places).entries} == {EntryType.NORMAL}


def test_unapplied_entries_are_copied_with_their_indexes_and_terms(
    source: MakeSource,
) -> None:
    places = source()
    made_backup(places)
    assert [(entry.index, entry.term) for entry in replay_of(places).entries] == [
        (index, 2) for index in range(4, 9)
    ]
    assert replay_of(places).entries[3:] == [put(7), put(8)]


@pytest.mark.parametrize("voters", [(OLD,), (OLD, 5, 6)])
def test_a_backup_commits_the_whole_log(source: MakeSource, voters: tuple[int, ...]) -> None:
    places = source(voters)
    made_backup(places)
    assert replay_of(places).hard_state == HardState(2, 0, 8)


def test_the_copy_is_a_cluster_of_one_new_member(source: MakeSource) -> None:
    places = source()
    made_backup(places)
    metadata = Metadata.decode(replay_of(places).metadata)
    assert (metadata.NodeID, metadata.ClusterID) == (NEW_MEMBER, NEW_CLUSTER)
    with closing(LmdbBackend(f"{places.backup_dir}/member/snap/db")) as backend:
        records = MemberRecords.read(backend)
        assert [member.id for member in records.members] == [NEW_MEMBER]
        assert (records.removed, records.version) == ((), "3.5.0")
        assert load_conf_state(backend).voters == [NEW_MEMBER]
        assert load_applied(backend) == load_wal_start(backend) == (APPLIED, 2)
        assert backend.get(b"key", b"0" * 17) == b"kept"


def test_the_source_stays_as_it_was(source: MakeSource) -> None:
    places = source()
    log = Path(places.data_dir, "member/wal/0000000000000000-0000000000000000.wal")
    before = log.read_bytes(), Path(places.data_dir, "member/snap/db").read_bytes()
    made_backup(places)
    assert (log.read_bytes(), Path(places.data_dir, "member/snap/db").read_bytes()) == before


def test_a_member_that_runs_can_be_copied(source: MakeSource) -> None:
    places = source()
    with (
        closing(DataDir(path=places.data_dir)) as held,
        closing(LmdbBackend(held.db_path)) as backend,
    ):
        backend.put(b"key", b"1" * 17, b"committed")
        backend.commit()
        backend.put(b"key", b"2" * 17, b"not committed")
        # LMDB lets a process open a database once, and the member is another process anyway.
        words = ["--data-dir", places.data_dir, "--backup-dir", places.backup_dir]
        subprocess.run([sys.executable, "-m", "petcd.cli.etcdctl", "backup", *words], check=True)
    with closing(LmdbBackend(f"{places.backup_dir}/member/snap/db")) as copy:
        assert copy.get(b"key", b"1" * 17) == b"committed"
        assert copy.get(b"key", b"2" * 17) is None


def test_separate_wal_directories_are_supported(source: MakeSource, tmp_path: Path) -> None:
    places = source()
    elsewhere = tmp_path / "log"
    Path(places.data_dir, "member", "wal").rename(elsewhere)
    places = places._replace(wal_dir=str(elsewhere), backup_wal_dir=str(tmp_path / "copied-log"))
    made_backup(places)
    assert len(replay_of(places).entries) == 5


def test_a_backup_that_fails_leaves_nothing_that_starts(source: MakeSource, tmp_path: Path) -> None:
    taken = tmp_path / "taken"
    taken.mkdir()
    (taken / "something").touch()
    places = source()._replace(backup_wal_dir=str(taken))
    with pytest.raises(WalExists):
        made_backup(places)
    assert not Path(places.backup_dir).exists()
    made_backup(places._replace(backup_wal_dir=""))


def test_an_occupied_destination_or_an_empty_source_is_rejected(
    source: MakeSource, tmp_path: Path
) -> None:
    places = source()
    made_backup(places)
    with pytest.raises(BackupFailed, match="already contains a member"):
        made_backup(places)
    with pytest.raises(BackupFailed, match="is not a petcd data directory"):
        made_backup(places._replace(data_dir=str(tmp_path), backup_dir=str(tmp_path / "other")))


def test_an_etcd_data_directory_is_rejected_and_not_modified(
    source: MakeSource, tmp_path: Path
) -> None:
    places = source()
    snap = tmp_path / "go" / "member" / "snap"
    snap.mkdir(parents=True)
    with open(snap / "db", "wb") as file:
        write_bolt(file, [])
    with pytest.raises(DataDirForeign, match="the database of an etcd server"):
        made_backup(places._replace(data_dir=str(tmp_path / "go"), backup_dir=str(tmp_path / "b")))
    assert [path.name for path in snap.iterdir()] == ["db"]


def test_a_backup_works_if_the_member_has_the_same_pid(source: MakeSource) -> None:
    """As in two containers where both have PID 1. LMDB identifies readers by PID."""
    places = source()
    wait = (
        "import os, sys; print(os.getpid(), flush=True); input(); "
        "os.execv(sys.argv[1], sys.argv[1:])"
    )
    backup = [sys.executable, "-m", "petcd.cli.etcdctl", "backup"]
    where = ["--data-dir", places.data_dir, "--backup-dir", places.backup_dir]
    with (
        subprocess.Popen(
            [sys.executable, "-c", wait, *backup, *where],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as process,
        open(f"{places.data_dir}/member/snap/db-lock", "ab") as lock,
    ):
        assert process.stdin is not None and process.stdout is not None
        number = int(process.stdout.readline())
        fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, number)  # what LMDB does for a reader
        process.communicate("\n", timeout=30)
    assert process.returncode == 0
    assert len(replay_of(places).entries) == 5
