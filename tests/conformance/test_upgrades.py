"""Upgrades from the stored data of earlier releases, and meetings with a member that is too old.

`tests/robustness/test_migration.py` has the rolling upgrade from the last release.
"""

import asyncio
import json
import sys
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from petcd.cli import etcdctl, petcd_runner
from petcd.version import PETCD_VERSION
from testkit.clusters import Cluster, fresh_members, serves
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.members.member_content import ask, describe
from tests.support.members.stored_data import lasting, stored_names, unpack
from tests.support.tools.commands import run

pytestmark = pytest.mark.timeout(300)

ALICE = "User: alice\n\nRole reader\nKV Read:\n\t[key/, key0) (prefix key/)\nKV Write:\n"


def ctl(member: Server, *words: str) -> str:
    ran = run(etcdctl, f"--endpoints=127.0.0.1:{member.port}", "--command-timeout=60s", *words)
    assert ran.code == 0, ran
    return ran.out


def http(member: Server, path: str, method: str = "GET") -> Any:
    request = urllib.request.Request(f"http://127.0.0.1:{member.port}{path}", method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return json.load(response)


def content(member: Server) -> dict[str, Any]:
    assert ctl(member, "user", "get", "alice", "--detail") == ALICE
    v2 = lasting(http(member, "/v2/keys/?recursive=true&sorted=true")["node"])
    return ask(member.port, describe) | {"v2": v2}


@pytest.mark.parametrize("name", stored_names("member")[1:])  # 0.1.0 had no backups.
def test_the_backup_of_each_release_restores_all_data(name: str, tmp_path: Path) -> None:
    told = unpack(name, tmp_path / "stored")
    backup = (tmp_path / "stored/backups", "--key-file", tmp_path / "stored/backup.key")
    assert "matches" in run(petcd_runner, "backup", "verify", *backup).out
    with closing(Server("petcd", "--enable-v2")) as member:
        flags = (f"--data-dir={member.folder}/data", f"--name={member.name}", "--bump-revision=0")
        flags += (f"--initial-advertise-peer-urls={member.peer_url}",)
        flags += (f"--initial-cluster={member.initial_cluster}",)
        restored = run(petcd_runner, "backup", "restore", *backup, *flags)
        assert restored.code == 0, restored
        asyncio.run(member.start())
        found = content(member)
    for part in ("revision", "hashes", "keys", "leases", "v2"):
        assert found[part] == told[part], part


def test_a_cluster_of_0_6_0_loses_no_write_in_an_upgrade_with_a_full_stop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """m3 was killed first, and lacks the last 20 writes."""
    told = unpack("cluster-0.6.0", tmp_path / "stored")
    monkeypatch.chdir(tmp_path / "stored")  # The stored peer URLs are relative Unix sockets.
    members = fresh_members(["petcd"] * 3, "--enable-v2")
    for each in members:
        each.peer_url = f"unix://{each.name}:2380"
        each.flags += (f"--data-dir={each.name}", f"--listen-peer-urls={each.peer_url}")
    with closing(Cluster(members)) as cluster:
        asyncio.run(cluster.start())
        for member in members:
            found = content(member)
            assert {part: found[part] for part in told} == told, member.name
        for number, member in enumerate(members, 1):
            created = http(member, "/v2/keys/v2/queue?value=new", "POST")["node"]
            assert created["createdIndex"] == told["revision"] + number
        hashes = asyncio.run(cluster.hashes(told["revision"] + len(members)))
        assert len({each.hash for each in hashes.values()}) == 1


# This checkout, reporting another release.
AS_0_6_0 = """
import runpy, petcd.version
petcd.version.PETCD_VERSION = "0.6.0"
runpy.run_module("petcd.cli.etcd", run_name="__main__")
"""
ADVICE = f"petcd {PETCD_VERSION} works only with petcd 0.7.0 or later; stop all members"


def log_of(member: Server) -> str:
    return (member.folder / "log").read_text()


def test_a_member_says_that_its_peers_are_too_old_and_runs_after_their_upgrade() -> None:
    old, *upgraded = members = fresh_members(["petcd"] * 3)
    with closing(Cluster(members)) as cluster:
        asyncio.run(cluster.start())
        old.stop()
        old.program = [sys.executable, "-c", AS_0_6_0]
        old.spawn()
        # A minority is left out, and the others serve.
        wait_until(lambda: all("runs petcd 0.6.0" in log_of(m) for m in upgraded))
        wait_until(lambda: asyncio.run(serves(upgraded[0])))
        ctl(upgraded[0], "put", "key", "value")
        endpoint = f"--endpoints=127.0.0.1:{upgraded[0].port}"
        wait_until(lambda: "peer_too_old" in run(petcd_runner, "doctor", endpoint, "-wjson").out)
        assert not asyncio.run(serves(old))

        old.stop()
        old.program = []
        asyncio.run(old.start())
        assert ctl(old, "get", "key") == "key\nvalue\n"


def test_a_member_exits_if_its_quorum_is_too_old_and_does_not_join_such_a_cluster() -> None:
    old, new = members = fresh_members(["petcd"] * 2)
    old.program = [sys.executable, "-c", AS_0_6_0]
    with ExitStack() as stack:
        stack.enter_context(closing(Cluster(members)))
        old.spawn()
        assert new.spawn().wait(60) == 1
        assert f"runs petcd 0.6.0; {ADVICE}" in log_of(new)

        alone = stack.enter_context(closing(Server("petcd", name="alone")))
        alone.program = old.program
        asyncio.run(alone.start())
        joiner = stack.enter_context(
            closing(Server("petcd", f"--join=http://127.0.0.1:{alone.port}"))
        )
        assert joiner.spawn().wait(60) == 1
        assert f"cannot join a cluster that runs petcd 0.6.0; {ADVICE}" in log_of(joiner)
        assert len(ctl(alone, "member", "list").splitlines()) == 1
