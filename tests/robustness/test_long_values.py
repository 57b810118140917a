"""A member stores more data than fits in its memory, restarts, and returns the data."""

import asyncio
import os
import sys
from functools import partial

import pytest

from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from testkit.connection import Connection, GrpcError
from testkit.polling import async_wait_until
from testkit.requests import COMPACT, PUT, RANGE, WATCH, compact, revision_of
from testkit.servers import Server

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the limit is set from outside")

VALUES = 150
VALUE_BYTES = 1_000_000
MEMORY_BYTES = 136 << 20  # less than the values
STACK_BYTES = 2 << 20  # The limit counts each thread's whole stack, and threads start on demand.
WAIT_S = 60.0


async def is_stored(connection: Connection, request: PutRequest) -> bool:
    """While the disk is slow, uncommitted values can make the member reject a put for a moment."""
    try:
        await connection.call(PUT, request.encode())
    except GrpcError as error:
        assert "almost out of memory" in str(error), error
        return False
    return True


async def write(connection: Connection) -> None:
    for number in range(VALUES):
        value = os.urandom(100).ljust(VALUE_BYTES, b"-")
        request = PutRequest(key=b"%03d" % number, value=value)
        await async_wait_until(partial(is_stored, connection, request), timeout_s=WAIT_S)


async def watched(connection: Connection) -> list[bytes]:
    """The keys of all events from the first revision on."""
    keys: list[bytes] = []
    complete = asyncio.Event()

    def take(message: bytes) -> None:
        keys.extend(event.kv.key for event in WatchResponse.decode(message).events)
        if len(keys) == VALUES:
            complete.set()

    stream = connection.open_stream(WATCH, take, lambda status, reply: None)
    everything = WatchCreateRequest(key=b"0", range_end=b"9", start_revision=1)
    stream.send(WatchRequest(create_request=everything).encode())
    await asyncio.wait_for(complete.wait(), WAIT_S)
    return keys


def test_memory_does_not_depend_on_the_length_of_values(monkeypatch: pytest.MonkeyPatch) -> None:
    command = Server.command
    prlimit = ["prlimit", f"--data={MEMORY_BYTES}:{MEMORY_BYTES}", f"--stack={STACK_BYTES}"]
    monkeypatch.setattr(Server, "command", lambda server: [*prlimit, *command(server)])

    async def scenario() -> None:
        server = Server("petcd", "--log-level", "warn")
        try:
            await server.start()
            connection = await server.connect()
            await write(connection)
            connection.close()
            server.kill()
            await server.start()
            connection = await server.connect()
            assert await watched(connection) == [b"%03d" % number for number in range(VALUES)]
            revision = revision_of(await connection.call(RANGE, RangeRequest(key=b"x").encode()))
            await connection.call(COMPACT, compact(revision, physical=True))
            answer = await connection.call(RANGE, RangeRequest(key=b"149").encode())
            assert len(RangeResponse.decode(answer).kvs[0].value) == VALUE_BYTES
            connection.close()
        finally:
            server.close()

    asyncio.run(scenario())
