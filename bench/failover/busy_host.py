"""Counts the elections while the application that embeds the leader holds the GIL.

The scenario runs with members in child processes, and for comparison with `process=False`.
"""

import asyncio
import contextlib
import signal
import sys
import time
from typing import NamedTuple

from bench.failover import host_program
from bench.failover.scenario import Result, Setup, Skipped
from testkit.clusters import POLL_S, UNREACHABLE, Cluster, call, status
from testkit.requests import PUT, one_put
from testkit.servers import Server, ServerFailed, command_of

GIVE_UP_S = 60.0


class Host(Server):
    """An application that embeds one member."""

    def __init__(self, name: str, in_child: bool, *flags: str) -> None:
        super().__init__("petcd", *flags, name=name)
        self._in_child = in_child

    def command(self) -> list[str]:
        flags = super().command()[len(command_of(self.kind)) :]
        return [sys.executable, "-P", host_program.__file__, str(self._in_child).lower(), *flags]

    @property
    def has_released(self) -> bool:
        return host_program.RELEASED in (self.folder / "log").read_text(errors="replace")


class Hold(NamedTuple):
    """What happened while the leader's application held the GIL.

    Attributes:
        elections: The increase of the Raft term.
        puts: The number of puts to the leader that succeeded.
        slowest_put_s: The latency of the slowest put, whether or not the put succeeded.
    """

    elections: int
    puts: int
    slowest_put_s: float


async def busy_host(setup: Setup) -> Result:
    """elections while the application that embeds the leader holds the GIL for 5 s"""
    if not setup.is_petcd:
        raise Skipped("etcd cannot be embedded in Python")
    child = await hold(in_child=True)
    figures = f"child process: {_text(child)}"
    if not setup.is_quick:
        figures += f"; process=False: {_text(await hold(in_child=False))}"
    return Result(figures, {"no election": child.elections == 0})


def _text(held: Hold) -> str:
    return f"{held.elections} elections, slowest put {held.slowest_put_s * 1e3:.0f} ms"


async def hold(*flags: str, in_child: bool) -> Hold:
    """Start three applications, and write to the leader while its application holds the GIL."""
    cluster = Cluster([Host(f"m{number}", in_child, *flags) for number in (1, 2, 3)])
    try:
        await cluster.start()
        term = await _term(cluster)
        leader = await cluster.leader()
        assert isinstance(leader, Host) and leader.process is not None
        leader.process.send_signal(signal.SIGUSR1)
        begin_s, puts, slowest_s = time.perf_counter(), 0, 0.0
        while not leader.has_released:
            sent_s = time.perf_counter()
            if sent_s - begin_s > GIVE_UP_S:
                raise ServerFailed(f"the application did not release the GIL: {leader.log()}")
            with contextlib.suppress(*UNREACHABLE):
                await call(leader, PUT, one_put(), GIVE_UP_S)
                puts += 1
            slowest_s = max(slowest_s, time.perf_counter() - sent_s)
            await asyncio.sleep(POLL_S)
        return Hold(await _term(cluster) - term, puts, slowest_s)
    finally:
        cluster.close()


async def _term(cluster: Cluster) -> int:
    """Return the highest Raft term, once all members respond."""
    async with asyncio.timeout(GIVE_UP_S):
        while True:
            found = [await status(member) for member in cluster.members]
            if all(each is not None and each.leader for each in found):
                return max(each.raftTerm for each in found if each is not None)
            await asyncio.sleep(POLL_S)
