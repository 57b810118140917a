"""`petcd backup run` against petcd and etcd: what it stores restores to the cluster's history."""

import asyncio
import contextlib
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from petcd.cli import petcd_runner as program
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.errors import Ambiguous
from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.names import WATCH_WRITER
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.writing import TimelineWriter
from petcd.tools.backup_agent import loop
from petcd.wire.fast.hot import decode_kv
from petcd.wire.internal import StoredLease
from testkit.servers import Server, binaries_of
from tests.support.tls.secure_servers import SecureServer
from tests.support.tools.backup_runs import TIMEOUT_S, backing_up
from tests.support.tools.commands import Ran, run

KINDS = ["petcd", pytest.param("etcd", marks=pytest.mark.real_etcd)]
Content = list[tuple[bytes, int, int, int, bytes, int]]


@contextlib.contextmanager
def serving(server: Server) -> Iterator[petcd.Client]:
    try:
        asyncio.run(server.start())
        with petcd.Client(endpoint_of(server), timeout=TIMEOUT_S) as client:
            yield client
    finally:
        server.close()


def endpoint_of(server: Server) -> str:
    return f"127.0.0.1:{server.port}"


def petcd_command(*words: object) -> Ran:
    return run(program, *words)


def content(client: petcd.Client, revision: int = 0) -> Content:
    return [
        (kv.raw_key, kv.create_revision, kv.revision, kv.version, kv.raw_value, kv.lease)
        for kv in client.range(prefix="", revision=revision)
    ]


def stored(directory: Path, revision: int) -> Content:
    with open_state(str(directory), Target(revision=revision), None) as state:
        assert state.revision == revision
        return sorted(map(decode_kv, state.keys(b"", b"")))


def write_randomly(client: petcd.Client, chance: random.Random, seen: dict[int, Content]) -> int:
    """Make 25 changes, record the keys after each in `seen`, and return the last revision."""
    for _ in range(25):
        one, other = (f"k/{number}" for number in chance.sample(range(30), 2))
        match chance.randrange(5):
            case 0:
                client.delete(prefix=one[:3])
            case 1:
                client.transaction(then=[petcd.Put(other, ""), petcd.Delete(one)])
            case 2:
                lease = client.lease(900, renew=False)
                client.transaction(then=[petcd.Put(key, "", lease=lease) for key in (one, other)])
                if chance.random() < 0.5:
                    lease.revoke()
            case _:
                client.put(one, str(chance.random()))
        revision = client.range(prefix="", limit=1).revision
        seen[revision] = content(client, revision)
    return max(seen)


@pytest.mark.parametrize("kind", KINDS)
def test_every_revision_is_restored_across_kills_and_compactions(kind: str, tmp_path: Path) -> None:
    print("seed", seed := int(os.environ.get("PETCD_SEED", "1")))
    chance, directory, seen = random.Random(seed), tmp_path / "backup", {}
    server = Server(kind, "--max-request-bytes=100000")
    flags = ("--endpoints", endpoint_of(server), "--snapshot-interval=2s", "--hash-interval=0.2s")
    with serving(server) as client, backing_up(directory, *flags) as backup:
        backup.wait_for_revision(write_randomly(client, chance, seen))
        client.compact(chance.choice(list(seen)))
        write_randomly(client, chance, seen)
        backup.kill()
        write_randomly(client, chance, seen)
        # The watch catches up with these revisions in a response above the request limit.
        for number in range(12):
            client.transaction(then=[petcd.Put(f"big/{n}", str(number) * 9000) for n in range(5)])
        client.delete(prefix="big/")
        backup.start()
        server.kill()
        asyncio.run(server.start())
        client.get("any")  # A read is retried if it finds the old connection broken.
        backup.wait_for_revision(write_randomly(client, chance, seen))
        backup.wait_until(lambda: len(backup.logged("saved a snapshot")) > 1)
        client.put("leased", "", lease=(lease := client.lease(777, renew=False)))
        backup.wait_for_revision(last := write_randomly(client, chance, seen))
        backup.stop()
        assert backup.ranges() == [[(1, last)]], backup.log()
        for revision in chance.sample(list(seen), 30):
            assert stored(directory, revision) == seen[revision], revision
        wanted = client.maintenance.hash(revision=last)
        ran = petcd_command("backup", "verify", directory)
        assert ran.code == 0 and f"HashKV {wanted.hash} matches" in ran.out, ran
    restored = Server(kind, folder=tmp_path)
    restore(directory, restored, "--bump-revision=0")
    with serving(restored) as client:
        assert content(client) == seen[last] and client.leases.status(lease.id).ttl == 777
        with contextlib.suppress(petcd.errors.Compacted):
            client.compact(wanted.compact_revision, physical=True)
        assert client.maintenance.hash(revision=last).hash == wanted.hash


