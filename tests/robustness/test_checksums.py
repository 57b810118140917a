"""Checksums in real processes: the bit rot campaigns, salvage and promotion."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import petcd
from petcd.storage.lmdb import pages
from petcd.storage.lmdb.backend import LmdbBackend
from testkit.polling import wait_until
from testkit.servers import ROOT, Server

pytestmark = pytest.mark.timeout(600)
WAIT_S = 120.0


def run(module: str, *words: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", module, *map(str, words)]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def ctl(server: Server, *words: str) -> subprocess.CompletedProcess[str]:
    flags = f"--endpoints=127.0.0.1:{server.port}", "--command-timeout=60s", "--dial-timeout=60s"
    return run("petcd.cli.etcdctl", *flags, *words)


def utl(server: Server, *words: object) -> subprocess.CompletedProcess[str]:
    return run("petcd.cli.etcdutl", *words, "--data-dir", server.folder / "data")


def database(server: Server) -> Path:
    return server.folder / "data/member/snap/db"


def start_and_put(server: Server, *pairs: tuple[str, str]) -> list[str]:
    """Return all keys and values afterwards."""
    asyncio.run(server.start())
    with petcd.Client(f"127.0.0.1:{server.port}", timeout=WAIT_S) as client:
        for key, value in pairs:
            client.put(key, value)
    return ctl(server, "get", "", "--prefix").stdout.split()


def start_learner(leader: Server, learner: Server) -> str:
    """Return the learner's ID once the learner serves `key`."""
    added = ctl(leader, "member", "add", learner.name, "--learner", "--peer-urls", learner.peer_url)
    learner.initial_cluster += "," + leader.initial_cluster
    learner.initial_cluster_state = "existing"
    learner.spawn()
    wait_until(lambda: ctl(learner, "get", "key", "--consistency=s").stdout, timeout_s=WAIT_S)
    return added.stdout.split()[1]


@pytest.fixture
def server() -> Iterator[Server]:
    with closing(Server("petcd")) as server:
        yield server


def test_a_short_bit_rot_campaign_passes() -> None:
    done = run("sim", "bit-rot-cluster", "--seed=9")
    assert done.returncode == 0, done
    assert "running leader: repaired" in done.stdout


def test_a_sole_member_names_a_corrupt_key_and_the_rest_is_salvaged(
    server: Server, tmp_path: Path
) -> None:
    start_and_put(server, ("account", "old"), ("account", "balance=1000"), ("other", "fine"))
    server.stop()
    server.flags = ("--scrub-interval=100ms",)
    asyncio.run(server.start())
    with database(server).open("r+b", buffering=0) as file:
        data, at = file.readall(), 0
        while (at := data.find(b"balance=1", at + 1)) > 0:
            file.seek(at)
            file.write(b"balance=9")
    assert server.process is not None and server.process.wait(WAIT_S) == 1
    loss, log = "lost: key 'account' at revision 3", (server.folder / "log").read_text()
    assert loss in log and "petcd backup restore" in log and "balance" not in log
    assert loss in utl(server, "verify").stderr
    assert "wrong checksum" in utl(server, "defrag").stderr
    salvaged = utl(server, "snapshot", "salvage", tmp_path / "rest.db")
    assert salvaged.returncode == 1 and loss in salvaged.stdout
    assert "already exists" in utl(server, "snapshot", "salvage", tmp_path / "rest.db").stderr
    with closing(Server("petcd")) as restored:
        bump = "--bump-revision=1000", "--mark-compacted"
        assert utl(restored, "snapshot", "restore", tmp_path / "rest.db", *bump).returncode == 0
        assert start_and_put(restored) == ["other", "fine"]


def test_a_running_sole_member_repairs_its_wal_its_format_file_and_its_free_list(
    server: Server,
) -> None:
    def flip(path: Path, offset: int) -> None:
        with path.open("r+b", buffering=0) as file:
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 16]), offset)

    def wait_for(text: str) -> None:
        wait_until(lambda: text in (server.folder / "log").read_text(), timeout_s=WAIT_S)

    server.flags = ("--scrub-interval=100ms", "--log-level=warn")
    start_and_put(server, ("a", "1"))
    member = server.folder / "data/member"
    flip(min(member.glob("wal/*.wal")), 100)
    flip(member / "format", 0)
    wait_for("rewrote the corrupt WAL")
    wait_for("rewrote the corrupt format file")
    data = database(server).read_bytes()
    page_bytes = pages.TREE.unpack_from(data, pages.FREE_PAGES_AT)[0]
    meta = max(0, page_bytes, key=lambda at: pages.transaction_at(data, at))
    root = pages.TREE.unpack_from(data, meta + pages.FREE_PAGES_AT)[-1]
    flip(database(server), root * page_bytes)
    wait_for("rewrote the corrupt database from its verified rows")
    wait_until(lambda: ctl(server, "get", "a").stdout.split() == ["a", "1"], timeout_s=WAIT_S)


def test_a_learner_with_another_hash_is_not_promoted(server: Server) -> None:
    def restart_with(old: bytes, new: bytes) -> None:
        learner.stop()
        with closing(LmdbBackend(str(database(learner)))) as backend:
            for row, kv in backend.scan(b"key", b"", None):
                backend.put(b"key", row, kv.replace(old, new))
            backend.commit()
        learner.spawn()

    def is_rejected_for_its_hash() -> bool:
        assert ctl(server, "member", "promote", member_id).returncode
        return "whose hash differs" in server.log()

    start_and_put(server, ("key", "right"))
    with closing(Server("petcd", name="learner")) as learner:
        member_id = start_learner(server, learner)
        restart_with(b"right", b"wrong")
        wait_until(is_rejected_for_its_hash, timeout_s=WAIT_S, interval_s=1.0)


def test_an_etcd_learner_is_promoted_at_the_compact_revision(server: Server) -> None:
    start_and_put(server, ("key", "1"), ("key", "2"))
    assert ctl(server, "compact", "3").returncode == 0
    with closing(Server("etcd", name="learner")) as learner:
        words = "member", "promote", start_learner(server, learner)
        wait_until(lambda: ctl(server, *words).returncode == 0, timeout_s=WAIT_S, interval_s=1.0)
