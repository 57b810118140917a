"""Continuous backup of whole members on loopback, with a directory that fails in several ways."""

import asyncio
import contextlib
import os
import re
import shutil
import threading
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from petcd import Client, Put
from petcd.cli import petcd_runner
from petcd.core.mvcc.authors import author_of
from petcd.errors import OutcomeUnknown
from petcd.server.backup import capture, continuity, service, stream
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.durability import backup_holds
from petcd.storage.backup import housekeeping, rotation, space
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.encryption import create_key_file, load_keys
from petcd.storage.backup.errors import Ambiguous
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.verification import verify
from petcd.storage.backup.writing import FileWriter, TimelineWriter
from petcd.storage.disk_space import Disk
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.views import LmdbView
from petcd.wire.kv import KeyValue
from testkit.polling import wait_until
from tests.support.members.server_cluster import ServerCluster
from tests.support.tools.commands import run

pytestmark = pytest.mark.slow


class Site:
    """A cluster whose member `a` backs up to `directory`."""

    def __init__(self, root, names):
        self.root, self.directory = root, str(root / "backup")
        self.cluster = ServerCluster(str(root), names)
        self.backup = load_config([f"--backup-dir={self.directory}"], {}).backup
        self._clients = []

    def start(self, **changes):
        self.cluster.start("a", backup=replace(self.backup, **changes))
        return self.client("a")

    def client(self, name):
        host, port = self.cluster.servers[name].client_addresses[0]
        self._clients.append(Client(f"{host}:{port}", timeout=60))
        return self._clients[-1]

    def metric(self, name):
        families = self.cluster.read(self.cluster.servers["a"]._backup.families)
        [family] = [one for one in families if one.name == f"petcd_backup_{name}"]
        return family.samples[0][1]

    def wait_for_backup(self):
        """Wait until the metric reports that everything up to now is restorable."""
        now_s = time.time() + 0.01
        wait_until(lambda: time.time() - self.metric("restorable_age_seconds") > now_s + 0.05)

    def wait_for_log(self, text):
        wait_until(lambda: text in self.cluster.log_of("a"))

    def ranges(self):
        return [
            [(first.revision, last.revision) for first, last in timeline.ranges()]
            for timeline in read_catalog(self.directory)
        ]

    def restored(self, keys=None, **target):
        with open_state(self.directory, Target(**target), keys) as state:
            pairs = map(KeyValue.decode, state.keys(b"", b""))
            return {kv.key.decode(): kv.value.decode() for kv in pairs}, state.warnings

    def rows(self, bucket, **target):
        with open_state(self.directory, Target(**target), None) as state:
            return dict(state.rows(bucket))

    def has_author(self, revision, *, restored_to):
        rows = self.rows(b"meta", revision=restored_to)
        found = author_of(SimpleNamespace(get=lambda _, key: rows.get(key)), revision)
        backend = self.cluster.engine("a").opened.backend
        assert found in ((0, None), self.cluster.read(lambda: author_of(backend, revision)))
        return found != (0, None)

    def verify(self):
        report = verify(self.directory, None)
        assert not report.problems
        return report

    def close(self):
        for client in self._clients:
            client.close()
        self.cluster.close()


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(rotation, "SEGMENT_S", 0.05)
    monkeypatch.setattr(service, "RETRY_S_MIN", 0.05)
    monkeypatch.setattr(service, "RETRY_S_MAX", 0.2)
    monkeypatch.setattr(service, "STOP_WAIT_S", 15)


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path, "a")
    yield site
    site.close()


@pytest.fixture
def trio(tmp_path):
    site = Site(tmp_path, "abc")
    yield site
    site.close()


@pytest.fixture
def directory_responds(monkeypatch):
    """While this event is cleared, finishing a backup file hangs."""
    responds, finish = threading.Event(), FileWriter.finish
    responds.set()
    monkeypatch.setattr(FileWriter, "finish", lambda self: responds.wait() and finish(self))
    yield responds
    responds.set()


