"""The asyncio connection over loopback sockets, with shortened timeouts."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from petcd.client.aio.connection import connect
from petcd.client.endpoint import AddressError, parse_endpoint
from petcd.client.errors import DeadlineExceeded
from petcd.transport.dialing import Dialer
from petcd.transport.grpc_status import UNAVAILABLE
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.router import BIDI, UNARY, Method, Router


@asynccontextmanager
async def server():
    router = Router()
    router.add(Method(b"/s.S/Echo", UNARY, lambda call, body: call.reply(body)))
    router.add(Method(b"/s.S/Wait", BIDI, lambda call: None))
    listener = Listener(router, limits=TransportLimits(keepalive_min_time_s=0.0))
    host, port = await listener.start("127.0.0.1", 0)
    yield f"{host}:{port}"
    await listener.close()


async def ended(call):
    async with asyncio.timeout(5):
        while call.status is None:
            await asyncio.sleep(0.001)
    return call


def test_each_call_ends_at_its_own_deadline():
    async def main():
        async with server() as address:
            connection = await connect(parse_endpoint(address), b"test", 5.0, Dialer())
            ended = []

            async def call(timeout_s):
                with pytest.raises(DeadlineExceeded):
                    await connection.unary(b"/s.S/Wait", b"", timeout_s)
                ended.append(timeout_s)

            waits = [0.04, 5.0, 0.01, 0.02, 0.03]
            calls = [asyncio.create_task(call(timeout_s)) for timeout_s in waits]
            async with asyncio.timeout(4):
                await asyncio.wait([each for each in calls if each is not calls[1]])
            assert sorted(ended) == [0.01, 0.02, 0.03, 0.04] and not calls[1].done()
            assert await connection.unary(b"/s.S/Echo", b"hello", 5.0) == b"hello"
            calls[1].cancel()
            await asyncio.wait([calls[1]])
            assert not connection.engine.streams
            await connection.end()

    asyncio.run(main())


SHORT_PATIENCE = {"keepalive_s": 0.05, "keepalive_timeout_s": 0.05}


def test_calls_pass_and_end_with_the_connection():
    async def main():
        async with server() as address:
            connection = await connect(parse_endpoint(address), b"test", 5.0, Dialer())
            call = await ended(connection.engine.unary(b"/s.S/Echo", b"hello"))
            assert list(call.messages) == [b"hello"]
            waiting = connection.engine.open(b"/s.S/Wait")
            connection.close()
            assert (await ended(waiting)).status == UNAVAILABLE and not connection.usable
            await asyncio.sleep(0.01)

    asyncio.run(main())


def test_pending_output_is_written_in_a_separate_loop_iteration():
    """Within the callback a connection that breaks leaves a traceback of asyncio's."""

    async def main():
        async with server() as address:
            connection = await connect(parse_endpoint(address), b"test", 5.0, Dialer())
            connection.pause_writing()
            call = connection.engine.unary(b"/s.S/Echo", b"hello")
            await asyncio.sleep(0)
            connection.resume_writing()
            assert connection.engine.out
            assert list((await ended(call)).messages) == [b"hello"]
            await connection.end()

    asyncio.run(main())


def test_an_idle_connection_stays_open_while_pings_are_acknowledged():
    async def main():
        async with server() as address:
            connection = await connect(
                parse_endpoint(address), b"test", 5.0, Dialer(), **SHORT_PATIENCE
            )
            call = connection.engine.open(b"/s.S/Wait")
            await asyncio.sleep(0.4)
            assert call.status is None and connection.engine.pongs >= 2
            connection.close()
            await asyncio.sleep(0.01)

    asyncio.run(main())


def test_a_hung_server_is_detected_by_the_keepalive_timeout():
    async def main():
        async def hang(reader, writer):
            writer.write(b"\0\0\0\4\0\0\0\0\0")  # SETTINGS, then nothing
            await reader.read(-1)
            writer.close()

        hanging = await asyncio.start_server(hang, "127.0.0.1", 0)
        host, port = hanging.sockets[0].getsockname()
        connection = await connect(
            parse_endpoint(f"{host}:{port}"), b"test", 5.0, Dialer(), **SHORT_PATIENCE
        )
        call = await ended(connection.engine.open(b"/s.S/Wait"))
        assert call.status == UNAVAILABLE and "keepalive" in call.details
        assert not connection.usable
        hanging.close()
        await asyncio.sleep(0.02)

    asyncio.run(main())


def test_connecting_to_a_silent_port_times_out():
    async def main():
        async def swallow(reader, writer):
            await reader.read(-1)
            writer.close()

        silent = await asyncio.start_server(swallow, "127.0.0.1", 0)
        host, port = silent.sockets[0].getsockname()
        with pytest.raises(TimeoutError):
            await connect(parse_endpoint(f"{host}:{port}"), b"test", 0.05, Dialer())
        await asyncio.sleep(0.02)
        silent.close()

    asyncio.run(main())


@pytest.mark.parametrize(
    ("text", "error"),
    [("127.0.0.1:1", OSError), ("nonsense", AddressError), ("h:http", AddressError)],
)
def test_an_endpoint_that_cannot_be_dialed_raises(text, error):
    with pytest.raises(error):
        asyncio.run(connect(parse_endpoint(text), b"test", 5.0, Dialer()))