def restore(directory: Path, server: Server, *flags: str) -> None:
    """Create the data directory of `server` from a backup, with the server's own etcdutl."""
    snapshot = directory.with_suffix(".db")
    ran = petcd_command("backup", "restore", directory, "--snapshot", snapshot, *flags)
    assert ran.code == 0, ran
    command = [*program_of(server.kind), "snapshot", "restore", str(snapshot)]
    command += ["--data-dir", str(server.folder / "data"), "--name", server.name]
    command += ["--initial-cluster", server.initial_cluster]
    command += ["--initial-advertise-peer-urls", server.peer_url]
    subprocess.run(command, check=True, capture_output=True)


def program_of(kind: str) -> list[str]:
    if kind == "petcd":
        return [sys.executable, "-m", "petcd.cli.etcdutl"]
    return [str(binaries_of(kind) / "etcdutl")]


@pytest.mark.parametrize("kind", KINDS)
def test_gaps_are_reported_and_histories_do_not_mix(kind: str, tmp_path: Path) -> None:
    directory, server = tmp_path / "backup", Server(kind)
    endpoints = ("--endpoints", endpoint_of(server))
    with serving(server) as client, backing_up(directory, *endpoints) as backup:
        backup.wait_for_revision(client.put("a", "1").revision)
        backup.stop()
        client.put("a", "2")
        client.compact(client.delete("a").revision, physical=True)
        backup.start()
        backup.wait_for_revision(client.put("b", "old").revision)
        assert backup.ranges() == [[(1, 2), (4, 5)]]
        assert [(gap["after"], gap["before"]) for gap in backup.logged("gap")] == [(2, 4)]
        # The re-created cluster has the old ID, and has passed the old revision and Raft index
        # by the time that the command sees it.
        backup.process.send_signal(signal.SIGSTOP)
        server.kill()
        shutil.rmtree(server.folder / "data")
        asyncio.run(server.start())
        client.get("b")
        revision = max(client.put("b", "new").revision for _ in range(20))
        backup.process.send_signal(signal.SIGCONT)
        backup.wait_for_revision(revision, timelines=2)
        assert backup.ranges() == [[(1, 2), (4, 5)], [(revision, revision)]]
        assert backup.logged("new timeline")[0]["reason"] == "revision 5 differs from the backup"
        # A restored cluster has all stored changes, and differs only in its revision and index.
        server.kill()
        shutil.rmtree(server.folder / "data")
        first, second = (timeline.name for timeline in read_catalog(str(directory)))
        restore(directory, server, f"--timeline={second}")
        asyncio.run(server.start())
        backup.wait_for_revision(2_000_000_000, timelines=3)
        client.get("b")
        backup.wait_for_revision(client.put("b", "restored").revision, timelines=3)
        assert backup.ranges()[1:] == [[(revision, revision)], [(2_000_000_000, 2_000_000_001)]]
        backup.stop()
        # The third timeline descends from the second, but the first is unrelated to both.
        ran = petcd_command("backup", "verify", directory)
        assert ran.code == 1 and f"--timeline {first}  (1 keys at revision 5" in ran.err, ran
        shutil.rmtree(directory / first)
        assert petcd_command("backup", "verify", directory).code == 0


@pytest.mark.parametrize("kind", KINDS)
def test_a_wrong_delete_is_undone_with_tls_authentication_and_encryption(
    kind: str, tmp_path: Path
) -> None:
    secure, directory, key = SecureServer(kind, tmp_path), tmp_path / "backup", tmp_path / "key"
    assert petcd_command("backup", "keygen", key).code == 0
    flags = ["--endpoints", f"https://{secure.secure}", "--cacert", secure.authority.ca]
    flags += ["--cert", secure.client.cert, "--key", secure.client.key, "--key-file", str(key)]
    flags += ["--command-timeout=60s", "--dial-timeout=60s"]
    (shipped := tmp_path / "shipped").mkdir()
    hook = f"--hook=cp -t {shipped}"
    with serving(secure.server) as plain:
        for user in ("root", "app"):
            plain.users.add(user, "secret")
        plain.roles.add("root")
        plain.users.grant("root", "root")
        plain.users.enable()
        ran = petcd_command("backup", "run", *flags, "--user=app:secret", directory)
        assert ran.code == 1 and "use a user with the root role" in ran.err
        flags.append("--user=root:secret")
        root = petcd.Client(plain.endpoints, user="root", password="secret", timeout=TIMEOUT_S)
        with root, backing_up(directory, *flags, hook) as backup:
            root.transaction(then=[petcd.Put(f"/app/{n}", "classified") for n in range(100)])
            revision = root.put("/app/leased", "", lease=root.lease(900, renew=False)).revision
            before = [(kv[0], kv[4:]) for kv in content(root)]
            root.delete(prefix="/app/")
            assert petcd_command("backup", "snapshot", directory, "--key-file", key).code == 0
            backup.stop()
            undo = ("--to-revision", revision, "--prefix=/app/", "--yes")
            ran = petcd_command("backup", "restore", directory, *flags, *undo)
            assert ran.out.endswith("101 recreated, 0 reverted, 0 deleted, 0 skipped\n"), ran
            assert [(kv[0], kv[4:]) for kv in content(root)] == before
    files = list(directory.glob("*/*.backup"))
    assert {file.name for file in files} == {file.name for file in shipped.iterdir()}
    assert not any(b"classified" in file.read_bytes() for file in files)


