"""Takes one server through the phases of the benchmark, and reports each figure when it is known.

    load -> restart -> rewrite some keys -> compact -> add a second member

A separate process sends a linearizable read every millisecond (`bench.probe`). A stall is the
longest time that one of these reads waited.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from typing import NamedTuple

from bench.failover.joining import add_by_hand
from bench.h2load import LoadFailed
from bench.million import SETTLE_S, compact_all, probing
from bench.probe import LAST_ANSWERS_S
from bench.scale.keys import write_keys
from petcd.wire.kv import RangeRequest, RangeResponse
from testkit.clusters import call
from testkit.requests import MILLION_PREFIX, PUT, RANGE, one_put, prefix_end
from testkit.servers import PRECISE_POLL_S, Server, ServerFailed

QUOTA_FLAG = f"--quota-backend-bytes={256 << 30}"
# A leader that still has its whole log sends entries instead of a snapshot.
SNAPSHOT_COUNT = 500
SHORT_LOG_FLAGS = (f"--snapshot-count={SNAPSHOT_COUNT}", "--snapshot-catchup-entries=100")
PHASE_TIMEOUT_S = 3600.0
PROGRESS_INTERVAL_S = 10.0
MEMORY_INTERVAL_S = 0.05
# One key in this many is rewritten, so that the compaction has rows to delete.
REWRITTEN_ONE_IN = 10
REWRITTEN_BYTES_MAX = 256 << 20


class Size(NamedTuple):
    """The number of keys in the store, and the size of each value."""

    keys: int
    value_bytes: int


def megabytes(size_bytes: int) -> str:
    return f"{size_bytes / 1e6:,.0f} MB"


async def join(added: Server, leader: Server) -> None:
    """Add, start and promote a member. Raises ServerFailed as soon as either member exits."""
    joining = asyncio.ensure_future(add_by_hand(added, [leader, added], leader, PHASE_TIMEOUT_S))
    try:
        while not joining.done():
            for member in (leader, added):
                if member.process is not None and member.process.poll() is not None:
                    raise ServerFailed(f"{member.name} has exited: {member.log()}")
            await asyncio.wait([joining], timeout=1.0)
        joining.result()
    finally:
        joining.cancel()


class Trial:
    """One run against one kind of server. `figures` holds the formatted results, by title."""

    def __init__(self, kind: str, size: Size, say: Callable[[str], None]) -> None:
        self.figures: dict[str, str] = {}
        self._kind = kind
        self._size = size
        self._say = say

    async def run(self, *, only_catch_up: bool = False) -> None:
        """Run the phases, and remove the members' data afterwards."""
        flags = (QUOTA_FLAG, *SHORT_LOG_FLAGS * only_catch_up)
        with contextlib.ExitStack() as members:
            first, second = (Server(self._kind, *flags, name=name) for name in ("m1", "m2"))
            members.callback(first.close)
            members.callback(second.close)
            await first.start()
            await self._load(first)
            if only_catch_up:
                for _ in range(2 * SNAPSHOT_COUNT):
                    await call(first, PUT, one_put(), PHASE_TIMEOUT_S)
            else:
                await self._restart(first)
                await self._compact(first)
            await self._add_member(first, second)

    async def _load(self, server: Server) -> None:
        async with self._stall("loading", server), self._peak_memory("while loading", server):
            took_s = await self._write(server, range(self._size.keys), self._size.value_bytes)
        self._report("Load", f"{took_s:.1f} s, {self._size.keys / took_s:,.0f} keys/s")
        await self._memory("after loading", server)
        self._report("Data directory", megabytes(server.disk_bytes()))

    async def _restart(self, server: Server) -> None:
        server.stop()
        async with self._peak_memory("while restarting", server):
            took_s = await server.start(PHASE_TIMEOUT_S, PRECISE_POLL_S)
        self._report("Restart", f"{took_s:.1f} s")
        await self._memory("after the restart", server)

    async def _compact(self, server: Server) -> None:
        keys, value_bytes = self._size
        step = max(REWRITTEN_ONE_IN, keys * value_bytes // REWRITTEN_BYTES_MAX)
        async with self._stall("rewriting keys", server):
            await self._write(server, range(0, keys, step), value_bytes)
        async with self._stall("compacting", server):
            with contextlib.closing(await server.connect()) as connection:
                started_s = time.perf_counter()
                await compact_all(connection, server)
                self._report("Compaction", f"{time.perf_counter() - started_s:.1f} s")

    async def _add_member(self, leader: Server, added: Server) -> None:
        async with (
            self._stall("serving a new member", leader),
            self._peak_memory("of the leader while serving a new member", leader),
            self._peak_memory("of the new member", added),
        ):
            started_s, leader_cpu_s = time.perf_counter(), leader.usage().cpu_s
            await join(added, leader)
            took_s = time.perf_counter() - started_s
        self._report("New member votes and serves after", f"{took_s:.1f} s")
        self._report(
            "CPU time of the leader and of the new member",
            f"{leader.usage().cpu_s - leader_cpu_s:.1f} s and {added.usage().cpu_s:.1f} s",
        )
        count = RangeRequest(
            key=MILLION_PREFIX, range_end=prefix_end(MILLION_PREFIX), count_only=True
        )
        found = RangeResponse.decode(await call(added, RANGE, count.encode(), PHASE_TIMEOUT_S))
        if found.count != self._size.keys:
            raise LoadFailed(f"the new member has {found.count} of {self._size.keys} keys")

    async def _write(self, server: Server, numbers: range, value_bytes: int) -> float:
        """Write the keys with progress lines, and return the duration in seconds."""
        started_s = shown_s = time.perf_counter()
        written = 0

        def progress(keys: int) -> None:
            nonlocal written, shown_s
            written += keys
            if time.perf_counter() - shown_s >= PROGRESS_INTERVAL_S:
                shown_s = time.perf_counter()
                self._say(f"    wrote {written:,} of {len(numbers):,} keys")

        await write_keys(server, numbers, value_bytes, progress)
        return time.perf_counter() - started_s

    async def _memory(self, when: str, server: Server) -> None:
        await asyncio.sleep(SETTLE_S)
        usage = server.usage()
        per_key = usage.anonymous_bytes // self._size.keys
        self._report(
            f"Anonymous memory {when}",
            f"{megabytes(usage.anonymous_bytes)}, {per_key:,} bytes per key",
        )
        self._report(
            f"Mapped file pages {when}", megabytes(usage.rss_bytes - usage.anonymous_bytes)
        )

    @contextlib.asynccontextmanager
    async def _stall(self, activity: str, server: Server) -> AsyncIterator[None]:
        async with probing(server.port) as probe:
            yield
        longest = f"{probe['max_ms']:,.0f} ms"
        if probe["max_ms"] >= LAST_ANSWERS_S * 1e3:
            longest = f"a read failed or took over {LAST_ANSWERS_S:.0f} s"
        self._report(f"Longest stall while {activity}", longest)

    @contextlib.asynccontextmanager
    async def _peak_memory(self, title: str, server: Server) -> AsyncIterator[None]:
        peak_bytes = 0

        async def sample() -> None:
            nonlocal peak_bytes
            while True:
                if server.process is not None and server.process.poll() is None:
                    peak_bytes = max(peak_bytes, server.usage().anonymous_bytes)
                await asyncio.sleep(MEMORY_INTERVAL_S)

        sampler = asyncio.ensure_future(sample())
        try:
            yield
        finally:
            sampler.cancel()
        peak_bytes = max(peak_bytes, server.usage().anonymous_bytes)
        self._report(f"Peak anonymous memory {title}", megabytes(peak_bytes))

    def _report(self, title: str, figure: str) -> None:
        self.figures[title] = figure
        self._say(f"  {title}: {figure}")
