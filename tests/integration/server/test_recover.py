"""`petcd recover` on the data of whole members that run on loopback, in this process."""

import asyncio
import errno
import http.server
import itertools
import json
import os
import re
import shutil
import socket
import threading
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from petcd.client import methods
from petcd.client.errors import ClientError
from petcd.core.cluster import MemberInfo
from petcd.core.member.apply import ALARM, PUT
from petcd.core.member.meta import load_applied
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType
from petcd.server.start.intact_rows import timeline_in
from petcd.server.start.opening import wal_start
from petcd.storage.backup.records import ORIGIN_KEY, Mark, Origin
from petcd.storage.backup.timeline_names import member_stem
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.datadir import RECOVERING, DataDir
from petcd.storage.errors import DataDirUnusable
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.memory import MemoryBackend
from petcd.storage.wal.log import Wal
from petcd.tools.recover import peers
from petcd.tools.recover.survivor import REVISION_BUMP
from petcd.transport.tls.contexts import ClientTls, TlsSettings
from petcd.wire import kv, maintenance
from petcd.wire.cluster import MemberListRequest, MemberListResponse
from petcd.wire.fast.hot import internal_request
from petcd.wire.member_report import REPORT_PATH, MemberReport, PositionReport
from testkit.polling import wait_until
from tests.support.harness.shared_group import (
    USER,
    as_user,
    assert_both_can_write,
    needs_root,
    shared_copy,
)
from tests.support.members.member_content import ask, describe, fill
from tests.support.members.server_cluster import ServerCluster
from tests.support.members.startup_fakes import Peers, infos, url
from tests.support.tools.petcd_commands import run_petcd

pytestmark = pytest.mark.slow


class Site:
    """A cluster whose members have all stopped, after applying the same entries."""

    def __init__(self, directory: Path, names: str, capsys, *, is_wal_separate=False) -> None:
        self.directory = directory
        self.cluster = ServerCluster(str(directory), names)
        self._capsys = capsys
        self.wal_flags = ("--wal-dir", str(directory / "wal")) if is_wal_separate else ()
        self.start(*names)
        self.before = self.ask("a", lambda call: (fill(call, 2), describe(call))[1])
        self.timeline_id = self.cluster.timeline_id("a")
        self.ids = {name: self.cluster.engine(name).member.id for name in names}
        for name in names:
            self.ask(name, describe)
        for name in sorted(names, key=lambda name: name == self.cluster.leader()):
            self.cluster.stop(name)

    def start(self, *names):
        wal_dir = {"wal_dir": self.wal_flags[1]} if self.wal_flags else {}
        servers = [self.cluster.make(n, **(wal_dir if n == "a" else {})) for n in names]
        self.cluster.run(gather(servers), 60)

    def ask(self, name, question):
        return ask(self.cluster.servers[name].client_addresses[0][1], question)

    def recover(self, name, *flags):
        """Returns the exit code and all output."""
        words = ["recover", "--data-dir", str(self.directory / name), *self.wal_flags, *flags]
        code = run_petcd(words)
        captured = self._capsys.readouterr()
        return code, captured.out + captured.err

    def append(self, name, *payloads, later_terms=0):
        """Appends entries to a member's WAL without committing them."""
        member = self.directory / name / "member"
        backend = LmdbBackend(str(member / "snap/db"))
        start, (_, term) = wal_start(backend, str(member / "wal")), load_applied(backend)
        backend.close()
        wal, _ = Wal.open(str(member / "wal"), start, background=False)
        term += 100 + later_terms  # beyond any election during the shutdown
        numbered = enumerate(payloads, wal.last_index + 1)
        wal.save(None, [Entry(kind, term, index, data) for index, (kind, data) in numbered])
        wal.sync()
        wal.close()

    def files(self, path):
        """Returns the contents of the database and WAL files below `path`."""
        found = (p for p in sorted(path.rglob("*")) if p.name == "db" or p.suffix == ".wal")
        return [(p.name, p.read_bytes()) for p in found if p.is_file()]

    def check_recovered(self, name="a", more_revisions=0):
        self.start(name)
        after = self.ask(name, state)
        assert after["revision"] == self.before["revision"] + more_revisions + REVISION_BUMP
        assert after["cluster"] != self.before["cluster"]
        assert after["members"] == [name]
        assert after["keys"] == self.before["keys"][0] + more_revisions
        return after


async def started_in_background(server):
    return asyncio.ensure_future(server.start())


async def cancelled(task):
    task.cancel()
    await asyncio.wait([task])