def users_in(directory: Path, target: Target) -> tuple[bool, list[bytes]] | None:
    """Return whether a restore has authentication, and its users, unless those are unknown."""
    with open_state(str(directory), target, None) as state:
        is_enabled = dict(state.rows(b"auth")).get(b"authEnabled") == b"\1"
        names = [name for name, _ in state.rows(b"authUsers")]
        return None if state.nearest_exact else (is_enabled, names)


@pytest.mark.parametrize("kind", KINDS)
def test_users_and_keys_are_restored_from_one_moment(kind: str, tmp_path: Path) -> None:
    directory, server = tmp_path / "backup", Server(kind, "--bcrypt-cost=4")
    flags = ("--endpoints", endpoint_of(server), "--user=root:secret")
    with serving(server) as plain:
        plain.users.add("root", "secret")
        plain.roles.add("root")
        plain.users.grant("root", "root")
        root = petcd.Client(plain.endpoints, user="root", password="secret", timeout=TIMEOUT_S)
        with root, backing_up(directory, *flags) as backup:
            backup.wait_for_revision(before := plain.put("public", "").revision)
            plain.users.enable()
            backup.wait_for_revision(root.put("secret", "1").revision)
            backup.wait_until(lambda: users_in(directory, Target()) == (True, [b"root"]))
            root.users.add("ann", "secret")  # No revision follows this change.
            backup.wait_until(lambda: users_in(directory, Target()) == (True, [b"ann", b"root"]))
            backup.kill()
            root.users.delete("ann")
            unknown, last = (root.put("secret", value).revision for value in "23")
            backup.start()
            backup.wait_for_revision(last)
            root.users.set_password("root", "secret")
            root.users.add("bob", "secret")
            root.put("secret", "4")
            backup.stop()
            assert len(backup.logged("saved a snapshot")) == 1
    assert users_in(directory, Target(revision=before - 1)) == (False, [b"root"])
    assert users_in(directory, Target(revision=unknown)) is None
    assert petcd_command("backup", "verify", directory).code == 0
    assert users_in(directory, Target()) == (True, [b"bob", b"root"])
    assert stored(directory, last + 1)[1][4] == b"4"


def test_changes_that_are_read_late_are_not_dated_earlier_or_exactly(tmp_path: Path) -> None:
    server = Server("petcd")
    endpoints = ("--endpoints", endpoint_of(server))
    with serving(server) as client, backing_up(tmp_path / "backup", *endpoints) as backup:
        backup.wait_for_revision(client.put("a", "1").revision)
        backup.stop()
        client.put("a", "2", lease=(lease := client.lease(900, renew=False)))
        lease.revoke()
        time.sleep(1.1)
        during_outage_ms = time.time_ns() // 1_000_000
        backup.start()
        backup.wait_for_revision(4)
        backup.stop()
    during = open_state(str(backup.directory), Target(time_ms=during_outage_ms), None)
    with pytest.raises(Ambiguous, match="at unknown times") as raised, during:
        pass
    assert raised.value.candidates[0].at_index == 2
    with open_state(str(backup.directory), Target(revision=3), None) as state:
        assert [StoredLease.decode(row).ID for _, row in state.rows(b"lease")] == [lease.id]


