"""A clean stop in the middle of long work ends cleanly, and the next start succeeds.

many revisions -> one kind of work begins -> SIGTERM immediately -> exit code 0 -> start, and so on
"""

import asyncio
from collections.abc import Awaitable, Callable

from bench.million import load
from petcd.wire.kv import PutRequest, RangeRequest
from petcd.wire.lease import LeaseGrantRequest
from petcd.wire.maintenance import DefragmentRequest, HashRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from testkit.connection import Connection
from testkit.requests import (
    COMPACT,
    HASH_KV,
    LEASE_GRANT,
    MILLION_PREFIX,
    PUT,
    RANGE,
    SNAPSHOT,
    WATCH,
    compact,
    million_page,
    prefix_end,
    revision_of,
)
from testkit.servers import Server

MAINTENANCE = "/etcdserverpb.Maintenance"
KEYS = 20_000
WAIT_S = 20.0
LEASES = 1_000


def begin(connection: Connection, path: str, body: bytes = b"") -> None:
    """Send a request without waiting for its response."""
    stream = connection.open_stream(path, lambda message: None, lambda status, reply: None)
    stream.send(body, last=True)


async def compacting(connection: Connection) -> None:
    revision = revision_of(await connection.call(RANGE, million_page(1)))
    await connection.call(COMPACT, compact(revision, physical=False))


async def copying(connection: Connection) -> None:
    begin(connection, f"{MAINTENANCE}/Defragment", DefragmentRequest().encode())
    begin(connection, SNAPSHOT)


async def hashing(connection: Connection) -> None:
    begin(connection, HASH_KV)
    begin(connection, f"{MAINTENANCE}/Hash", HashRequest().encode())


async def reading(connection: Connection) -> None:
    begin(connection, RANGE, million_page(0))
    everything = WatchCreateRequest(
        key=MILLION_PREFIX, range_end=prefix_end(MILLION_PREFIX), start_revision=1
    )
    begin(connection, WATCH, WatchRequest(create_request=everything).encode())


async def ending_leases(connection: Connection) -> None:
    """They expire while the member stops, each with a key."""
    expiry = asyncio.Event()

    def take(message: bytes) -> None:
        if any(event.kv.version == 0 for event in WatchResponse.decode(message).events):
            expiry.set()

    leased = WatchCreateRequest(key=b"leased", range_end=prefix_end(b"leased"))
    stream = connection.open_stream(WATCH, take, lambda status, reply: None)
    stream.send(WatchRequest(create_request=leased).encode())
    for number in range(1, LEASES):
        begin(connection, LEASE_GRANT, LeaseGrantRequest(ID=number, TTL=1).encode())
        begin(connection, PUT, PutRequest(key=b"leased %d" % number, lease=number).encode())
    await asyncio.wait_for(expiry.wait(), WAIT_S)


async def stop_during(server: Server, work: Callable[[Connection], Awaitable[None]]) -> None:
    connection = await server.connect()
    await work(connection)
    # The member starts a connection's requests in order, so the work has begun after this read.
    await connection.call(RANGE, RangeRequest(key=b"none").encode())
    process = server.process
    assert process is not None
    server.terminate()
    code = await asyncio.to_thread(process.wait, WAIT_S)
    connection.close()
    log = (server.folder / "log").read_text()
    assert (code, log) == (0, ""), f"stopped while {work.__name__}: exit code {code}\n{log}"
    await server.start()


def test_a_stop_in_the_middle_of_long_work_is_clean() -> None:
    async def scenario() -> None:
        server = Server("petcd", "--experimental-corrupt-check-time", "10ms")
        try:
            await server.start()
            await load(server, KEYS, b"1")
            await load(server, KEYS, b"2")
            for work in (reading, hashing, copying, ending_leases, compacting):
                await stop_during(server, work)
            connection = await server.connect()
            revision = revision_of(await connection.call(RANGE, million_page(1)))
            assert revision > KEYS // 50, revision
            connection.close()
        finally:
            server.close()

    asyncio.run(scenario())
