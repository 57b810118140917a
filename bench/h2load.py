"""Measures throughput and latency with h2load, nghttp2's single-threaded load generator.

h2load sends one fixed request body and counts any response as a success. Each workload therefore
verifies the work: puts by the revision, and ranges by the number of bytes received. h2load's
summary has no percentiles, so they are computed from its per-request log.
"""

import asyncio
import math
import re
import shutil
import statistics
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from testkit.requests import PUT, PUT_VALUE_BYTES, RANGE, one_put, one_range, revision_of
from testkit.servers import Server

LOAD_TIMEOUT_S = 300


class LoadFailed(Exception):
    """A load got unexpected responses, so its figures are invalid."""


class Shape(NamedTuple):
    """How many requests, over how many connections, with how many streams open on each."""

    requests: int
    connections: int
    streams: int

    def __str__(self) -> str:
        return f"{self.connections} x {self.streams}"


class Figures(NamedTuple):
    """One load. Latencies are of single requests, from sending to the end of the response."""

    per_second: float
    p50_ms: float
    p99_ms: float
    cpu_us: float  # of the server, per request


def available() -> bool:
    return shutil.which("h2load") is not None


async def put_load(server: Server, shape: Shape) -> Figures:
    """Run the put load, and check that each put has made a revision."""
    before = await current_revision(server)
    figures, _ = await run(server, PUT, one_put(), shape)
    written = await current_revision(server) - before
    if written != shape.requests:
        raise LoadFailed(f"{server.kind}: {shape.requests} puts made {written} revisions")
    return figures


async def range_load(server: Server, shape: Shape) -> Figures:
    """Reads the one key that the put loads write.

    h2load's log costs it a system call for each request, and at this rate all of its core. So many
    ranges in flight are asked twice: with the log for the latencies, without it for the rate.
    """
    runs = [await run(server, RANGE, one_range(), shape)]
    if shape.streams > 1:
        runs.append(await run(server, RANGE, one_range(), shape, logged=False))
    for _, data_bytes in runs:
        if data_bytes < shape.requests * PUT_VALUE_BYTES:
            raise LoadFailed(f"{server.kind}: {shape.requests} ranges gave {data_bytes} bytes")
    first, last = runs[0][0], runs[-1][0]
    return last._replace(p50_ms=first.p50_ms, p99_ms=first.p99_ms)


async def put_once(server: Server) -> None:
    connection = await server.connect()
    await connection.call(PUT, one_put())
    connection.close()


async def current_revision(server: Server) -> int:
    connection = await server.connect()
    reply = await connection.call(RANGE, one_range())
    connection.close()
    return revision_of(reply)


async def run(
    server: Server, path: str, message: bytes, shape: Shape, logged: bool = True
) -> tuple[Figures, int]:
    """Sends the same message over and over; returns figures and the bytes of data that came."""
    with tempfile.TemporaryDirectory() as folder:
        body, log = Path(folder) / "body", Path(folder) / "log" if logged else None
        body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
        where = f"http://127.0.0.1:{server.port}{path}"
        return await measured(server, shape, h2load_command(where, shape, body, log))


async def measured(server: Server, shape: Shape, command: list[str]) -> tuple[Figures, int]:
    """Runs h2load; returns figures and the bytes of data that came. Without a log file there are
    no latencies: NaN."""
    before = server.usage().cpu_s
    output = await finished(command)
    cpu_s = server.usage().cpu_s - before
    latencies_us = [math.nan]
    if "--log-file" in command:
        lines = Path(command[command.index("--log-file") + 1]).read_text().splitlines()
        latencies_us = sorted(float(line.split("\t")[2]) for line in lines)
    check_all_succeeded(server, shape, output)
    per_second = float(expect(r"finished in [^,]*, ([\d.]+) req/s", output))
    data_bytes = int(expect(r"\((\d+)\) data", output))
    p50, p99 = percentile(latencies_us, 50) / 1e3, percentile(latencies_us, 99) / 1e3
    return Figures(per_second, p50, p99, cpu_s / shape.requests * 1e6), data_bytes


def h2load_command(url: str, shape: Shape, body: Path, log: Path | None) -> list[str]:
    return [
        "h2load",
        *("-n", str(shape.requests), "-c", str(shape.connections), "-m", str(shape.streams)),
        *("-t", "1", "-d", str(body)),
        *(("--log-file", str(log)) if log else ()),
        *("-H", "content-type: application/grpc", "-H", "te: trailers"),
        url,
    ]


async def finished(command: list[str], timeout_s: float = LOAD_TIMEOUT_S) -> str:
    """Runs a command to its end and returns its output."""
    pipe, out = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
    process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=out)
    try:
        async with asyncio.timeout(timeout_s):
            output, _ = await process.communicate()
    except TimeoutError:
        process.kill()
        await process.wait()
        raise LoadFailed(f"{command[0]} did not exit within {timeout_s:.0f} s") from None
    return output.decode(errors="replace")


def check_all_succeeded(server: Server, shape: Shape, output: str) -> None:
    succeeded = int(expect(r"(\d+) succeeded", output))
    if succeeded != shape.requests:
        raise LoadFailed(f"{server.kind}: {succeeded} of {shape.requests} requests succeeded")


def expect(pattern: str, text: str) -> str:
    found = re.search(pattern, text)
    if found is None:
        raise LoadFailed(f"h2load printed no {pattern!r}: {text[-300:]!r}")
    return found.group(1)


def percentile(ordered: Sequence[float], percent: float) -> float:
    """The smallest value that `percent` of the ordered values do not exceed."""
    if len(ordered) == 1:
        return ordered[0]
    at = min(len(ordered) - 1, int(len(ordered) * percent / 100))
    return ordered[at]


def median(values: list[float]) -> float:
    return statistics.median(values)
