"""The workloads, and the clusters that they run against."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

from testkit.clusters import Cluster, enable_tls, fresh_members
from testkit.servers import ServerFailed

SOURCE = Path(__file__).parent / "go_load"


class Load(NamedTuple):
    """A workload of the Go program, and its concurrency."""

    title: str
    workload: str
    connections: int
    callers: int


LOADS = {
    "one-put": Load("One put at a time", "put", 1, 1),
    "puts": Load("Puts, 100 connections", "put", 100, 100),
    "many-puts": Load("Puts, 100 connections with 10 callers each", "put", 100, 1_000),
    "gets": Load("Gets, 100 connections", "get", 100, 100),
    "mixed": Load("80% gets and 20% puts, 100 connections", "mixed", 100, 100),
    "swaps": Load("Get, then compare-and-swap, 90 callers", "swap", 3, 90),
    "leases": Load("Grant, put, renew and revoke, 100 connections", "lease", 100, 100),
    "locks": Load("Lock and unlock, 100 clients on 20 locks", "lock", 100, 100),
    "lists": Load("List 200 keys, 10 connections", "list", 10, 10),
}
SETUPS = {
    "production": "Three members with TLS and authentication",
    "single": "One member without TLS or authentication",
}


class Figures(NamedTuple):
    """The result of one run. `cpu_s` is the CPU time of all members per operation."""

    rate: float
    p99_s: float
    cpu_s: float


class Target:
    """A running cluster, and the Go program that sends it load."""

    def __init__(self, cluster: Cluster, command: list[str]) -> None:
        self._cluster = cluster
        self._command = command

    async def prepare(self) -> None:
        """Write the keys, and create the users. Raises ServerFailed."""
        await self._finish(await self._start("-workload=prepare"))

    async def run(self, load: Load, duration_s: float) -> Figures:
        """Run a load. Raises ServerFailed if any operation fails."""
        process = await self._start(
            f"-workload={load.workload}",
            f"-connections={load.connections}",
            f"-callers={load.callers}",
            f"-duration={duration_s}s",
        )
        assert process.stdout is not None
        await process.stdout.readline()  # all clients have connected
        before_s = self._cpu_s()
        result = json.loads(await self._finish(process))
        if result["failures"]:
            raise ServerFailed(f"{result['failures']} operations failed")
        count = result["operations"]
        return Figures(count / result["seconds"], result["p99"], (self._cpu_s() - before_s) / count)

    def _cpu_s(self) -> float:
        return sum(member.usage().cpu_s for member in self._cluster.members)

    async def _start(self, *flags: str) -> asyncio.subprocess.Process:
        pipe = asyncio.subprocess.PIPE
        return await asyncio.create_subprocess_exec(
            *self._command, *flags, stdout=pipe, stderr=pipe
        )

    async def _finish(self, process: asyncio.subprocess.Process) -> bytes:
        output, errors = await process.communicate()
        if process.returncode:
            raise ServerFailed(f"the Go client failed: {errors.decode().strip()[-300:]}")
        return output


@contextlib.asynccontextmanager
async def running_target(kind: str, setup: str, program: Path, keys: int) -> AsyncIterator[Target]:
    """Yield a cluster of `kind` in one of the `SETUPS`, with its keys written."""
    is_secure = setup == "production"
    members = fresh_members([kind] * (3 if is_secure else 1))
    urls = [enable_tls(m) if is_secure else f"http://127.0.0.1:{m.port}" for m in members]
    cluster = Cluster(members)
    try:
        await cluster.start()
        leader = cluster.members.index(await cluster.leader())
        urls = urls[leader:] + urls[:leader]  # a load with one connection uses the leader
        flags = [f"-endpoints={','.join(urls)}", f"-keys={keys}", f"-auth={is_secure}"]
        target = Target(cluster, [str(program), *flags])
        await target.prepare()
        yield target
    finally:
        cluster.close()