def test_the_backup_follows_leader_changes_and_v2_writes(tmp_path: Path) -> None:
    directory = tmp_path / "backup"
    with (
        petcd.Server(members=3) as cluster,
        petcd.Client(cluster.endpoints, timeout=TIMEOUT_S) as client,
    ):
        endpoints = ("--endpoints", ",".join(cluster.endpoints))
        with backing_up(directory, *endpoints, "--hash-interval=0.1s") as backup:
            dump = b'{"dump":1,"api":2,"revision":1,"time":""}\n{"key":"/dir","dir":true}\n'
            dump += b'{"key":"/dir/sub/file","value":"1","ttl":900}\n{"end":true}\n'
            assert run(program, "load", *endpoints, "-", stdin=dump).code == 0
            for member in cluster.members:
                cluster.kill(member)
                revision = put_through_failover(client, member)
                backup.wait_for_revision(revision)
                cluster.restart(member)
            backup.stop()
        assert backup.ranges() == [[(1, revision)]]
        assert stored(directory, revision) == content(client)
    assert stored(directory, 2) == [] and petcd_command("backup", "verify", directory).code == 0


def test_verify_accepts_a_backup_that_lacks_hidden_v2_directories(tmp_path: Path) -> None:
    dump = b'{"dump":1,"api":2,"revision":1,"time":""}\n{"key":"/a/b","value":"1"}\n{"end":true}\n'
    directory = tmp_path / "backup"
    with petcd.Server() as server, backing_up(directory, "--endpoints", server.endpoint) as backup:
        assert run(program, "load", "--endpoints", server.endpoint, "-", stdin=dump).code == 0
        backup.wait_for_revision(2)
        backup.stop()
        assert petcd_command("backup", "verify", directory).code == 0
        with backing_up(
            directory, "--endpoints", server.endpoint, "--snapshot-interval=1s"
        ) as again:
            again.wait_until(lambda: len(again.logged("saved a snapshot")) > 1)
            again.stop()
    ran = petcd_command("backup", "verify", directory)
    assert ran.code == 0 and "restored revision 2" in ran.out, ran


def put_through_failover(client: petcd.Client, key: str) -> int:
    while True:
        with contextlib.suppress(petcd.errors.OutcomeUnknown):
            return client.put(key, "").revision


def test_failures_end_the_command_with_an_error(tmp_path: Path) -> None:
    directory, server = tmp_path / "backup", Server("petcd")
    endpoints = ("--endpoints", endpoint_of(server))
    ran = petcd_command("backup", "run", *endpoints, "--command-timeout=0.2s", directory)
    assert ran.code == 1 and f"cannot back up {endpoints[1]}: timed out" in ran.err
    with serving(server) as client, backing_up(directory, *endpoints) as backup:
        ran = petcd_command("backup", "run", *endpoints, directory)
        assert ran.code == 1 and "another `petcd backup run` is writing" in ran.err
        directory.rename(tmp_path / "unmounted")
        client.put("a", "1")
        assert backup.process.wait(TIMEOUT_S) == 1
        assert f"Error: {directory}" in backup.log() and "Traceback" not in backup.log()


def test_a_raised_cluster_version_causes_a_snapshot(tmp_path: Path) -> None:
    directory, server = tmp_path / "backup", Server("petcd")
    with serving(server), backing_up(directory, "--endpoints", endpoint_of(server)) as backup:
        server.kill()
        server.flags = ("--etcd-version=3.7",)
        asyncio.run(server.start())

        def version() -> bytes | None:
            with open_state(str(directory), Target(), None) as state:
                return dict(state.rows(b"cluster")).get(b"clusterVersion")

        backup.wait_until(lambda: version() == b"3.7.0")


def test_a_merge_while_the_backup_resumes_does_not_end_the_command(tmp_path, monkeypatch) -> None:
    directory, read_history, merged = tmp_path / "backup", loop.read_history, []
    stop = threading.Event()

    def merge_and_read(branch, keys):
        writer = TimelineWriter(str(directory), timeline=branch.name, writer=WATCH_WRITER)
        merge_segments(writer, 2**60, merged.append)
        points = read_history(branch, keys)
        stop.set()
        return points

    with serving(server := Server("petcd")) as client:
        with backing_up(directory, flag := f"--endpoints={endpoint_of(server)}") as backup:
            for value in "abc":
                backup.wait_for_revision(revision := client.put("k", value).revision)
        monkeypatch.setattr(loop, "read_history", merge_and_read)
        monkeypatch.setattr(
            "petcd.cli.backup.run._stop_on_signal", lambda: contextlib.nullcontext(stop)
        )
        ended = petcd_command(
            "backup", "run", flag, "--dial-timeout=30s", "--command-timeout=30s", directory
        )
        assert merged and not ended.code, ended
        assert stored(directory, revision) == content(client)