async def gather(servers):
    await asyncio.gather(*(server.start() for server in servers))


def state(call):
    members = call(methods.MEMBER_LIST, MemberListRequest(), MemberListResponse)
    found = call(methods.RANGE, kv.RangeRequest(key=b"\0", range_end=b"\0"), kv.RangeResponse)
    return {
        "cluster": f"{found.header.cluster_id:x}",
        "members": [member.name for member in members.members],
        "revision": found.header.revision,
        "keys": found.count,
    }


def put(key):
    return EntryType.NORMAL, internal_request(9, PUT, kv.PutRequest(key=key, value=b"v").encode())


@pytest.fixture
def make(tmp_path, capsys):
    sites = []

    def make(names="abc", **options):
        sites.append(Site(tmp_path, names, capsys, **options))
        return sites[0]

    yield make
    for site in sites:
        site.cluster.close()


def test_a_backup_that_is_more_recent_or_unreadable_stops_the_recovery(make):
    site = make()
    directory, name = site.directory / "backups", member_stem(site.timeline_id)
    flag, revision = f"--backup-dir={directory}", site.before["revision"]

    def back_up(index, revision):
        file = writer.snapshot()
        file.mark(Mark(index, revision, 1))
        file.finish()

    assert "cannot compare this member with its backup" in site.recover("a", flag)[1]
    directory.mkdir()
    writer = TimelineWriter(str(directory), timeline=name, writer="b")
    back_up(1, revision)
    assert "has nothing more recent" in site.recover("a", flag, "--dry-run")[1]
    back_up(2, revision + 1)
    original = site.files(site.directory / "a")
    code, output = site.recover("a", flag)
    assert code == 1 and f"petcd backup restore {directory} --timeline {name}" in output
    assert site.files(site.directory / "a") == original
    assert site.recover("a", flag, "--ignore-backup")[0] == 0
    site.check_recovered()
    backend = site.cluster.engine("a").opened.backend
    origin = site.cluster.read(lambda: backend.get(b"cluster", ORIGIN_KEY))
    assert origin == Origin(name, "", revision, revision).encode()


def test_uncommitted_entries_do_not_make_a_survivor_more_recent_than_a_backup(make):
    site = make()
    site.append("a", put(b"x"), put(b"y"), put(b"z"))
    last_index = int(re.search(r"\d+/(\d+)", site.recover("a", "--dry-run")[1].split("log")[1])[1])
    (directory := site.directory / "backups").mkdir()

    def recover_after_backup_of(writer):
        name = member_stem(site.timeline_id)
        file = TimelineWriter(str(directory), timeline=name, writer=writer).snapshot()
        file.mark(Mark(last_index - 1, site.before["revision"] + 1, 1))
        file.finish()
        return site.recover("a", f"--backup-dir={directory}", "--dry-run")

    code, output = recover_after_backup_of("b")
    assert code == 1 and "may never have been committed" in output
    shutil.rmtree(directory)
    directory.mkdir()
    assert recover_after_backup_of(f"{site.ids['a']:x}")[0] == 0


def test_the_survivor_becomes_a_new_cluster_and_its_files_are_kept(make):
    site = make()
    original = site.files(site.directory / "a")
    code, output = site.recover("a", "--dry-run")
    assert code == 0 and "nothing was changed" in output
    assert "the logs of b, c were not compared" in output
    assert site.files(site.directory / "a") == original
    code, output = site.recover("a")
    assert code == 0 and "etcdutl set-aside" in output
    assert f"any writes after revision {site.before['revision']}," in output
    [copy] = (site.directory / "a").glob("member.before-recover-*")
    assert site.files(copy) == original and str(copy) in output
    assert "1 of its 1 voting members survived" in site.recover("a")[1]
    assert f"as cluster {site.check_recovered()['cluster']}." in output
    assert site.cluster.timeline_id("a") not in (0, site.timeline_id)
    old = kv.RangeRequest(key=b"key/10", revision=site.before["revision"])
    with pytest.raises(ClientError, match="has been compacted"):
        site.cluster.call("a", methods.RANGE, old, kv.RangeResponse)


def test_uncommitted_entries_are_kept_even_between_membership_changes(make):
    site = make()
    added = MemberInfo(77, ("http://127.0.0.1:1",), is_learner=True)
    changes = (
        ConfChange(ConfChangeType.ADD_LEARNER_NODE, 77, added.to_json(), 2),
        ConfChange(ConfChangeType.REMOVE_NODE, site.ids["a"], b"", 4),
        ConfChange(ConfChangeType.REMOVE_NODE, 77, b"", 6),
    )
    first, second, third = ((EntryType.CONF_CHANGE, encode_conf_change(c)) for c in changes)
    site.append("a", put(b"x"), first, put(b"y"), second, third, put(b"z"))
    code, output = site.recover("a")
    assert code == 0 and re.search(r"committed: [67]\)", output), output
    site.check_recovered(more_revisions=3)