def test_every_revision_has_its_leases_users_and_v2_data(site):
    client = site.start()
    site.wait_for_backup()
    with client.lease(600) as lease:
        leased = client.put("leased", "x", lease=lease).revision
    client.users.add("ada", "secret")
    site.cluster.http("a", "/v2/keys/dir/node", "value=2&ttl=600")
    site.wait_for_backup()
    assert list(site.rows(b"lease", revision=leased)) == [lease.id.to_bytes(8)]
    assert not site.rows(b"lease", revision=leased + 1)
    assert not site.rows(b"authUsers", revision=leased)
    backend = site.cluster.engine("a").opened.backend
    buckets = b"lease", b"authUsers", b"v2"
    stored = site.cluster.read(lambda: [dict(backend.scan(one, b"", None)) for one in buckets])
    assert all(stored) and [site.rows(bucket) for bucket in buckets] == stored


def test_a_restore_has_the_authors_of_its_revisions_and_of_no_later_one(site):
    client = site.start()
    site.wait_for_backup()
    revisions = [client.put("k", str(n)).revision for n in range(40)]
    site.wait_for_backup()
    for target in (revisions[3], revisions[35]):
        known = [each for each in revisions[::4] if site.has_author(each, restored_to=target)]
        assert known == [each for each in revisions[::4] if each <= target]


def test_a_large_delete_is_restored_whole_and_matches_the_recorded_hash(site, monkeypatch):
    monkeypatch.setattr(capture, "HASH_PAUSE_S_MAX", 0.1)
    client = site.start()
    site.wait_for_backup()
    for first in range(0, 4_000, 100):
        client.transaction(then=[Put(f"k{n}", "v") for n in range(first, first + 100)])
    client.delete(prefix="k")
    last = client.put("after", "1").revision
    wait_until(lambda: site.verify().checks[0].revision == last)
    assert site.verify().checks[0].hash == client.maintenance.hash().hash
    assert len(site.restored(revision=last - 2)[0]) == 4_000
    assert site.restored(revision=last - 1)[0] == {}


def test_an_idle_member_writes_no_files_and_stays_restorable(site):
    site.start().put("k", "v")
    site.wait_for_backup()
    wait_until(lambda: site.verify().checks[0].hash is not None)
    counts = []
    for _ in range(8):
        site.wait_for_backup()
        counts.append(len(read_catalog(site.directory)[0].files))
    assert counts[-1] <= counts[0] + 1  # for the hash of the last revision


def test_a_vanished_directory_is_reported_and_not_recreated_and_the_gap_is_filled(site):
    client = site.start()
    client.users.add("gone", "secret")
    site.wait_for_backup()
    [[(first, _)]] = site.ranges()
    os.rename(site.directory, site.root / "away")
    site.wait_for_log("the backup directory is missing")
    client.users.delete("gone")
    during = client.put("k", "1").revision
    client.put("k", "2")
    failures = site.metric("failures_total")
    wait_until(lambda: site.metric("failures_total") > failures)
    assert not os.path.exists(site.directory)
    os.rename(site.root / "away", site.directory)
    site.wait_for_backup()
    site.wait_for_log("the backup is up to date again")
    assert site.ranges() == [[(first, during + 1)]]
    assert site.restored(revision=during)[0] == {"k": "1"}
    assert [site.has_author(n, restored_to=during) for n in (during, during + 1)] == [True, False]
    assert not site.rows(b"authUsers")
    site.verify()


def test_a_restore_that_ends_inside_a_segment_has_the_authors(site, monkeypatch):
    client = site.start()
    site.wait_for_backup()
    monkeypatch.setattr(rotation, "SEGMENT_S", 60)
    for value in "abc":
        revision = client.put("k", value).revision
        index = client.maintenance.status().raft_index
        time.sleep(3 * capture.TICK_S)  # The next write gets its own mark.
    client.put("k", "d")
    site.cluster.stop("a")
    rows = site.rows(b"meta", index=index)
    authors = SimpleNamespace(get=lambda _, key: rows.get(key))
    known = [author_of(authors, each) != (0, None) for each in (revision, revision + 1)]
    assert known == [True, False]


