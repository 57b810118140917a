"""Floods: one client sends one kind of request as fast as the leader responds."""

import asyncio
import contextlib
import time
from collections.abc import Callable

from bench.overload.scenarios import Scenario
from bench.overload.trial import END, PREFIX, Trial, http_outcome, key, key_range, outcome, summary
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeRequest, SortOrder, SortTarget
from petcd.wire.lease import LeaseGrantRequest
from testkit.connection import Connection
from testkit.requests import (
    DELETE_RANGE,
    HASH_KV,
    LEASE_GRANT,
    PUT,
    RANGE,
    STATUS,
    TXN,
    WATCH,
    compare_and_put,
    watch_create,
)

FLOOD_S = 3.0
KEYS = 10_000
SORTED = RangeRequest(
    key=PREFIX, range_end=END, limit=1, sort_order=SortOrder.DESCEND, sort_target=SortTarget.MOD
).encode()


async def keep_calling(
    connection: Connection, path: str, body: Callable[[int], bytes], in_flight: int, for_s: float
) -> list[str]:
    """Keep `in_flight` calls open for `for_s` seconds, and return all outcomes."""
    outcomes: list[str] = []
    until_s = time.monotonic() + for_s

    async def caller(number: int) -> None:
        while time.monotonic() < until_s and not connection.closed.done():
            outcomes.append(await outcome(connection, path, body(number)))
            number += in_flight

    await asyncio.gather(*(caller(number) for number in range(in_flight)))
    return outcomes


def flood(what: str, path: str, body: Callable[[int], bytes], in_flight: int = 1_000) -> Scenario:
    async def run(trial: Trial) -> None:
        await trial.load(KEYS, 100)
        with contextlib.closing(await trial.leader.connect()) as connection:
            async with trial.observing():
                for_s = FLOOD_S * trial.scale
                trial.note = summary(await keep_calling(connection, path, body, in_flight, for_s))

    run.__doc__ = f"a flood of {what}, {in_flight:,} in flight"
    return run


async def flood_watches(trial: Trial) -> None:
    """50,000 watches of one key created on one stream, and 20 puts of that key"""
    count, received = trial.scaled(50_000), asyncio.Semaphore(0)
    with contextlib.closing(await trial.leader.connect()) as connection:
        stream = connection.open_stream(WATCH, lambda _: received.release(), lambda *_: None)
        async with trial.observing(), asyncio.timeout(60):
            for _ in range(count):
                stream.send(watch_create(key(0)))
            for _ in range(count):
                await received.acquire()
            put = PutRequest(key=key(0)).encode()
            trial.note = summary([await trial.call(PUT, put) for _ in range(20)])
            for _ in range(count):
                await received.acquire()


async def flood_json(trial: Trial) -> None:
    """a flood of JSON ranges of 10,000 keys, on 4 connections"""
    await trial.load(KEYS, 100)
    outcomes: list[str] = []

    async def caller(until_s: float) -> None:
        while time.monotonic() < until_s:
            body = b'{"key":"AA==","range_end":"AA=="}'
            outcomes.append(await http_outcome(trial.leader.port, "POST /v3/kv/range", body))

    async with trial.observing():
        await asyncio.gather(*(caller(time.monotonic() + FLOOD_S * trial.scale) for _ in range(4)))
    trial.note = summary(outcomes)


def put_of(value_bytes: int) -> Callable[[int], bytes]:
    return lambda number: PutRequest(key=key(number % KEYS), value=bytes(value_bytes)).encode()


FLOODS: dict[str, Scenario] = {
    "flood-gets": flood("gets", RANGE, lambda n: RangeRequest(key=key(n % KEYS)).encode()),
    "flood-pages": flood("500-key ranges", RANGE, lambda n: key_range(n % 9000, 500).encode()),
    "flood-sorts": flood("sorted ranges", RANGE, lambda n: SORTED, 100),
    "flood-puts": flood("puts", PUT, put_of(256)),
    "flood-long-puts": flood("1 MB puts", PUT, put_of(1_000_000), 20),
    "flood-txns": flood("transactions", TXN, lambda n: compare_and_put(key(n % KEYS), b"v")),
    "flood-deletes": flood(
        "deletes", DELETE_RANGE, lambda n: DeleteRangeRequest(key=key(n)).encode()
    ),
    "flood-leases": flood("grants", LEASE_GRANT, lambda n: LeaseGrantRequest(TTL=600).encode()),
    "flood-hashes": flood("HashKV calls", HASH_KV, lambda n: b"", 100),
    "flood-status": flood("Status calls", STATUS, lambda n: b""),
    "flood-watches": flood_watches,
    "flood-json": flood_json,
}
