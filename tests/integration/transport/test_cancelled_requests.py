"""A cancelled dial or HTTP request closes its own connection, and no other."""

import asyncio
import socket
from contextlib import suppress
from unittest.mock import Mock

import pytest
import uvloop

from petcd.transport import dialing
from petcd.transport.http1.client import HttpClient, Unreachable

RESPONSE = b"HTTP/1.1 204 No Content\r\n\r\n"


@pytest.mark.parametrize("library", [asyncio, uvloop])
@pytest.mark.parametrize("is_answered", [False, True])
def test_a_cancelled_fetch_closes_its_connection_unless_it_is_pooled(library, is_answered):
    async def run():
        loop, client = asyncio.get_running_loop(), HttpClient(30)
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
        fetch = asyncio.create_task(client.fetch(url, "GET", "/", timeout_s=30))
        try:
            with (await loop.sock_accept(server))[0] as accepted:
                assert await loop.sock_recv(accepted, 999)
                fetch.cancel()
                if is_answered:  # the response arrives before the cancelled task runs again
                    next(iter(client._addresses)).data_received(RESPONSE)
                    loop.call_soon(accepted.send, RESPONSE)
                    assert (await client.fetch(url, "GET", "/")).status == 204
                else:
                    with suppress(ConnectionResetError):
                        assert await asyncio.wait_for(loop.sock_recv(accepted, 1), 5) == b""
        finally:
            await client.close()

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        library.run(run())


@pytest.mark.parametrize("library", [asyncio, uvloop])
def test_an_upload_without_a_response_fails_instead_of_ending_as_cancelled(library):
    async def body():
        yield b"data"

    async def run():
        client, url = HttpClient(30), f"http://127.0.0.1:{server.getsockname()[1]}"
        with pytest.raises(Unreachable, match="did not respond"):
            await client.post(url, "/", [], 4, body(), 30, 0.01)
        await client.close()

    with socket.create_server(("127.0.0.1", 0)) as server:
        library.run(run())


@pytest.mark.parametrize("iterations", range(8))
def test_a_race_returns_or_closes_its_winner(iterations, monkeypatch):
    monkeypatch.setattr(dialing, "STAGGER_S", 0)

    async def run():
        winner, connected = Mock(), asyncio.Event()

        async def connect():
            connected.set()
            return winner

        race = asyncio.create_task(dialing.race([asyncio.Event().wait, connect]))
        await connected.wait()
        for _ in range(iterations):
            await asyncio.sleep(0)
        race.cancel()
        await asyncio.wait([race])
        assert winner.close.call_count == int(race.cancelled())

    asyncio.run(run())


@pytest.mark.parametrize("library", [asyncio, uvloop])
@pytest.mark.parametrize("kind", ["post", "stream"])
def test_closing_a_finished_request_does_not_abort_the_next_request(library, kind):
    async def pieces():
        yield b""

    async def run():
        client, has_request = HttpClient(30), asyncio.Event()

        class Server(asyncio.Protocol):
            def connection_made(self, transport):
                self.transport = transport

            def data_received(self, data):
                has_request.set()
                if b"/next" in data:
                    self.transport.write(RESPONSE)

        server = await client.loop.create_server(Server, "127.0.0.1", 0)
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        if kind == "post":
            first = asyncio.create_task(client.post(url, "/", (), 0, pieces(), 30, 30))
        else:
            first = client.open(url, "/", (), Mock())
        try:
            await has_request.wait()
            next(iter(client._addresses)).data_received(RESPONSE)
            if kind == "stream":
                client.loop.call_soon(first.close)
            assert (await client.fetch(url, "GET", "/next", timeout_s=10)).status == 204
        finally:
            await client.close()
            server.close()
            await asyncio.sleep(0.01)

    library.run(run())