def test_the_last_term_decides_before_the_index(make):
    site = make("abcde")
    site.append("a", put(b"1"), put(b"2"), put(b"3"))
    site.append("b", put(b"4"), later_terms=50)
    of_a, of_b = (
        re.search(r"--survivor (\S+) there", site.recover(name, "--dry-run")[1])[1] for name in "ab"
    )
    code, output = site.recover("a", "--survivor", of_b)
    assert code == 1 and "b has a more recent log" in output
    code, output = site.recover("b", "--survivor", of_a, "--survivor", "c=1/1")
    assert code == 1 and "3 of its 5 voting members survived (a, b, c)" in output
    assert site.recover("b", "--survivor", of_a)[0] == 0
    site.check_recovered("b", 1)


def test_only_the_alarms_of_the_lost_members_are_cleared(make):
    site = make()
    kinds = {"a": maintenance.AlarmType.NOSPACE, "b": maintenance.AlarmType.CORRUPT}
    for name, kind in kinds.items():
        request = maintenance.AlarmRequest(action=1, memberID=site.ids[name], alarm=kind)
        site.append("a", (EntryType.NORMAL, internal_request(8, ALARM, request.encode())))
    assert site.recover("a")[0] == 0
    site.start("a")
    alarms = site.cluster.engine("a").member.alarms
    assert alarms.nospace and not alarms.corrupt


def test_a_second_recovery_of_the_old_cluster_is_rejected(make):
    site = make()
    assert site.recover("a")[0] == 0
    site.start("a")
    assert "stop this member first" in site.recover("a")[1]
    code, output = site.recover("b")
    assert code == 1 and "may be an earlier recovery" in output and "--lost a" in output
    assert site.recover("b", "--lost", "a", "--dry-run")[0] == 0


def test_a_member_that_has_bootstrapped_again_without_its_data_is_no_obstacle(make):
    site = make("abc")
    shutil.rmtree(site.directory / "b")
    waiting = site.cluster.run(started_in_background(site.cluster.make("b")))
    wait_until(lambda: "b  running without data" in site.recover("a", "--dry-run")[1])
    code, output = site.recover("a")
    site.cluster.run(cancelled(waiting))
    assert code == 0 and "b bootstrapped again on an empty disk" in output, output


