"""Measures the cost of large values: writes, reads, watches, compaction and memory.

    write every key twice -> RSS -> restart -> RSS -> single-key ranges
    -> operations that read all or half of the data, with the longest stall of other requests

Each value size uses a fresh server.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from bench.closed_loop import Drive, Request, drive
from bench.h2load import LoadFailed
from bench.measures import LONG_WORK
from bench.million import QUIET_S, SETTLE_S, Say, Values, compact_all, snapshot, stall
from petcd.wire.kv import PutRequest, RangeRequest, RequestOp, TxnRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from testkit.connection import Connection, static_block
from testkit.requests import HASH_KV, PUT, RANGE, TXN, WATCH
from testkit.servers import Server, running

LENGTHS = {"1k": 1_000, "100k": 100_000, "1m": 1_000_000}
PUTS_MAX = 40_000  # of the short ones
CONNECTIONS, STREAMS = 4, 2
WATCH_TIMEOUT_S = 300.0

Work = Callable[[Connection], Awaitable[object]]


async def long_values(kind: str, total_bytes: int, say: Say) -> Values:
    """Measure each value size, with about the given total number of bytes."""
    values: Values = {}
    for name, length in LENGTHS.items():
        puts = min(total_bytes // length, PUTS_MAX) // 8 * 8
        async with running(kind) as server:
            found = await of_length(server, length, puts, partial(_say_for, say, name))
        values |= {f"long-{name}-{measure}": value for measure, value in found.items()}
    return values


def _say_for(say: Say, name: str, what: str) -> None:
    say(f"{name}: {what}")


async def of_length(server: Server, length: int, puts: int, say: Say) -> Values:
    values: Values = {}
    load = Drive(puts, CONNECTIONS, STREAMS)
    say(f"{puts:,} puts")
    numbers = itertools.count()  # shared: whichever connection is free takes the next key
    sources = [put_all(numbers, puts // 2, length) for _ in range(CONNECTIONS)]
    values["put"] = (await drive(server, sources, load)).per_second
    await asyncio.sleep(SETTLE_S)
    values["rss"] = server.usage().anonymous_bytes
    say("restarting")
    server.stop()
    await server.start()
    await asyncio.sleep(SETTLE_S)
    values["rss-restarted"] = server.usage().anonymous_bytes
    say("ranges")
    sources = [range_all(puts // 2) for _ in range(CONNECTIONS)]
    values["range"] = (await drive(server, sources, load)).per_second

    async def watch(_: Connection) -> None:
        values["watch"] = puts / await watch_all(server, puts)

    for name, work in (long_work(server, puts, length) | {"watch": watch}).items():
        say(LONG_WORK[name])
        values[f"stall-{name}"] = await stall(server, work)
    return values


def long_work(server: Server, puts: int, length: int) -> dict[str, Work]:
    """By the names of LONG_WORK, in their order: the compaction comes last."""
    everything = RangeRequest(key=b"/long/", range_end=b"/long0")
    by_value = RangeRequest(key=b"/long/", range_end=b"/long0", sort_order=1, sort_target=4)
    reading = RequestOp(request_range=everything)
    writing = RequestOp(request_put=PutRequest(key=b"/other", value=b"v"))

    def answered(path: str, request: RangeRequest | TxnRequest, answers: int = 1) -> Work:
        async def ask(connection: Connection) -> None:
            reply = await connection.call(path, request.encode())
            if len(reply) < answers * puts // 2 * length:
                raise LoadFailed(
                    f"{server.kind}: reading all values returned only {len(reply)} bytes"
                )

        return ask

    return {
        "idle": lambda _: asyncio.sleep(QUIET_S),
        "range": answered(RANGE, everything),
        "sort": answered(RANGE, by_value),
        "read-txn": answered(TXN, TxnRequest(success=[reading, reading]), 2),
        "txn": answered(TXN, TxnRequest(success=[writing, reading])),
        "watch": lambda _: watch_all(server, puts),
        "hash": lambda connection: connection.call(HASH_KV, b""),
        "snapshot": snapshot,
        "compact": lambda connection: compact_all(connection, server),
    }


def key_of(number: int) -> bytes:
    return b"/long/%08d" % number


def put_all(numbers: Iterator[int], keys: int, length: int) -> Iterator[Request]:
    block, value = static_block(PUT), b"v" * length
    for number in numbers:
        yield block, PutRequest(key=key_of(number % keys), value=value).encode()


def range_all(keys: int) -> Iterator[Request]:
    block = static_block(RANGE)
    for number in itertools.count():
        yield block, RangeRequest(key=key_of(number % keys)).encode()


async def watch_all(server: Server, events: int) -> float:
    """Seconds until all events since the first revision have come."""
    connection = await server.connect()
    complete = asyncio.Event()
    seen = 0

    def take(message: bytes) -> None:
        nonlocal seen
        seen += len(WatchResponse.decode(message).events)
        if seen >= events:
            complete.set()

    begin = time.perf_counter()
    stream = connection.open_stream(WATCH, take, lambda status, reply: None)
    everything = WatchCreateRequest(key=b"/long/", range_end=b"/long0", start_revision=1)
    stream.send(WatchRequest(create_request=everything).encode())
    try:
        async with asyncio.timeout(WATCH_TIMEOUT_S):
            await complete.wait()
    except TimeoutError:
        raise LoadFailed(f"{events - seen} of {events} watch events did not arrive") from None
    connection.close()
    return time.perf_counter() - begin