def test_a_member_continues_after_the_renames_that_a_power_failure_has_undone(site):
    client = site.start()
    for value in "abcd":
        site.wait_for_backup()
        last = client.put("k", value).revision
    site.cluster.stop("a")
    [spares] = site.root.glob("backup/*/.spare-*")
    segments = sorted(spares.parent.glob("segment-*.backup"))
    for number, path in enumerate(segments[-2:]):
        assert path.stat().st_size == 4096
        path.rename(spares / str(number))
    assert site.restored()[0] == {"k": "d"}
    site.start().put("k", "e")
    site.wait_for_backup()
    assert all(path.exists() for path in segments) and site.ranges() == [[(1, last + 1)]]
    site.verify()


def test_a_merge_while_the_backup_resumes_is_no_failure(site, monkeypatch):
    client, read_sample, merged = site.start(), continuity.read_sample, []
    for value in "abcdef":
        site.wait_for_backup()
        client.put("k", value)
    site.cluster.stop("a")

    def merge_and_read(branch, *arguments):
        writer = TimelineWriter(site.directory, timeline=branch.name, writer=branch.files[0].writer)
        housekeeping.merge_segments(writer, 2**60, merged.append)
        return read_sample(branch, *arguments)

    monkeypatch.setattr(continuity, "read_sample", merge_and_read)
    site.start().put("k", "last")
    site.wait_for_backup()
    assert merged and not site.metric("failures_total")
    assert site.restored()[0] == {"k": "last"}
    site.verify()


@pytest.mark.parametrize("resource", ["view", "thread"])
def test_the_backup_retries_if_it_cannot_get_a_view_or_a_thread(site, monkeypatch, resource):
    owner, name = (
        (LmdbBackend, "snapshot_view") if resource == "view" else (threading.Thread, "start")
    )
    plain, failures = getattr(owner, name), []

    def fail_once(self):
        is_backup = resource == "view" or self.name == "backup"
        if is_backup and not failures:
            failures.append(resource)
            raise RuntimeError("limit reached")
        return plain(self)

    client = site.start()
    site.wait_for_backup()
    monkeypatch.setattr(owner, name, fail_once)
    site.cluster.servers["a"]._backup.end()
    wait_until(lambda: failures)
    client.put("key", "value")
    site.wait_for_backup()
    assert site.restored()[0] == {"key": "value"} and site.metric("failures_total") == 1


def test_removed_files_are_replaced_with_a_new_snapshot(site, monkeypatch):
    monkeypatch.setattr(housekeeping, "LISTING_S", 0.1)
    site.start().put("k", "v")
    site.wait_for_backup()
    [snapshot] = site.root.glob("backup/*/snapshot-*.backup")
    snapshot.unlink()
    site.wait_for_log("backup files have been removed")
    site.wait_for_backup()
    assert site.restored()[0] == {"k": "v"}


def test_a_full_disk_leaves_a_visible_gap_if_the_history_is_compacted(site, monkeypatch):
    client = site.start()
    before = client.put("k", "0").revision
    site.wait_for_backup()
    with monkeypatch.context() as patch:
        patch.setattr(space, "measure", lambda path: Disk(1 << 30, 0))
        last = [client.put("k", str(n)).revision for n in range(1, 5)][-1]
        site.wait_for_log("No space left on device")
        client.compact(last)
    site.wait_for_backup()
    [[(_, end), after]] = site.ranges()
    assert (end, after) == (before, (last, last))
    site.wait_for_log("the backup has a gap")
    assert "was not backed up between" in site.verify().warnings[0]


def test_a_backup_that_waits_for_space_holds_no_history(site, monkeypatch):
    monkeypatch.setattr(backup_holds, "SILENT_S_MAX", 1.5)
    client, runtime = site.start(), site.cluster.engine("a").runtime

    def is_holding():
        holds = site.cluster.read(lambda: list(runtime.backup_holds.report(time.monotonic())))
        return any(hold.running_ms for hold in holds)

    site.wait_for_backup()
    with monkeypatch.context() as patch:
        patch.setattr(space, "measure", lambda path: Disk(1 << 30, 0))
        client.put("k", "v")
        wait_until(lambda: not is_holding())
    wait_until(is_holding)


