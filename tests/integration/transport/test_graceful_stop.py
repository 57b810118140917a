"""A stopping listener serves clients that have connected but not yet sent a request."""

import asyncio
import contextlib
import socket

import pytest

from petcd.transport.listener import Listener
from petcd.transport.router import Router
from petcd.transport.tls.contexts import ServerTls, TlsSettings, client_context
from tests.support.tls.certificates import Authority

GET = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture
def contexts(tmp_path):
    authority = Authority(tmp_path)
    pair = authority.sign("server")
    server = ServerTls(TlsSettings(cert_file=pair.cert, key_file=pair.key), print)
    client = client_context(TlsSettings(trusted_ca_file=authority.ca))
    client.set_alpn_protocols(["http/1.1"])
    return server, client


async def ask_while_it_stops(server_tls, client_tls):
    """Connect before the stop, and send a request after it. Return (response, listener)."""
    listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
    host, port = await listener.start("127.0.0.1", 0, server_tls)
    name = None if client_tls is None else "localhost"
    connecting = asyncio.ensure_future(
        asyncio.open_connection(host, port, ssl=client_tls, server_hostname=name)
    )
    while not listener.connections and not listener.handshakes:
        await asyncio.sleep(0)
    stopping = asyncio.ensure_future(listener.stop(60))
    await asyncio.sleep(0)
    reader, writer = await connecting
    writer.write(GET)
    answer = await reader.read()
    writer.close()
    await stopping
    return answer, listener


def test_a_first_request_in_flight_is_served_during_a_stop():
    answer, listener = asyncio.run(ask_while_it_stops(None, None))
    assert answer.endswith(b"served") and not listener.connections


def test_a_handshake_in_progress_completes_and_its_request_is_served(contexts):
    answer, listener = asyncio.run(ask_while_it_stops(*contexts))
    assert answer.endswith(b"served") and not listener.connections and not listener.handshakes


def test_a_stop_waits_half_a_second_for_a_silent_client():
    async def run():
        listener = Listener(Router())
        host, port = await listener.start("127.0.0.1", 0)
        _, writer = await asyncio.open_connection(host, port)
        while not listener.connections:
            await asyncio.sleep(0)
        async with asyncio.timeout(30):
            await listener.stop(60)
        writer.close()

    asyncio.run(run())


@pytest.mark.parametrize("secure", [False, True])
@pytest.mark.parametrize("turns", range(4))
def test_a_socket_accepted_just_before_the_stop_is_closed(contexts, secure, turns):
    async def run():
        listener = Listener(Router())
        address = await listener.start("127.0.0.1", 0, contexts[0] if secure else None)
        with socket.create_connection(address, timeout=5) as client:
            for _ in range(turns):
                await asyncio.sleep(0)
            await listener.close()
            with contextlib.suppress(ConnectionResetError):
                assert await asyncio.to_thread(client.recv, 1) == b""
        assert not listener.connections and not listener.handshakes

    pytest.importorskip("uvloop").run(run())


def test_an_idle_connection_admits_no_request_once_the_stop_has_begun():
    requests = []

    def handle(request, respond):
        requests.append(request)
        respond.send(200, [], b"served")

    async def run():
        listener = Listener(Router(), handle)
        reader, writer = await asyncio.open_connection(*await listener.start("127.0.0.1", 0))
        writer.write(GET)
        await reader.readuntil(b"served")
        writer.write(GET)
        await listener.stop(60)
        writer.close()

    asyncio.run(run())
    assert len(requests) == 1
