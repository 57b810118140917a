"""One scenario's cluster, with the calls that scenarios share."""

import asyncio
import contextlib
import json
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable

from bench.overload.observer import Observed, cpu_s
from petcd.wire.kv import PutRequest, RangeRequest, RequestOp, TxnRequest
from testkit.clusters import Cluster, status
from testkit.connection import Connection, GrpcError
from testkit.requests import TXN, prefix_end
from testkit.servers import ROOT, Server, ServerFailed

PREFIX = b"/load/"
END = prefix_end(PREFIX)
TXN_OPS_MAX = 128
TXN_BYTES_MAX = 600_000
LOADING_CALLS = 4
# A member counts as idle if it uses less CPU time than this in a quarter of a second.
IDLE_CPU_S = 0.04
SETTLE_TIMEOUT_S = 60.0


class Skipped(Exception):
    """The scenario cannot run on this machine or against this server. The message says why."""


def key(number: int) -> bytes:
    return PREFIX + b"%08d" % number


def key_range(first: int, count: int) -> RangeRequest:
    return RangeRequest(key=key(first), range_end=key(first + count))


def summary(outcomes: Iterable[str]) -> str:
    """Return how often each outcome occurred, such as `23 ok; 1 code 8: too busy`."""
    return "; ".join(f"{count} {text}" for text, count in Counter(outcomes).most_common())


async def outcome(connection: Connection, path: str, body: bytes) -> str:
    """Make one call, and return `ok` or the error."""
    try:
        await connection.call(path, body)
    except GrpcError as error:
        return f"code {error.code}: {error.message[:110] or 'NO MESSAGE'}"
    return "ok"


class Trial:
    """A running cluster, and what the observer saw during the scenario.

    Attributes:
        scale: The factor by which the scenario multiplies its full sizes.
        rate_kept: The share of its rate that a second client kept. A scenario that measures this
            share does not run the observer.
        note: What happened to the scenario's own requests.
    """

    def __init__(self, cluster: Cluster, leader: Server, scale: float) -> None:
        self.cluster = cluster
        self.leader = leader
        self.scale = scale
        self.is_petcd = leader.kind == "petcd"
        self.observed = Observed()
        self.elections = 0
        self.took_s = 0.0
        self.rate_kept: float | None = None
        self.note = ""

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    async def load(self, count: int, value_bytes: int = 16, lease: int = 0) -> None:
        """Put the keys `key(0)` to `key(count - 1)`."""
        connection = await self.leader.connect()
        each = max(1, min(TXN_OPS_MAX, TXN_BYTES_MAX // (value_bytes + 50)))
        put = PutRequest(key=key(0), value=b"v" * value_bytes, lease=lease)
        before, after = TxnRequest(success=[RequestOp(request_put=put)]).encode().split(key(0))
        firsts = iter(range(0, count, each))

        async def send() -> None:
            for first in firsts:
                numbers = range(first, min(first + each, count))
                await connection.call(TXN, b"".join([before + key(n) + after for n in numbers]))

        await asyncio.gather(*(send() for _ in range(LOADING_CALLS)))
        connection.close()
        await self.settle()

    async def call(self, path: str, body: bytes) -> str:
        """Make one call to the leader on a new connection, and return its `outcome`."""
        with contextlib.closing(await self.leader.connect()) as connection:
            connection.keeps_responses = False
            return await outcome(connection, path, body)

    async def settle(self, idle_cpu_s: float = IDLE_CPU_S) -> None:
        """Wait until all members are idle."""
        pids, until_s = [pid for _, pid in self._members()], time.monotonic() + SETTLE_TIMEOUT_S
        while time.monotonic() < until_s:
            before = [cpu_s(pid, False) for pid in pids]
            await asyncio.sleep(0.25)
            if all(cpu_s(p, False) - b < idle_cpu_s for p, b in zip(pids, before, strict=True)):
                return

    @contextlib.asynccontextmanager
    async def observing(self) -> AsyncIterator[None]:
        """Run the observer during the block, and until the members have finished its work."""
        term = await self._term()
        command = ("-m", "bench.overload.observer", self.leader.kind, json.dumps(self._members()))
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            sys.executable, *command, stdin=pipe, stdout=pipe, cwd=ROOT
        )
        assert process.stdin is not None and process.stdout is not None
        try:
            if not await process.stdout.readline():
                raise ServerFailed("the observer could not start")
            began_s = time.perf_counter()
            yield
            self.took_s = time.perf_counter() - began_s
            await self.settle(3 * IDLE_CPU_S)  # the observer's own calls use some CPU time
        finally:
            process.stdin.close()
            printed = await process.stdout.read()
            await process.wait()
        self.observed = Observed(**json.loads(printed))
        self.elections = await self._term() - term

    def _members(self) -> list[tuple[int, int]]:
        ordered = sorted(self.cluster.members, key=lambda member: member is not self.leader)
        return [(m.port, m.process.pid) for m in ordered if m.process is not None]

    async def _term(self) -> int:
        statuses = await asyncio.gather(*(status(member) for member in self.cluster.members))
        return max((found.raftTerm for found in statuses if found is not None), default=0)


async def http_open(
    port: int, line: str, body: bytes = b"", headers: str = ""
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Send an HTTP/1.1 request that starts with `line`, such as `GET /livez`."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    head = f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n{headers}\r\n"
    writer.write(head.encode() + body)
    return reader, writer


async def http_outcome(port: int, line: str, body: bytes = b"") -> str:
    """Make one HTTP request, read the whole response, and return its status."""
    reader, writer = await http_open(port, line, body, "Connection: close\r\n")
    with contextlib.closing(writer):
        status_line = await reader.readline()
        while await reader.read(1 << 20):
            pass
    return f"HTTP {status_line[9:12].decode() or 'connection lost'}"
