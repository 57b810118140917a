"""The scenarios of `./dev bench usage`. Each takes the fraction of the full load to use."""

import asyncio
import contextlib
import itertools
import json
import os
import statistics
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from bench.backup.scenarios import Result, cpu_ns
from bench.closed_loop import Drive, Request, drive, mixed, same_put
from bench.h2load import LoadFailed
from bench.million import probing
from petcd.wire.kv import PutRequest
from testkit.connection import static_block
from testkit.requests import PUT, RANGE, TXN, PutTxns, one_range
from testkit.servers import Server, compiled, running

RESPONSE_MAX_S = 1.0
STALL_MAX_S = 0.05
NAMED_MAX_S = 5.0
COST_MAX = 0.05
COST_ROUNDS = 9
# The n-th prefix holds a share of the keys that is proportional to n.
PREFIXES = 40


async def _command(server: Server, *words: str) -> tuple[Any, float]:
    """Run a `petcd` command in a new process. Return its JSON output and its duration."""
    address = f"127.0.0.1:{server.port}"
    command = (sys.executable, "-m", "petcd.cli.petcd", *words, f"--endpoints={address}")
    env = os.environ | ({"PYTHONPATH": compiled()} if compiled() else {})
    begin = time.perf_counter()
    process = await asyncio.create_subprocess_exec(
        *command, "-w", "json", stdout=asyncio.subprocess.PIPE, env=env
    )
    output, _ = await process.communicate()
    if process.returncode:
        raise LoadFailed(f"petcd {words[0]} exited with {process.returncode}")
    return json.loads(output), time.perf_counter() - begin


def _transactions(keys: int) -> Iterator[Request]:
    """Yield transactions that write `keys` keys under `PREFIXES` prefixes of different sizes."""
    txns, block = PutTxns(keys, b"v"), static_block(TXN)
    for number in range(txns.count):
        prefix = int(PREFIXES * (number / txns.count) ** 0.5)
        yield block, txns.body(number).replace(b"/bench/", b"/ns-%02d/" % prefix)


async def prefixes(scale: float) -> Result:
    """The ten largest prefixes of a million keys. Target: 1 s, and no stall over 50 ms."""
    keys, lines, is_met = int(1_000_000 * scale), [], True
    async with running("petcd") as server:
        await drive(server, [_transactions(keys)], Drive(keys // PutTxns.PUTS_PER_TXN, 1, 4))
        for moment in ("after loading", "after a restart"):
            if moment == "after a restart":
                server.stop()
                await server.start()
            async with probing(server.port) as probe:
                first, first_s = await _command(server, "usage")
                exact, exact_s = await _command(server, "usage", "--exact")
            if exact["total"]["keys"] != keys:
                raise LoadFailed(f"usage counted {exact['total']['keys']} of {keys} keys")
            sizes = {row["name"]: row["live_bytes"] for row in exact["prefixes"]}
            known = [row for row in first["prefixes"] if row["name"] in sizes]
            error = max(abs(row["live_bytes"] / sizes[row["name"]] - 1) for row in known)
            lines.append(
                f"{moment}: {first_s:.2f} s from {first['scanned_percent']}% of the rows "
                f"({len(known)} of 10 prefixes, sizes within {error:.0%}), exact {exact_s:.2f} s, "
                f"longest stall {probe['max_ms']:.0f} ms"
            )
            is_met = is_met and first_s < RESPONSE_MAX_S and probe["max_ms"] < STALL_MAX_S * 1e3
    return Result("\n  ".join(lines), is_met)


async def runaway(scale: float) -> Result:
    """The time until `petcd top` ranks a new heavy writer first. Target: 5 s."""
    put = (static_block(PUT), PutRequest(key=b"/runaway/job/state", value=bytes(256)).encode())
    async with running("petcd") as server, contextlib.AsyncExitStack() as clients:
        for _ in range(8):
            await clients.enter_async_context(_sending(server, mixed(), 1))
        await asyncio.sleep(max(1.0, 5 * scale))  # fill the window with the other clients
        begin = time.perf_counter()
        await clients.enter_async_context(_sending(server, itertools.repeat(put), 32))
        while (took_s := time.perf_counter() - begin) < 3 * NAMED_MAX_S:
            first = (await _command(server, "top"))[0]["connections"][0]
            if first["prefix"] == "/runaway/job/":
                took_s = time.perf_counter() - begin
                return Result(f"named among 9 clients in {took_s:.1f} s", took_s < NAMED_MAX_S)
    return Result(f"not named in {took_s:.0f} s", False)


@contextlib.asynccontextmanager
async def _sending(server: Server, source: Iterator[Request], streams: int) -> AsyncIterator[None]:
    """Keep `streams` requests in flight on one connection."""
    connection, is_sending = await server.connect(), True

    def send(status: int = 0, _: bytes = b"") -> None:
        if is_sending and not status:
            connection.send_request(*next(source), send)

    for _ in range(streams):
        send()
    connection.flush()
    try:
        yield
    finally:
        is_sending = False
        connection.close()


def _same_get() -> Iterator[Request]:
    return itertools.repeat((static_block(RANGE), one_range()))


async def cost(scale: float) -> Result:
    """CPU time per call with and without --request-accounting. Target: below +5%."""
    loads = {
        "puts": (same_put, Drive(20_000, 4, 50)),
        "gets": (_same_get, Drive(40_000, 4, 50)),
        "one put at a time": (same_put, Drive(600, 1, 1)),
    }
    lines, is_met = [], True
    async with running("petcd", "--request-accounting=false") as off, running("petcd") as on:
        for name, (source, load) in loads.items():
            scaled = load._replace(requests=int(load.requests * scale))
            rounds = []
            for number in range(COST_ROUNDS):
                cpu_us = {}
                for server in (off, on) if number % 2 else (on, off):
                    before_ns = cpu_ns(server)
                    await drive(server, [source() for _ in range(load.connections)], scaled)
                    await asyncio.sleep(0.15)  # include the backend's commit
                    cpu_us[server] = (cpu_ns(server) - before_ns) / 1e3 / scaled.requests
                rounds.append((cpu_us[off], cpu_us[on]))
            extra = statistics.median(on_us / off_us for off_us, on_us in rounds) - 1
            off_us, on_us = map(statistics.median, zip(*rounds, strict=True))
            lines.append(f"{name}: {off_us:.1f} us, with accounting {on_us:.1f} us ({extra:+.1%})")
            is_met = is_met and extra < COST_MAX
    return Result("\n  ".join(lines), is_met)


SCENARIOS: dict[str, Callable[[float], Awaitable[Result]]] = {
    "prefixes": prefixes,
    "runaway": runaway,
    "cost": cost,
}
