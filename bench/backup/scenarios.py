"""The scenarios of `./dev bench backup`. Each takes the fraction of the full load to use."""

import asyncio
import contextlib
import itertools
import os
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from bench.closed_loop import Drive, drive, same_put
from bench.h2load import LoadFailed
from petcd.wire.kv import DeleteRangeRequest, PutRequest, PutResponse
from testkit.clusters import UNREACHABLE, running_cluster
from testkit.connection import static_block
from testkit.requests import (
    DELETE_RANGE,
    MILLION_PREFIX,
    PUT,
    RANGE,
    TXN,
    PutTxns,
    million_key,
    one_put,
    one_range,
    prefix_end,
)
from testkit.servers import Server, compiled, running, scratch_folder

COST_MAX = 0.10
STALL_MAX_S = 0.05
LOSS_MAX_S = 2.0
RESTORE_MAX_S = 60.0
COST_ROUNDS = 7
RESTORE_VALUE_BYTES = 1000
BACKUP_TIMEOUT_S = 120.0


class Result(NamedTuple):
    """A scenario's line of output, and whether the scenario met its target."""

    text: str
    is_met: bool


@contextlib.contextmanager
def backup_directory() -> Iterator[Path]:
    folder = scratch_folder("backup")
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


async def cost(scale: float) -> Result:
    """CPU time per put with and without a backup, in interleaved rounds. Target: below +10%."""
    loads = {"200 in flight": Drive(30_000, 4, 50), "1 in flight": Drive(1_000, 1, 1)}
    lines, is_met = [], True
    with backup_directory() as folder:
        async with running("petcd") as plain, running("petcd", f"--backup-dir={folder}") as backed:
            for name, load in loads.items():
                scaled = load._replace(requests=int(load.requests * scale))
                pairs = []
                for n in range(COST_ROUNDS):
                    order = (plain, backed) if n % 2 else (backed, plain)
                    cpu_us = {server: await _cpu_per_put_us(server, scaled) for server in order}
                    pairs.append((cpu_us[plain], cpu_us[backed]))
                extra = statistics.median(backed_us / plain_us for plain_us, backed_us in pairs) - 1
                without, with_backup = map(statistics.median, zip(*pairs, strict=True))
                lines.append(f"{name}: {without:.1f} us, with {with_backup:.1f} us ({extra:+.1%})")
                is_met = is_met and extra < COST_MAX
    return Result("; ".join(lines), is_met)


async def _cpu_per_put_us(server: Server, load: Drive) -> float:
    """Return the CPU time of all threads per put, including the work that follows the responses."""
    before_ns = cpu_ns(server)
    await drive(server, [same_put() for _ in range(load.connections)], load)
    await asyncio.sleep(0.2)
    return (cpu_ns(server) - before_ns) / 1e3 / load.requests


def cpu_ns(server: Server) -> int:
    """Return the process's CPU time. `Server.usage` has a resolution of only 10 ms."""
    assert server.process is not None
    return time.clock_gettime_ns(~server.process.pid << 3 | 2)  # Linux's per-process CPU clock


async def stall(scale: float) -> Result:
    """The longest read during snapshots and a delete of a million keys. Target: below 50 ms."""
    txns = PutTxns(int(1_000_000 * scale), b"v")
    with backup_directory() as folder:
        flags = (f"--backup-dir={folder}", "--backup-snapshot-interval=2s")
        async with running("petcd", *flags) as server:
            bodies = ((static_block(TXN), txns.body(n)) for n in range(txns.count))
            await drive(server, [bodies], Drive(txns.count, 1, 4))
            connection = await server.connect()
            async with _read_times_ms(server) as snapshot:
                revision = _revision_of(await connection.call(PUT, one_put()))
                await _until_written(folder, f"*/snapshot-*-r{revision}-*.backup")
            async with _read_times_ms(server) as delete:
                end = prefix_end(MILLION_PREFIX)
                request = DeleteRangeRequest(key=MILLION_PREFIX, range_end=end)
                await connection.call(DELETE_RANGE, request.encode())
                await _until_written(folder, f"*/segment-*-r{revision}-{revision + 1}-*.backup")
            connection.close()
    return Result(
        f"snapshot: {max(snapshot):.0f} ms; delete: {max(delete):.0f} ms",
        max(snapshot + delete) < STALL_MAX_S * 1e3,
    )


