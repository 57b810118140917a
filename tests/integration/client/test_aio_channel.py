"""Behavior specific to the asyncio channel, where concurrent requests share one connection."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.credentials import Credentials
from petcd.client.endpoint import Endpoint
from petcd.wire.auth import AuthenticateResponse

GET, PUT = b"/t.T/Get", b"/t.T/Put"
CALLERS = 100


def echo(call, body: bytes) -> None:
    call.reply(body)


def run(endpoints: list[Endpoint], main: Callable[[Channel], Awaitable[None]], **settings) -> None:
    """Run `main` with a channel, close the channel, and check that no task is left."""

    async def body() -> None:
        channel = Channel(endpoints=endpoints, **settings)
        try:
            async with asyncio.timeout(20):
                await main(channel)
        finally:
            await channel.close()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(body())


def test_all_calls_share_one_connection(serve) -> None:
    peers = set()

    def get(call, body: bytes) -> None:
        peers.add(call.peer)
        call.reply(body)

    async def main(channel: Channel) -> None:
        calls = [channel.unary(GET, b"%d" % number, 10.0) for number in range(CALLERS)]
        assert await asyncio.gather(*calls) == [b"%d" % number for number in range(CALLERS)]

    run([serve().unary(GET, get).start().endpoint], main)
    assert len(peers) == 1


def test_calls_in_flight_complete_on_the_old_member_after_a_failover(serve) -> None:
    """One request fails with "no leader", while those in flight complete on the old member."""
    waiting = []
    first = serve().unary(PUT, lambda call, body: waiting.append(call))
    first.unary(GET, lambda call, body: call.fail(14, e.NO_LEADER)).start()
    second = serve().unary(GET, lambda call, body: call.reply(b"second")).start()

    async def main(channel: Channel) -> None:
        slow = asyncio.create_task(channel.unary(PUT, b"", 10.0))
        while not waiting:
            await asyncio.sleep(0.001)
        assert await channel.unary(GET, b"", 10.0, repeatable=True) == b"second"
        first.loop.call_soon_threadsafe(waiting[0].reply, b"slow")
        assert await slow == b"slow"

    run([first.endpoint, second.endpoint], main)


def test_an_expired_token_is_renewed_once_for_all_callers(serve) -> None:
    logins = []

    def log_in(call, body: bytes) -> None:
        logins.append(body)
        call.reply(AuthenticateResponse(token=f"T{len(logins)}").encode())

    def put(call, body: bytes) -> None:
        if call.metadata().get(b"token") == b"T2":
            call.reply(body)
        else:
            call.fail(16, e.INVALID_AUTH_TOKEN)

    async def main(channel: Channel) -> None:
        await channel.log_in()
        answers = await asyncio.gather(*(channel.unary(PUT, b"x", 10.0) for _ in range(CALLERS)))
        assert answers == [b"x"] * CALLERS and len(logins) == 2

    server = serve().unary(methods.AUTHENTICATE, log_in).unary(PUT, put).start()
    run([server.endpoint], main, credentials=Credentials(user="root", password="secret"))


def test_a_server_that_restarts_under_many_callers_fails_no_read_and_sees_one_login(serve) -> None:
    """The restarted server no longer accepts any earlier token."""
    valid: set[bytes] = set()
    logins = []
    reads = [0]

    def log_in(call, body: bytes) -> None:
        logins.append(body)
        valid.add(b"T%d" % len(logins))
        call.reply(AuthenticateResponse(token=f"T{len(logins)}").encode())

    def get(call, body: bytes) -> None:
        if call.metadata().get(b"token") in valid:
            reads[0] += 1
            call.reply(body)
        else:
            call.fail(16, e.INVALID_AUTH_TOKEN)

    server = serve().unary(methods.AUTHENTICATE, log_in).unary(GET, get).start()

    async def main(channel: Channel) -> None:
        stopping = False

        async def read() -> None:
            while not stopping:
                assert await channel.unary(GET, b"x", 15.0, repeatable=True) == b"x"

        callers = [asyncio.create_task(read()) for _ in range(CALLERS)]
        for restarts in range(3):
            before = reads[0]
            while reads[0] < before + 2 * CALLERS:
                await asyncio.sleep(0.001)
            assert len(logins) == restarts + 1
            await asyncio.to_thread(server.stop)
            valid.clear()
            await asyncio.to_thread(server.start)
        stopping = True
        await asyncio.gather(*callers)
        assert len(logins) == 4

    run([server.endpoint], main, credentials=Credentials(user="root", password="secret"))


def test_the_first_calls_log_in_once_even_if_auth_is_disabled(serve) -> None:
    logins = []

    def log_in(call, body: bytes) -> None:
        logins.append(body)
        call.fail(9, e.AUTH_NOT_ENABLED)

    async def main(channel: Channel) -> None:
        answers = await asyncio.gather(*(channel.unary(PUT, b"x", 10.0) for _ in range(CALLERS)))
        assert answers == [b"x"] * CALLERS and len(logins) == 1

    server = serve().unary(methods.AUTHENTICATE, log_in).unary(PUT, echo).start()
    run([server.endpoint], main, credentials=Credentials(user="root", password=lambda: "secret"))


def test_each_caller_waits_for_a_connection_with_its_own_timeout(dead_endpoint) -> None:
    async def main(channel: Channel) -> None:
        patient = asyncio.create_task(channel.unary(GET, b"", None))
        with pytest.raises(e.DeadlineExceeded) as caught:
            await channel.unary(GET, b"", 0.5)
        assert "connection refused" in caught.value.message
        assert not patient.done()
        patient.cancel()
        with pytest.raises(asyncio.CancelledError):
            await patient

    run([dead_endpoint], main)


def test_a_caller_connects_although_an_earlier_caller_aborted_its_attempt(serve) -> None:
    async def main(channel: Channel) -> None:
        early = asyncio.create_task(channel.unary(GET, b"", 10.0))
        await asyncio.sleep(0)  # Let the request start dialing.
        early.cancel()
        # The request is gone, but its connection attempt has not finished yet.
        await asyncio.sleep(0)
        assert await channel.unary(GET, b"late", 10.0) == b"late"

    run([serve().unary(GET, echo).start().endpoint], main)


def test_a_caller_that_is_cancelled_leaves_the_others_alone(serve) -> None:
    waiting = []
    server = serve().unary(PUT, lambda call, body: waiting.append(call)).unary(GET, echo).start()

    async def main(channel: Channel) -> None:
        calls = [asyncio.create_task(channel.unary(PUT, b"", 10.0)) for _ in range(2)]
        while len(waiting) < 2:
            await asyncio.sleep(0.001)
        calls[0].cancel()
        with pytest.raises(asyncio.CancelledError):
            await calls[0]
        for call in waiting:
            server.loop.call_soon_threadsafe(call.reply, b"answer")
        assert await calls[1] == b"answer"

    run([server.endpoint], main)


def test_a_closed_channel_raises_client_closed(serve) -> None:
    waiting = []
    server = serve().unary(PUT, lambda call, body: waiting.append(call)).unary(GET, echo).start()

    async def main(channel: Channel) -> None:
        under_way = asyncio.create_task(channel.unary(PUT, b"", 10.0))
        while not waiting:
            await asyncio.sleep(0.001)
        await channel.close()
        with pytest.raises(e.Unavailable, match="closing"):
            await under_way
        with pytest.raises(e.ClientClosed, match="the client is closed"):
            await channel.unary(GET, b"", 10.0)

    run([server.endpoint], main)
