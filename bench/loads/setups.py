"""The workloads, and the clusters that they run against."""

import asyncio
import contextlib
import json
import os
import subprocess
from collections.abc import AsyncIterator, Callable
from http.client import HTTPConnection
from itertools import cycle
from pathlib import Path
from typing import NamedTuple

from bench.loads.releases import release_command
from petcd.server.process.self_signed import self_signed
from testkit.clusters import Cluster, enable_tls, fresh_members
from testkit.environment import with_slow_syncs
from testkit.ports import free_port
from testkit.releases import RELEASES
from testkit.servers import ROOT, Server, ServerFailed, command_of

SOURCE = Path(__file__).parent / "go_load"
KEYS, QUICK_KEYS = 100_000, 2_000
PLAIN = "plain"  # the kind of a petcd that is not compiled


class Load(NamedTuple):
    """A workload of the Go program, and its concurrency.

    Attributes:
        members: The members that the connections are spread over. 0 is the leader.
        pause_s: The average random pause before each operation, for a load below saturation.
    """

    title: str
    workload: str
    connections: int
    callers: int
    members: tuple[int, ...] = (0, 1, 2)
    pause_s: float = 0.0


LOADS = {
    "one-put": Load("One put at a time", "put", 1, 1, (0,)),
    "puts": Load("Puts, 100 connections", "put", 100, 100),
    "many-puts": Load("Puts, 100 connections with 10 callers each", "put", 100, 1_000),
    "gets": Load("Gets, 100 connections", "get", 100, 100),
    "mixed": Load("80% gets and 20% puts, 100 connections", "mixed", 100, 100),
    "swaps": Load("Get, then compare-and-swap, 90 callers", "swap", 3, 90),
    "leases": Load("Grant, put, renew and revoke, 100 connections", "lease", 100, 100),
    "locks": Load("Lock and unlock, 100 clients on 20 locks", "lock", 100, 100),
    "fixed-locks": Load("Lock and unlock, 5 clients on each of 20 locks", "fixed-lock", 100, 100),
    "lists": Load("List 200 keys, 10 connections", "list", 10, 10),
    "leader-puts": Load("Light load: puts at the leader", "put", 20, 20, (0,), 0.1),
    "follower-puts": Load("Light load: puts at a follower", "put", 20, 20, (1,), 0.1),
    "leader-gets": Load("Light load: gets at the leader", "get", 20, 20, (0,), 0.1),
    "follower-gets": Load("Light load: gets at a follower", "get", 20, 20, (1,), 0.1),
}
# The writes and the leadership confirmations that a workload's median operation needs in sequence.
# The time that a lock waits for other holders is not counted.
STEPS = {
    "put": (1, 0), "get": (0, 1), "mixed": (0, 1), "swap": (1, 1), "lease": (3, 1), "lock": (2, 0),
    "fixed-lock": (2, 0), "list": (0, 1),
}  # fmt: skip


class Setup(NamedTuple):
    """Three members with TLS and authentication, or one member without, and the added delays."""

    title: str
    is_cluster: bool = True
    round_trip_s: float = 0.0
    sync_s: float = 0.0


SETUPS = {
    "production": Setup("Three members on loopback"),
    "zones": Setup("Three zones: 2 ms round trip, syncs +1 ms", True, 0.002, 0.001),
    "regions": Setup("Three regions: 40 ms round trip, syncs +1 ms", True, 0.04, 0.001),
    "single": Setup("One member without TLS or authentication", is_cluster=False),
}


def floor_s(load: Load, setup: Setup, *, is_leader: bool) -> float:
    """Return the added delays that Raft requires for one operation at one of three voters."""
    writes, confirmations = STEPS[load.workload]
    write_s = setup.round_trip_s * (1 if is_leader else 2) + setup.sync_s
    return writes * write_s + confirmations * setup.round_trip_s


class Figures(NamedTuple):
    """The result of one run. `cpu_s` is the CPU time of all members per operation."""

    rate: float
    median_s: float
    p99_s: float
    cpu_s: float


class Storm(NamedTuple):
    """The result of a storm. `worst_s` is the worst latency of a client that stayed connected."""

    served_s: float
    leases_lost: int
    worst_s: float
    cpu_s: float