@contextlib.asynccontextmanager
async def _read_times_ms(server: Server) -> AsyncIterator[list[float]]:
    """Time serializable reads meanwhile. A linearizable read would wait for a whole delete."""
    times_ms: list[float] = []
    connection, is_over = await server.connect(), False

    async def read() -> None:
        while not (is_over and times_ms):
            sent_s = time.perf_counter()
            await connection.call(RANGE, one_range(serializable=True))
            times_ms.append((time.perf_counter() - sent_s) * 1e3)
            await asyncio.sleep(0.001)

    reading = asyncio.create_task(read())
    try:
        yield times_ms
    finally:
        is_over = True
        await reading
        connection.close()


async def _until_written(folder: Path, pattern: str) -> None:
    async with asyncio.timeout(BACKUP_TIMEOUT_S):
        while not any(folder.glob(pattern)):
            await asyncio.sleep(0.05)


def _revision_of(put_response: bytes) -> int:
    header = PutResponse.decode(put_response).header
    assert header is not None
    return header.revision


async def loss(scale: float) -> Result:
    """The acknowledged writes lost when all members die under load. Target: at most 2 s."""
    losses_s = [await _loss_s(2.0 + n * 0.17) for n in range(5 if scale == 1 else 1)]
    return Result(
        f"median {statistics.median(losses_s):.2f} s, worst {max(losses_s):.2f} s",
        max(losses_s) <= LOSS_MAX_S,
    )


async def _loss_s(load_s: float) -> float:
    acknowledged_s: dict[int, float] = {}  # by revision

    async def write(server: Server) -> None:
        connection = await server.connect()

        async def one_by_one() -> None:
            with contextlib.suppress(*UNREACHABLE):
                while True:
                    response = await connection.call(PUT, one_put())
                    acknowledged_s[_revision_of(response)] = time.monotonic()

        await asyncio.gather(*(one_by_one() for _ in range(20)))

    with backup_directory() as folder:
        async with running_cluster(["petcd"] * 3, f"--backup-dir={folder}") as cluster:
            writers = asyncio.gather(*map(write, cluster.members))
            await asyncio.sleep(load_s)
            killed_s = time.monotonic()
            for member in cluster.members:
                member.kill()
            await writers
        restored = _restore(folder).revision
    missing_s = [at_s for revision, at_s in acknowledged_s.items() if revision > restored]
    return max(0.0, killed_s - min(missing_s, default=killed_s))


async def restore(scale: float) -> Result:
    """A restore of 1 GB: a million keys, mostly from segments. Target: below 60 s."""
    count, block = int(1_000_000 * scale), static_block(PUT)
    value = os.urandom(RESTORE_VALUE_BYTES)
    puts = (
        (block, PutRequest(key=million_key(n), value=value).encode()) for n in itertools.count()
    )
    with backup_directory() as folder:
        async with running("petcd", f"--backup-dir={folder}") as server:
            await drive(server, [puts], Drive(count, 1, 200))
            await _until_written(folder, f"*/*-r*{count + 1}-*.backup")
        found = _restore(folder)
    return Result(
        f"{count * RESTORE_VALUE_BYTES / 1e6:.0f} MB in {found.took_s:.1f} s, "
        f"peak memory {found.anonymous_bytes / 1e6:.0f} MB without mapped files",
        found.took_s < RESTORE_MAX_S and found.revision == count + 1,
    )


class _Restored(NamedTuple):
    revision: int
    took_s: float
    anonymous_bytes: int


def _restore(folder: Path) -> _Restored:
    """Restore the latest state into a new data directory."""
    command = [sys.executable, "-m", "petcd.cli.petcd", "backup", "restore", str(folder)]
    command += [f"--data-dir={folder}/restored.etcd", f"--scratch-dir={folder}"]
    env = {**os.environ, "PYTHONPATH": compiled()} if compiled() else None
    started_s, peak_bytes = time.monotonic(), 0
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=env, stdout=pipe, stderr=pipe, text=True) as process:
        while process.poll() is None:
            status = Path(f"/proc/{process.pid}/status").read_text()
            if anonymous := re.search(r"RssAnon:\s+(\d+)", status):
                peak_bytes = max(peak_bytes, int(anonymous[1]) << 10)
            time.sleep(0.02)
        output, errors = process.communicate()
    revision = re.search(r"Restoring revision (\d+)", output)
    if process.returncode or revision is None:
        raise LoadFailed(f"the restore failed: {errors.strip()}")
    return _Restored(int(revision[1]), time.monotonic() - started_s, peak_bytes)


SCENARIOS: dict[str, Callable[[float], Awaitable[Result]]] = {
    scenario.__name__: scenario for scenario in (cost, stall, loss, restore)
}
