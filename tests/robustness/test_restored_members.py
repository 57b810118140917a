"""Members that `etcdutl snapshot restore` gave different data do not form one cluster."""

import asyncio
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from petcd.wire.kv import PutRequest
from testkit.clusters import Cluster, call, fresh_members, serves
from testkit.polling import async_wait_until
from testkit.requests import PUT
from testkit.servers import running


def run(tool: str, *arguments: object) -> None:
    command = [sys.executable, "-m", f"petcd.cli.{tool}", *map(str, arguments)]
    subprocess.run(command, check=True, timeout=60)


def test_a_member_that_was_restored_from_another_snapshot_is_rejected(tmp_path: Path) -> None:
    older, newer = tmp_path / "older.db", tmp_path / "newer.db"

    async def scenario(cluster: Cluster) -> None:
        async with running("petcd") as source:
            for file in (older, newer):
                await call(source, PUT, PutRequest(key=file.name.encode()).encode(), 60)
                run("etcdctl", f"--endpoints=127.0.0.1:{source.port}", "snapshot", "save", file)
        for member, file in zip(cluster.members, (older, newer, newer), strict=True):
            run(
                *("etcdutl", "snapshot", "restore", file, "--data-dir", member.folder / "data"),
                *("--name", member.name, "--initial-cluster", member.initial_cluster),
                *("--initial-advertise-peer-urls", member.peer_url),
            )
        outdated, *others = cluster.members
        outdated.spawn()
        await asyncio.gather(*(member.start() for member in others))
        log = outdated.folder / "log"
        await async_wait_until(lambda: "from different data" in log.read_text(), outdated.log)
        assert not await serves(outdated)

    with closing(Cluster(fresh_members(["petcd"] * 3, "--log-level=warn"))) as cluster:
        asyncio.run(scenario(cluster))