class Target:
    """A running cluster, and the Go program that sends it load."""

    def __init__(
        self,
        cluster: Cluster,
        urls: list[str],
        command: list[str],
        cpu_s_of: Callable[[Server], float] = lambda member: member.usage().cpu_s,
    ) -> None:
        self._urls = urls
        self._cluster = cluster
        self._command = command
        self._cpu_s_of = cpu_s_of

    async def prepare(self) -> None:
        """Write the keys, and create the users. Raises ServerFailed."""
        await self._finish(await self._start((0,), "-workload=prepare"))

    async def run(
        self, load: Load, duration_s: float, start: asyncio.Barrier | None = None
    ) -> Figures:
        """Connect, wait for `start`, and run a load. Raises ServerFailed if any operation fails."""
        process = await self._start(
            load.members,
            f"-workload={load.workload}",
            f"-pause={load.pause_s}s",
            f"-connections={load.connections}",
            f"-callers={load.callers}",
            f"-duration={duration_s}s",
        )
        assert process.stdout is not None
        await process.stdout.readline()  # all clients have connected
        if start is not None and start.parties > 1:
            self._pin(process.pid)
            await start.wait()
        before_s = self._cpu_s()
        result = json.loads(await self._finish(process))
        if result["failures"]:
            kind, error = self._cluster.members[0].kind, result["last_error"]
            raise ServerFailed(f"{result['failures']} operations failed on {kind}: {error}")
        count = result["operations"]
        cpu_s = (self._cpu_s() - before_s) / count
        return Figures(count / result["seconds"], result["median"], result["p99"], cpu_s)

    async def storm(self, victim: int, clients: int) -> Storm:
        """Connect clients to a member, and kill that member. 0 is the leader."""
        members = self._cluster.members
        killed = members[(self._leader() + victim) % len(members)].process
        assert killed is not None
        order = tuple(range(victim, victim + len(members)))
        process = await self._start(order, f"-kill={killed.pid}", f"-connections={clients}")
        assert process.stdout is not None
        cpu_s = []
        for _ in ("connected", "served"):
            await process.stdout.readline()
            cpu_s.append(sum(self._cpu_s_of(m) for m in members if m.process is not killed))
        result = json.loads(await self._finish(process))
        return Storm(result["served"], result["leases_lost"], result["worst"], cpu_s[1] - cpu_s[0])

    def _pin(self, client_pid: int) -> None:
        """Assign the cores by role. Otherwise, the kernel favors one of two equal clusters."""
        leader, members = self._leader(), self._cluster.members
        pids = [m.process.pid for m in members[leader:] + members[:leader] if m.process]
        for pid, core in zip([*pids, client_pid], cycle(sorted(os.sched_getaffinity(0)))):
            for thread in Path(f"/proc/{pid}/task").glob("*"):
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), {core})

    def _leader(self) -> int:
        """Return the leader's position. Unlike Status, the metrics need no login."""
        for number, member in enumerate(self._cluster.members):
            with contextlib.closing(HTTPConnection("127.0.0.1", member.port, timeout=30)) as http:
                http.request("GET", "/metrics")
                if b"\netcd_server_is_leader 1" in http.getresponse().read():
                    return number
        raise ServerFailed("the cluster has lost its leader")

    def _cpu_s(self) -> float:
        return sum(map(self._cpu_s_of, self._cluster.members))

    async def _start(self, members: tuple[int, ...], *flags: str) -> asyncio.subprocess.Process:
        leader = self._leader()
        urls = ",".join(self._urls[(leader + each) % len(self._urls)] for each in members)
        pipe = asyncio.subprocess.PIPE
        return await asyncio.create_subprocess_exec(
            *self._command, f"-endpoints={urls}", *flags, stdin=pipe, stdout=pipe, stderr=pipe
        )

    async def _finish(self, process: asyncio.subprocess.Process) -> bytes:
        assert process.stdin is not None
        process.stdin.close()  # starts a load
        output, errors = await process.communicate()
        if process.returncode:
            raise ServerFailed(f"the Go client failed: {errors.decode().strip()[-300:]}")
        return output


def _start_relay(members: list[Server], program: Path, delay_s: float) -> subprocess.Popen[bytes]:
    """Put a relay in front of the members' peer ports. The relay exits when its input is closed."""
    routes = []
    for member in members:
        address = f"127.0.0.1:{free_port()}"
        member.peer_url = f"https://{address}"
        routes.append(f"{address}=127.0.0.1:{member.peer_port}")
    return subprocess.Popen([program, f"-relay={delay_s}s", *routes], stdin=subprocess.PIPE)


@contextlib.asynccontextmanager
async def running_target(
    kind: str, setup: Setup, program: Path, keys: int
) -> AsyncIterator[Target]:
    """Yield a cluster of `petcd`, `etcd`, `PLAIN` or a petcd release, with its keys written."""
    if kind == PLAIN:
        command = ["env", f"PYTHONPATH={ROOT / 'src'}", *command_of("petcd")]
    else:
        command = release_command(kind) if kind in RELEASES else command_of(kind)
    members = fresh_members([kind] * (3 if setup.is_cluster else 1))
    urls = [enable_tls(m) if setup.is_cluster else f"http://127.0.0.1:{m.port}" for m in members]
    for member in members:
        member.program = command
        for port in ("client", "peer") * setup.is_cluster:  # etcd would create slower P-521 keys.
            self_signed(str(member.folder / "data" / "fixtures" / port), ["127.0.0.1"], 1)
        if setup.sync_s:
            (member.folder / "sync_s").write_text(str(setup.sync_s))
            member.program = with_slow_syncs(member.folder / "sync_s", command)
    with contextlib.ExitStack() as stack:
        if setup.round_trip_s:
            stack.enter_context(_start_relay(members, program, setup.round_trip_s / 2))
        cluster = stack.enter_context(contextlib.closing(Cluster(members)))
        await cluster.start()
        target = Target(cluster, urls, [str(program), f"-keys={keys}", f"-auth={setup.is_cluster}"])
        await target.prepare()
        yield target