def test_a_hanging_directory_uses_bounded_memory_and_recovers(
    site, directory_responds, monkeypatch
):
    monkeypatch.setattr(stream, "QUEUE_BYTES_MAX", 1 << 20)
    monkeypatch.setattr(service, "STALE_S", 1.0)
    client = site.start()
    site.wait_for_backup()
    directory_responds.clear()
    client.put("k", "")
    site.wait_for_log("the backup is not up to date")
    last = [client.put("k", "x" * 300_000 + str(n)).revision for n in range(10)][-1]
    site.wait_for_log("the backup directory is too slow")
    wait_until(lambda: site.cluster.engine("a").opened.backend.journal is None)
    directory_responds.set()
    site.wait_for_backup()
    assert site.ranges() == [[(1, last)]]
    site.verify()


def test_a_hanging_directory_keeps_no_view_and_does_not_prevent_a_shutdown(site, monkeypatch):
    monkeypatch.setattr(capture, "VIEW_IDLE_S", 0.5)
    monkeypatch.setattr(service, "STOP_WAIT_S", 0.1)
    hangs, responds = threading.Event(), threading.Event()
    monkeypatch.setattr(FileWriter, "_write", lambda *args: hangs.set() or responds.wait())
    closers, close = [], LmdbView.close

    def note_closer(view):
        closers.append(threading.current_thread().name)
        close(view)

    monkeypatch.setattr(LmdbView, "close", note_closer)
    try:
        site.start().put("k", "v")
        assert hangs.wait(120)
        wait_until(lambda: not site.cluster.engine("a").opened.backend._views.open)
        # Closing a view can free a replaced file, so the event loop leaves that to a worker.
        assert closers and all(name.startswith("backend") for name in closers), closers
        site.cluster.stop("a")
    finally:
        responds.set()
    site.wait_for_log("stopping without waiting for the backup directory")


@pytest.mark.parametrize("is_ahead", [False, True])
def test_a_data_directory_that_is_copied_back_starts_a_new_timeline(site, is_ahead):
    site.start().put("k", "shared")
    site.wait_for_backup()
    site.cluster.stop("a")
    shutil.copytree(site.root / "a", site.root / "copy")
    client = site.start()
    for n in range(5):
        client.put("k", f"old {n}")
    site.wait_for_backup()
    site.cluster.stop("a")
    shutil.rmtree(site.root / "a")
    os.rename(site.root / "copy", site.root / "a")
    if is_ahead:
        site.cluster.start("a")
        client = site.client("a")
        for n in range(9):
            client.put("k", f"new {n}")
        site.cluster.stop("a")
    site.start().put("k", "new")
    site.wait_for_backup()
    old, new = sorted(timeline.name for timeline in read_catalog(site.directory))
    assert new == f"{old}-2"
    assert site.restored(timeline=old)[0] == {"k": "old 4"}
    assert site.restored(timeline=new)[0] == {"k": "new"}


def put(client, value):
    """Write `value` even if a slow machine causes an election, and return the revision."""
    while True:
        with contextlib.suppress(OutcomeUnknown):
            return client.put("k", value).revision


def start_trio(site, **settings):
    servers = [
        site.cluster.make(name, backup=site.backup if name == "a" else None, **settings)
        for name in "abc"
    ]

    async def start():
        await asyncio.gather(*(server.start() for server in servers))

    site.cluster.run(start(), 120)
    site.wait_for_backup()
    site.cluster.stop("a")
    return site.client("b")


