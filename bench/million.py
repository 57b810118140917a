"""Benchmarks a store with a million keys: loading, memory, restart, pagination and stalls.

    load in transactions of 100 puts -> RSS -> restart -> RSS -> read one page of a prefix
    -> measure stalls while idle, reading all keys, hashing and streaming a snapshot
    -> rewrite every key -> measure stalls while compacting a million revisions

Keys are written in a fixed, scattered order.
"""

import asyncio
import base64
import contextlib
import itertools
import json
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from http.client import HTTPConnection

from bench.closed_loop import Drive, Request, drive
from bench.h2load import LoadFailed, current_revision, median, put_once
from petcd.wire.kv import RangeResponse
from testkit.connection import Connection, GrpcError, static_block
from testkit.requests import (
    COMPACT,
    HASH_KV,
    RANGE,
    SNAPSHOT,
    TXN,
    PutTxns,
    compact,
    million_key,
    million_page,
)
from testkit.servers import PRECISE_POLL_S, Server

LOAD_CONNECTIONS, LOAD_STREAMS = 4, 4
PAGE_LIMIT = 500
PAGE_REPEATS = 11
SETTLE_S = 1.0  # The backend has committed all but the last few writes.
QUIET_S = 1.0
UNIMPLEMENTED = 12

Values = dict[str, float]
Say = Callable[[str], None]


async def million(server: Server, keys: int, say: Say) -> Values:
    """All measures of the group; `server` runs on an empty data directory."""
    values: Values = {}
    say(f"loading {keys:,} keys")
    values["load-keys"] = await load(server, keys, b"1")
    await asyncio.sleep(SETTLE_S)
    values["rss-loaded"] = server.usage().rss_bytes
    values["rss-loaded-anonymous"] = server.usage().anonymous_bytes
    values["disk-loaded"] = server.disk_bytes()
    say("restarting")
    server.stop()
    values["restart"] = await server.start(poll_s=PRECISE_POLL_S)
    await asyncio.sleep(SETTLE_S)
    values["rss-restarted"] = server.usage().rss_bytes
    values["rss-restarted-anonymous"] = server.usage().anonymous_bytes
    say("reading pages")
    values["page-500"] = await page(server, keys)
    if server.kind == "petcd":
        values["console-search"] = await search(server, keys)
    await put_once(server)
    say("stalls while idle, ranging, hashing, streaming a snapshot")
    values["stall-idle"] = await stall(server, lambda _: asyncio.sleep(QUIET_S))
    values["stall-range"] = await stall(server, lambda c: read_all(c, keys))
    values["stall-hash"] = await stall(server, lambda c: c.call(HASH_KV, b""))
    with contextlib.suppress(NotOffered):
        values["stall-snapshot"] = await stall(server, snapshot)
    say(f"writing {keys:,} keys again")
    await load(server, keys, b"2")
    say("stalls while compacting")
    values["stall-compact"] = await stall(server, lambda c: compact_all(c, server))
    return values


class NotOffered(Exception):
    """The server has no such RPC."""


async def load(server: Server, keys: int, fill: bytes) -> float:
    """Writes every key once; returns keys per second, checked by the revision."""
    txns = PutTxns(keys, fill)
    before = await current_revision(server)
    numbers = itertools.count()  # shared: whichever connection is free takes the next transaction
    block = static_block(TXN)

    def source() -> Iterator[Request]:
        return ((block, txns.body(next(numbers))) for _ in itertools.count())

    sources = [source() for _ in range(LOAD_CONNECTIONS)]
    figures = await drive(server, sources, Drive(txns.count, LOAD_CONNECTIONS, LOAD_STREAMS))
    written = await current_revision(server) - before
    if written != txns.count:
        raise LoadFailed(f"{server.kind}: {txns.count} transactions made {written} revisions")
    return figures.per_second * PutTxns.PUTS_PER_TXN


async def page(server: Server, keys: int) -> float:
    """Seconds for the first 500 keys of the prefix, with the count of all; the median."""
    connection = await server.connect()
    body = million_page(PAGE_LIMIT)
    seconds = []
    for _ in range(PAGE_REPEATS):
        begin = time.perf_counter()
        reply = await connection.call(RANGE, body)
        seconds.append(time.perf_counter() - begin)
        answer = RangeResponse.decode(reply)
        if (len(answer.kvs), answer.count, answer.more) != (PAGE_LIMIT, keys, True):
            raise LoadFailed(f"{server.kind}: a page of {len(answer.kvs)} of {answer.count} keys")
    connection.close()
    return median(seconds)


async def search(server: Server, keys: int) -> float:
    """Seconds until the console has found one key among all by a part of its name; the median."""
    part = million_key(keys // 2)[-12:]
    request = {"range_end": "AA==", "text": base64.b64encode(part).decode()}
    return await asyncio.to_thread(find, server.port, json.dumps(request))


def find(port: int, request: str) -> float:
    """The blocking part of `search`."""
    connection, seconds = HTTPConnection("127.0.0.1", port), []
    for _ in range(PAGE_REPEATS):
        begin = time.perf_counter()
        connection.request("POST", "/console/api/search", request)
        answer = json.loads(connection.getresponse().read())
        seconds.append(time.perf_counter() - begin)
        if len(answer.get("found", ())) != 1:
            raise LoadFailed(f"the console found {answer}")
    connection.close()
    return median(seconds)


async def stall(server: Server, action: Callable[[Connection], Awaitable[object]]) -> float:
    """The longest that a small request waited while `action` ran, in seconds."""
    connection = await server.connect()
    async with probing(server.port) as result:
        await action(connection)
        await asyncio.sleep(0.05)
    connection.close()
    return result["max_ms"] / 1e3


@contextlib.asynccontextmanager
async def probing(port: int) -> AsyncIterator[Values]:
    """A probe runs meanwhile; its figures are in the yielded dict afterwards."""
    pipe = asyncio.subprocess.PIPE
    command = (sys.executable, "-m", "bench.probe", str(port))
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe)
    assert process.stdin is not None and process.stdout is not None
    try:
        if (await process.stdout.readline()).strip() != b"ready":
            raise LoadFailed("the probe did not start")
        result: Values = {}
        yield result
        process.stdin.close()
        result.update(json.loads(await process.stdout.readline()))
        await process.wait()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def read_all(connection: Connection, keys: int) -> None:
    reply = await connection.call(RANGE, million_page(0))
    if len(reply) < keys * 100:
        raise LoadFailed(f"a range of {keys} keys gave {len(reply)} bytes")


async def snapshot(connection: Connection) -> None:
    ended: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    stream = connection.open_stream(SNAPSHOT, lambda _: None, lambda s, _: ended.set_result(s))
    stream.send(b"", last=True)
    status = await ended
    if status == UNIMPLEMENTED:
        raise NotOffered
    if status:
        raise LoadFailed(f"a snapshot failed with grpc-status {status}")


async def compact_all(connection: Connection, server: Server) -> None:
    """Compacts up to now and waits until the old revisions are gone."""
    revision = await current_revision(server)
    try:
        await connection.call(COMPACT, compact(revision, physical=True))
    except GrpcError as error:
        raise LoadFailed(f"{server.kind}: compaction: {error}") from None