def test_a_member_that_cannot_be_compared_is_not_assumed_lost(make):
    site = make("abcde")
    members = ",".join(
        MemberInfo(site.ids[name], (url,), name).to_json().decode()
        for name, url in site.cluster.peer_urls.items()
    )

    class OlderMember(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = f"[{members}]".encode()
            self.send_response(200 if self.path == "/members" else 404)
            self.send_header("X-Etcd-Cluster-ID", site.before["cluster"])
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    port = int(site.cluster.peer_urls["b"].rpartition(":")[2])
    with http.server.ThreadingHTTPServer(("127.0.0.1", port), OlderMember) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            code, output = site.recover("a", "--lost", "b")
        finally:
            server.shutdown()
    assert code == 1 and "b is running, but its version cannot report" in output


class Killed(BaseException):
    """Ends the command. All later file operations fail too, so that it cannot clean up."""


@pytest.mark.parametrize(
    ("is_wal_separate", "is_killed"), [(False, True), (True, True), (True, False)]
)
def test_a_failure_at_any_file_operation_loses_nothing(
    make, monkeypatch, is_wal_separate, is_killed
):
    site = make("ab", is_wal_separate=is_wal_separate)
    data, wal, saved = (site.directory / name for name in ("a", "wal", "saved"))
    places = [data, wal] if is_wal_separate else [data]
    for place in places:
        for spare in place.rglob("*.tmp"):
            spare.unlink()
        shutil.copytree(place, saved / place.name)
    original = sorted(file for place in places for file in site.files(place))
    resumed = 0
    for failing in itertools.count():
        with monkeypatch.context() as patches:
            calls = fail_file_operations(patches, data, failing, is_killed)
            try:
                code, output = site.recover("a")
            except Killed:
                code, output = 1, "No space left"
        if next(calls) <= failing:
            break
        assert code == 0 or "No space left" in output, output
        if not (data / "member").exists():
            resumed += 1
            with pytest.raises(DataDirUnusable, match="`petcd recover` was interrupted"):
                DataDir(path=str(data))
        code, output = site.recover("a")
        assert code == 0 or "1 of its 1 voting" in output, (failing, output)
        [copy] = (p for p in data.glob("member.before-recover-*") if p.suffix != ".wal")
        assert sorted(site.files(copy) + site.files(Path(f"{copy}.wal"))) == original, failing
        site.check_recovered()
        site.cluster.stop("a")
        for place in places:
            shutil.rmtree(place)
            shutil.copytree(saved / place.name, place)
    assert resumed >= 2 and failing > 10


def fail_file_operations(patches, data, failing, is_killed):
    """Fails the file operation with the number `failing`, and returns the counter of operations.

    Counting starts when the command has created its working directory in `data`.
    """
    calls = itertools.count()

    def wrap(real):
        def operation(*args, **options):
            number = next(calls) if (data / RECOVERING).exists() else -1
            if is_killed and number >= failing:
                raise Killed
            if number == failing:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return real(*args, **options)

        return operation

    for name in ("rename", "replace", "unlink", "rmdir", "symlink", "fsync"):
        patches.setattr(os, name, wrap(getattr(os, name)))
    return calls


def test_too_little_disk_space_is_reported_before_anything_is_written(make, monkeypatch):
    site = make("ab")
    usage = shutil.disk_usage(site.directory)._replace(free=1 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    code, output = site.recover("a")
    assert code == 1 and "copy the data directory to a larger disk" in output
    assert os.listdir(site.directory / "a") == ["member"]


def test_a_wal_behind_a_symbolic_link_stays_on_its_disk(make):
    site = make("ab")
    link, wal = site.directory / "a/member/wal", site.directory / "other-disk"
    link.rename(wal)
    link.symlink_to(wal)
    assert site.recover("a")[0] == 0
    assert link.resolve() == wal
    site.check_recovered()


def test_wrong_input_is_named_and_changes_nothing(make):
    site = make("ab", is_wal_separate=True)
    data = site.directory / "a"
    original = site.files(site.directory)
    assert site.recover("a", "--survivor", "b=12")[1].count("expected NAME=TERM/INDEX") == 1
    assert "the other members are: b" in site.recover("a", "--survivor", "z=1/2")[1]
    assert "conflicts with the configuration file" in site.recover("a", "--config-file", "f")[1]
    assert "no member data in" in site.recover("missing")[1]
    assert not (site.directory / "missing").exists()
    wal_flags, site.wal_flags = site.wal_flags, ()
    assert "pass the member's --wal-dir" in site.recover("a")[1]
    assert site.files(site.directory) == original
    site.wal_flags = wal_flags
    assert os.listdir(data) == ["member"]


@pytest.mark.parametrize("names", ["a", "ab"])
def test_a_corrupt_database_is_rebuilt_only_from_a_wal_that_has_the_whole_log(make, names):
    site = make(names)
    database = site.directory / "a/member/snap/db"
    database.write_bytes(database.read_bytes().replace(b"key/01", b"key/0!"))
    code, output = site.recover("a")
    assert code == 0 and "rebuilt from the WAL" in output
    site.check_recovered()
    site.cluster.stop("a")
    os.truncate(database, 5000)  # The new WAL starts after the recovered data.
    original = site.files(site.directory)
    code, output = site.recover("a")
    assert code == 1 and "cannot read the database" in output
    assert site.files(site.directory) == original


def flip_in_wal(site, name, text):
    (segment,) = (site.directory / name / "member/wal").glob("*.wal")
    with segment.open("r+b") as file:
        file.seek(file.read(1 << 20).index(text))
        file.write(b"!")


@pytest.mark.parametrize("names", ["a", "ab"])
def test_a_corrupt_wal_record_is_not_needed_if_the_database_has_applied_it(make, names):
    site = make(names)
    site.append("a", put(b"unapplied"))
    flip_in_wal(site, "a", b"key/01")
    code, output = site.recover("a")
    assert code == 0 and "the WAL is corrupt" in output, output
    site.check_recovered(more_revisions=1)


def test_a_corrupt_wal_record_that_the_database_lacks_stops_the_recovery(make):
    site = make("a")
    site.append("a", put(b"unapplied"), put(b"x"), put(b"y"))
    flip_in_wal(site, "a", b"unapplied")
    code, output = site.recover("a")
    assert code == 1 and "WAL is corrupt" in output


def test_a_member_with_a_corrupt_wal_is_not_recovered_next_to_a_quorum(make):
    site = make()
    flip_in_wal(site, "a", b"key/01")
    assert site.recover("a", "--dry-run", "--survivor", "b=1/1")[0] == 0
    code, output = site.recover("a", "--survivor", "b=1/1", "--survivor", "c=1/1")
    assert code == 1 and "2 of its 3 voting members survived (b, c)" in output


@pytest.mark.parametrize("is_database_corrupt", [False, True])
def test_a_wal_that_the_scrub_has_rewritten_is_recovered(make, is_database_corrupt):
    site = make("ab")
    truncation = {} if is_database_corrupt else {"snapshot_count": 2}
    site.cluster.start("a", "b", scrub_interval_s=0.1, **truncation)
    flip_in_wal(site, "a", b"key/01")
    wait_until(lambda: "rewrote the corrupt WAL" in site.cluster.log_of("a"), timeout_s=60)
    request = kv.PutRequest(key=b"after", value=b"v")
    site.ask("a", lambda call: call(methods.PUT, request, kv.PutResponse))
    for name in "ab":
        site.cluster.stop(name)
    if is_database_corrupt:
        (site.directory / "a/member/snap/db").write_bytes(b"corrupt" * 10_000)
    code, output = site.recover("a")
    assert code == 0 and "the WAL is corrupt" not in output, output
    site.check_recovered(more_revisions=1)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_frozen_member_is_not_assumed_lost(scheme, monkeypatch):
    monkeypatch.setattr(peers, "TIMEOUT_S", 1.0)
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        member = MemberInfo(2, (f"{scheme}://127.0.0.1:{frozen.getsockname()[1]}",))
        tls = ClientTls(TlsSettings(), print, verify=False)
        timeline = timeline_in(MemoryBackend(), cluster_id=3, member_id=1)
        query = peers.query_peers([member], local_id=1, cluster_id=3, timeline=timeline, tls=tls)
        [peer] = asyncio.run(query)
    assert peer.state is peers.State.UNKNOWN and "accepts connections" in peer.problem


@pytest.mark.parametrize(
    ("cluster_id", "member_id", "index", "expected"),
    [
        ("7", "2", 0, "RUNNING"),
        ("7", "2", 50, "RUNNING"),
        ("7", "9", 0, "JOINING"),  # The survivor lists the ID that the member had before.
        ("7", "9", 50, "UNKNOWN"),
        ("8", "2", 0, "UNKNOWN"),
        ("7", "0", 0, "UNKNOWN"),
        ("7", "2", None, "UNKNOWN"),
    ],
)
def test_a_member_without_a_member_list_must_report_its_log(
    cluster_id, member_id, index, expected, monkeypatch
):
    client = Peers(monkeypatch)
    monkeypatch.setattr(peers, "_accepts", AsyncMock(return_value=True))
    client.serve_members(2, [])
    state = {"state": "waiting", "empty": False, "raft_running": member_id != "0"}
    state |= {"cluster_id": cluster_id, "member_id": member_id}
    client.serve(f"{url(2)}/petcd/state", json.dumps(state).encode())
    position = None if index is None else PositionReport(term=index and 2, index=index)
    client.serve(url(2) + REPORT_PATH, MemberReport(position=position).encode())
    timeline = timeline_in(MemoryBackend(), cluster_id=7, member_id=1)
    assert asyncio.run(peers._query(client, *infos(2), 7, timeline)).state.name == expected


@pytest.mark.parametrize(("reports", "expected"), [(True, "REPAIRING"), (False, "UNKNOWN")])
def test_a_repairing_member_must_report_its_log(reports, expected, monkeypatch):
    client = Peers(monkeypatch)
    monkeypatch.setattr(peers, "_accepts", AsyncMock(return_value=True))
    client.serve(f"{url(2)}/members", b"this member is repairing its corrupt database\n", 503)
    report = MemberReport(position=PositionReport(term=2, index=50, is_repairing=True))
    client.serve(url(2) + REPORT_PATH, report.encode(), 200 if reports else 503)
    timeline = timeline_in(MemoryBackend(), cluster_id=7, member_id=1)
    peer = asyncio.run(peers._query(client, *infos(2), 7, timeline))
    assert (peer.state.name, peer.position) == (expected, (2, 50) if reports else None)


@needs_root
def test_a_user_with_only_group_access_can_recover(make):
    site = make()
    with shared_copy(site.directory / "a") as directory:
        assert site.recover("a")[0] == 0  # imports what the user may be unable to read
        with as_user(USER):
            code, output = site.recover(directory)
        assert code == 0, output
        assert_both_can_write(directory / "member")