def test_a_member_that_catches_up_records_when_the_writes_happened(trio):
    client = start_trio(trio)
    times_ms = []
    for n in range(2):
        put(client, str(n))
        time.sleep(1.1)
        times_ms.append(time.time_ns() // 1_000_000)
        time.sleep(1.1)
    put(client, "last")
    trio.start()
    trio.wait_for_backup()
    for n, time_ms in enumerate(times_ms):
        assert trio.restored(time_ms=time_ms) == ({"k": str(n)}, [])


def test_a_member_that_installs_a_snapshot_leaves_no_gap(trio):
    client = start_trio(trio, snapshot_count=10, snapshot_catchup_entries=2)
    revisions = [put(client, str(n)) for n in range(50)]
    during_ms = time.time_ns() // 1_000_000 + 1_100
    wait_until(lambda: all(trio.cluster.engine(n).member.log.compacted >= 30 for n in "bc"))
    time.sleep(1.2)
    trio.start()
    trio.wait_for_backup()
    assert "installed a snapshot" in trio.cluster.log_of("a")
    assert trio.ranges() == [[(1, revisions[-1])]]
    assert trio.restored(revision=revisions[20])[0] == {"k": "20"}
    with contextlib.suppress(Ambiguous):
        assert trio.restored(time_ms=during_ms)[0] == {"k": "49"}


def test_snapshots_are_encrypted_shipped_verified_and_expire(site):
    key_file, shipped = str(site.root / "key"), site.root / "shipped"
    create_key_file(key_file)
    client = site.start(
        key_file=key_file,
        hook=("sh", "-c", f'echo "$PETCD_BACKUP_NAME" >> {shipped}'),
        snapshot_interval_s=0.2,
        retention_s=0.2,
        retention_count=1,
        verify_interval_s=0.5,
    )
    site.wait_for_backup()
    [[(first, _)]] = site.ranges()
    wait_until(lambda: client.put("k", "plain text") and site.ranges()[0][0][0] > first)
    wait_until(lambda: site.metric("last_verification_timestamp_seconds"))
    site.cluster.stop("a")
    assert site.restored(load_keys(key_file))[0] == {"k": "plain text"}
    for path in site.root.glob("backup/*/*.backup"):
        assert b"plain text" not in path.read_bytes()
        assert f"{path.parent.name}/{path.name}" in shipped.read_text()


def test_a_failed_verification_is_logged_with_the_file(site):
    site.start(verify_interval_s=0.5).put("k", "v")
    site.wait_for_backup()
    [snapshot] = site.root.glob("backup/*/snapshot-*.backup")
    os.truncate(snapshot, 50)
    wait_until(lambda: site.metric("verification_failed"))
    site.wait_for_log(snapshot.name + " is corrupt")
    site.wait_for_log("backup files have been removed or are corrupt")
    site.wait_for_backup()
    assert site.restored()[0] == {"k": "v"}


def test_an_idle_member_takes_a_snapshot_on_request(site):
    revision = site.start().put("k", "v").revision
    site.wait_for_backup()
    for count in (2, 3):
        ran = run(petcd_runner, "backup", "snapshot", site.directory)
        assert ran.out.startswith(f"Saved revision {revision} to "), ran
        assert len(read_catalog(site.directory)[0].snapshots) == count


def test_a_member_with_the_wrong_key_adds_nothing_and_reports_it(site):
    right, wrong = str(site.root / "right"), str(site.root / "wrong")
    for path in (right, wrong):
        create_key_file(path)
    site.start(key_file=right)
    site.wait_for_backup()
    site.cluster.stop("a")
    before = set(site.root.glob("backup/*/*"))
    site.start(key_file=wrong).put("k", "v")
    site.wait_for_log(service.WRONG_KEY)
    assert site.metric("key_mismatch")
    site.cluster.stop("a")
    assert set(site.root.glob("backup/*/*")) == before
    site.start(key_file=right)
    site.wait_for_backup()
    assert not site.metric("key_mismatch")
    assert site.restored(load_keys(right)) == ({"k": "v"}, [])


def test_a_missing_key_file_fails_the_start(site):
    with pytest.raises(ConfigError, match=re.escape("--backup-key-file: ")):
        site.start(key_file=str(site.root / "absent"))
