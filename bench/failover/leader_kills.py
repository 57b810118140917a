"""Measures failover time by repeatedly killing the leader under load.

    writers   keep a few puts in flight at each member; a failed put is followed by the next
    pulses    after the kill, send a put to each survivor every 10 ms until one succeeds

Failover time runs from the kill to the first response to a put that was sent after the kill. The
timers have their defaults: a 100 ms heartbeat interval and a 1 s election timeout.
"""

import asyncio
import contextlib
import time

from bench.failover.scenario import Result, Setup
from bench.h2load import LoadFailed, percentile
from testkit.clusters import UNREACHABLE, Cluster, call, running_cluster
from testkit.connection import Connection, static_block
from testkit.requests import PUT, RANGE, one_put, one_range
from testkit.servers import Server

MEMBERS = 3
IN_FLIGHT = 4
WRITER_PAUSE_S = 0.002
PULSE_S = 0.01
GIVE_UP_S = 30.0
LOAD_S = 0.5  # load without failures between two kills
ANSWER_TIMEOUT_S = 1.0
KILLS, QUICK_KILLS = 20, 3
MEDIAN_MAX_S = 0.2
P99_MAX_S = 0.5


async def kill(setup: Setup) -> Result:
    """time until writes resume after kill -9 of the leader, under load"""
    waits_s = await fail_over(setup.kind, QUICK_KILLS if setup.is_quick else KILLS)
    median_s, p99_s = percentile(waits_s, 50), percentile(waits_s, 99)
    return Result(
        f"median {median_s * 1e3:.0f} ms, p99 {p99_s * 1e3:.0f} ms, {len(waits_s)} kills",
        {"median under 200 ms": median_s < MEDIAN_MAX_S, "p99 under 500 ms": p99_s < P99_MAX_S},
    )


async def fail_over(kind: str, kills: int) -> list[float]:
    """Return the seconds without writes after each kill, in ascending order."""
    waits_s = []
    async with running_cluster([kind] * MEMBERS) as cluster:
        writers = [asyncio.ensure_future(write(member)) for member in cluster.members * IN_FLIGHT]
        try:
            for _ in range(kills):
                await asyncio.sleep(LOAD_S)
                waits_s.append(await one_kill(cluster))
        finally:
            for writer in writers:
                writer.cancel()
            await asyncio.gather(*writers, return_exceptions=True)
    return sorted(waits_s)


async def one_kill(cluster: Cluster) -> float:
    leader = await cluster.leader()
    survivors = [member for member in cluster.members if member is not leader]
    connections = [await member.connect() for member in survivors]
    killed = time.perf_counter()
    leader.kill()
    try:
        wait_s = await first_answer(connections) - killed
    finally:
        for connection in connections:
            connection.close()
    await leader.start()
    for member in cluster.members:
        await call(member, RANGE, one_range(), GIVE_UP_S)
    return wait_s


async def first_answer(connections: list[Connection]) -> float:
    """Return when the first put that is sent from now on succeeds."""
    answered: asyncio.Future[float] = asyncio.get_running_loop().create_future()
    block, body = static_block(PUT), one_put()

    def done(status: int, _: bytes) -> None:
        if not status and not answered.done():
            answered.set_result(time.perf_counter())

    begin = time.perf_counter()
    while time.perf_counter() - begin < GIVE_UP_S:
        for connection in connections:
            if not connection.closed.done():
                connection.send_request(block, body, done)
                connection.flush()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PULSE_S):
                return await asyncio.shield(answered)
    raise LoadFailed(f"no write succeeded within {GIVE_UP_S:.0f} s after the leader was killed")


async def write(member: Server) -> None:
    """Send puts in sequence until cancelled, tolerating restarts of the member."""
    while True:
        with contextlib.suppress(*UNREACHABLE):
            connection = await member.connect()
            try:
                while True:
                    async with asyncio.timeout(ANSWER_TIMEOUT_S):
                        await connection.call(PUT, one_put())
                    await asyncio.sleep(WRITER_PAUSE_S)
            finally:
                connection.close()
        await asyncio.sleep(PULSE_S)
