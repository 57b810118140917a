"""Restores into real petcd and etcd members, from a stored format 1 backup and from new backups."""

import asyncio
import contextlib
import json
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from petcd.cli import etcdctl, etcdutl, petcd_runner
from petcd.client import methods
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.errors import Ambiguous
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.wire.kv import PutRequest, PutResponse
from testkit.polling import wait_until
from testkit.servers import Server, real_etcd
from tests.support.members.aged_server import start_aged
from tests.support.members.member_content import Call, ask, describe
from tests.support.members.stored_data import unpack
from tests.support.tools.commands import run

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def stored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """Unpack `backups` and `backup.key`, and return what clients saw at some revisions."""
    points: list[dict[str, Any]] = unpack("backup-format-1", tmp_path / "stored")["points"]
    monkeypatch.chdir(tmp_path / "stored")
    return points


def backup(command: str, *flags: object) -> str:
    ran = run(petcd_runner, "backup", command, "backups", "--key-file", "backup.key", *flags)
    assert ran.code == 0, ran
    return ran.out


def cluster_flags(server: Server) -> list[str]:
    return [
        *("--data-dir", str(server.folder / "data"), "--name", server.name),
        *("--initial-cluster", server.initial_cluster),
        *("--initial-advertise-peer-urls", server.peer_url),
    ]


def ctl(server: Server, *words: object) -> tuple[int, str]:
    ran = run(etcdctl, "--endpoints", f"127.0.0.1:{server.port}", "--command-timeout=60s", *words)
    return ran.code, ran.out + ran.err


def content(server: Server) -> dict[str, Any]:
    found = ask(server.port, describe)
    users = ctl(server, "user", "list")[1].split()
    return {
        **{name: found[name] for name in ("revision", "hashes", "keys", "leases")},
        "users": [ctl(server, "user", "get", name, "--detail")[1] for name in users],
    }


def v2_tree(server: Server) -> Any:
    url = f"http://127.0.0.1:{server.port}/v2/keys/v2?recursive=true&sorted=true"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        return json.load(response)


@contextlib.contextmanager
def restored_by_etcd(*flags: object) -> Iterator[Server]:
    with contextlib.closing(Server("etcd")) as server:
        file = server.folder / "restored.db"
        backup("restore", "--snapshot", file, *flags)
        command = [real_etcd() / "etcdutl", "snapshot", "restore", file, *cluster_flags(server)]
        subprocess.run(command, check=True, capture_output=True)
        asyncio.run(server.start())
        yield server


def test_the_stored_backup_verifies_and_restores_as_it_was(stored: list[dict[str, Any]]) -> None:
    assert "matches" in backup("verify")
    for point in stored:
        with contextlib.closing(Server("petcd", "--enable-v2")) as server:
            target = point["target"]
            backup("restore", *target, "--bump-revision", 0, *cluster_flags(server))
            asyncio.run(server.start())
            assert content(server) == point["content"], target
            assert v2_tree(server) == point["v2"], target


@pytest.mark.real_etcd
def test_etcd_restores_a_snapshot_file_to_the_same_hash(stored: list[dict[str, Any]]) -> None:
    with restored_by_etcd("--bump-revision", 0) as server:
        found = content(server)
    for name in ("revision", "hashes", "leases", "users"):  # etcd also lists v2 directory keys.
        assert found[name] == stored[-1]["content"][name]


@pytest.mark.real_etcd
def test_etcd_continues_at_the_bumped_revision(stored: list[dict[str, Any]]) -> None:
    with restored_by_etcd() as server:
        assert ctl(server, "get", "key/29", "--keys-only") == (0, "key/29\n\n")
        assert '"Revision" : 2000000001' in ctl(server, "put", "a", "b", "-w", "fields")[1]
        assert "has been compacted" in ctl(server, "get", "a", "--rev", 1_999_999_999)[1]


def test_the_backup_and_the_snapshot_of_an_aged_store_restore_its_content(tmp_path: Path) -> None:
    directory, file = str(tmp_path / "backups"), tmp_path / "snapshot.db"
    with contextlib.closing(Server("petcd", "--backup-dir", directory)) as server:
        asyncio.run(start_aged(server))
        for number in range(11):  # `content` hashes earlier revisions too.
            assert ctl(server, "put", "aged/hot/1", number)[0] == 0
        assert ctl(server, "snapshot", "save", file)[0] == 0
        expected = content(server)
        wait_until(
            lambda: str(expected["revision"]) in run(petcd_runner, "backup", "list", directory).out
        )
    assert expected["keys"][0] > 100 and expected["leases"]
    assert run(petcd_runner, "backup", "verify", directory).code == 0
    from_backup = (petcd_runner, "backup", "restore", directory, "--bump-revision", 0)
    for command in (from_backup, (etcdutl, "snapshot", "restore", file)):
        with contextlib.closing(Server("petcd")) as server:
            assert run(*command, *cluster_flags(server)).code == 0
            asyncio.run(server.start())
            assert content(server) == expected, command


def test_a_restore_by_time_is_within_a_second_of_the_requested_time(tmp_path: Path) -> None:
    directory = str(tmp_path / "backups")
    puts: list[tuple[int, float, float]] = []  # revision, sent, acknowledged

    def write(call: Call) -> None:
        for pause_s in [0.02] * 100 + [1.5] + [0.02] * 50:
            sent_s = time.time()
            header = call(methods.PUT, PutRequest(key=b"k"), PutResponse).header
            puts.append((header.revision, sent_s, time.time()))
            time.sleep(pause_s)

    with contextlib.closing(Server("petcd", "--backup-dir", directory)) as server:
        asyncio.run(server.start())
        while run(petcd_runner, "backup", "list", directory).code:
            time.sleep(0.1)
        ask(server.port, write)
        end_ms = time.time() * 1000
        wait_until(
            lambda: any(one.end.time_ms > end_ms for one in read_catalog(directory)[0].alive)
        )
    for _, _, acknowledged_s in puts[::10]:
        when_s = acknowledged_s + 0.5
        try:
            with open_state(directory, Target(time_ms=int(when_s * 1000)), None) as state:
                assert all(rev > state.revision for rev, sent, _ in puts if sent > when_s)
                assert all(rev <= state.revision for rev, _, done in puts if done < when_s - 1)
        except Ambiguous as error:
            # A member that was stalled by the machine's load admits that its times are imprecise.
            assert "at unknown times" in str(error)
