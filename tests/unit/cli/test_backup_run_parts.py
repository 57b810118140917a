"""The parts of `petcd backup run` that need no server: times, fragments and history checks."""

import socket
from types import SimpleNamespace

import pytest

from petcd.cli import petcd_runner as program
from petcd.client.errors import COMPACTED, Compacted
from petcd.core.mvcc.revision import parse_row_key, row_key, tombstone_value
from petcd.storage.backup.records import Mark
from petcd.storage.backup.writing import TimelineWriter
from petcd.tools.backup_agent.clock import Interval, RevisionClock
from petcd.tools.backup_agent.events import RevisionAssembler
from petcd.tools.backup_agent.history import History, divergence
from petcd.tools.backup_agent.segments import Recorder
from petcd.tools.backup_agent.source import Source
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, EventType, KeyValue
from petcd.wire.retention import BACKUP_HEADER
from petcd.wire.watch import WatchResponse
from tests.support.tools.commands import run


def test_a_watch_that_lags_gets_the_times_of_the_samples() -> None:
    clock = RevisionClock()
    for revision, time_ms in (5, 1000), (5, 9000), (7, 9250), (9, 9500):
        clock.add(revision, sent_ms=time_ms, received_ms=time_ms + 10)
    times = [clock.interval(revision, 60_000) for revision in (6, 7, 8)]
    assert times == [Interval(0, 9260), Interval(0, 9260), Interval(0, 9510)]
    assert clock.interval(10, 9600) == Interval(0, 9600)


def test_a_revision_from_an_outage_gets_an_interval() -> None:
    clock = RevisionClock()
    clock.start_at(1000)
    clock.add(8, sent_ms=50_000, received_ms=50_010)
    assert clock.interval(6, 50_100) == Interval(1000, 50_010)
    assert clock.interval(9, 90_000) == Interval(50_000, 90_000)


def response(*revisions: int, fragment: bool = False) -> WatchResponse:
    events = [
        Event(type=EventType.DELETE, kv=KeyValue(key=b"k", mod_revision=revision))
        for revision in revisions
    ]
    return WatchResponse(events=events, fragment=fragment)


def test_a_revision_is_held_back_until_its_last_fragment() -> None:
    assembler = RevisionAssembler(after=4)
    parts = [response(4, 5, 6, fragment=True), response(6, fragment=True), response(6, 7)]
    found = [
        [parse_row_key(row)[:2] for revision in assembler.add(part) for row, _ in revision.rows]
        for part in parts
    ]
    assert found == [[(5, 0)], [], [(6, 0), (6, 1), (6, 2), (7, 0)]]


STORED = KeyValue(key=b"k", create_revision=2, mod_revision=5, version=2, value=b"old")
OTHER = KeyValue(key=b"k", create_revision=2, mod_revision=5, version=2, value=b"new")
LATER = KeyValue(key=b"k", create_revision=2, mod_revision=8, version=3, value=b"new")


class FakeSource:
    def __init__(self, revision=9, index=50, compacted=0, kv=STORED) -> None:
        self._revision, self._index, self._compacted, self._kv = revision, index, compacted, kv

    def header(self) -> ResponseHeader:
        return ResponseHeader(revision=self._revision)

    def raft_index(self) -> int:
        return self._index

    def is_compacted(self, revision: int) -> bool:
        return 0 < revision < self._compacted

    def get(self, key: bytes, revision: int) -> KeyValue | None:
        if self.is_compacted(revision):
            raise Compacted(COMPACTED)
        return self._kv


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        (FakeSource(), ""),
        (FakeSource(compacted=8), ""),
        (FakeSource(compacted=8, kv=LATER), ""),
        (FakeSource(compacted=8, kv=None), ""),
        (FakeSource(revision=4), "the revision went back from 5 to 4"),
        (FakeSource(index=3), "the Raft index went back from 20 to 3"),
        (FakeSource(revision=1005, compacted=1005), "the revision was bumped from 5 to 1005"),
        (FakeSource(kv=OTHER), "revision 5 differs from the backup"),
        (FakeSource(kv=None), "revision 5 differs from the backup"),
        (FakeSource(compacted=8, kv=OTHER), "revision 5 differs from the backup"),
    ],
)
def test_a_cluster_with_another_history_is_recognized(source: FakeSource, reason: str) -> None:
    history = History(revision=5, raft_index=20, witnesses=((row_key(5, 0), STORED.encode()),))
    assert divergence(source, history) == reason


def test_a_cluster_that_lacks_the_last_delete_has_another_history() -> None:
    history = History(revision=6, witnesses=((row_key(6, 0) + b"t", tombstone_value(b"k")),))
    assert divergence(FakeSource(), history) and not divergence(FakeSource(kv=None), history)


def test_a_revision_that_a_compaction_has_emptied_is_not_skipped_silently(tmp_path) -> None:
    source = FakeSource(compacted=6)
    source.granted_ttl = None
    writer = TimelineWriter(str(tmp_path), timeline="test", writer="run")
    start = {"history": History(revision=5), "start": Mark(5, 5, 1), "finished": print}
    recorder = Recorder(source, RevisionClock(), writer, space=None, raft_index=int, **start)
    with pytest.raises(Compacted):
        recorder.append(RevisionAssembler(after=5).add(response(7)), has_exact_users=True)
    assert recorder.history.revision == 5 and recorder.segments.wait_s() is None


@pytest.mark.parametrize(
    "flag",
    [
        "--snapshot-interval=0",
        "--retention=-1h",
        "--retention-count=0",
        "--max-bytes=1G",
        "--hook='a",
    ],
)
def test_an_invalid_flag_is_named(flag: str, tmp_path) -> None:
    ran = run(program, "backup", "run", flag, tmp_path / "backup")
    assert ran.code == 2 and flag.partition("=")[0] in ran.err and not list(tmp_path.iterdir())


def test_backups_on_two_hosts_with_one_path_hold_history_separately(monkeypatch) -> None:
    holds = []

    def unary(method, request, timeout_s, metadata, is_idempotent):
        holds.append(dict(metadata)[BACKUP_HEADER])
        return b""

    for host in ("one", "two", "one"):
        monkeypatch.setattr(socket, "gethostname", lambda host=host: host)
        source = Source(SimpleNamespace(unary=unary), 1.0)
        source.hold("/var/backups/etcd", 7)
        source.status()
    assert holds[0] == holds[2] != holds[1]
