"""A server that stops at any stage of an accept closes the accepted socket."""

import asyncio
import socket
from contextlib import suppress
from unittest.mock import Mock

import pytest
import uvloop

from petcd.proxy.gateway import Gateway
from petcd.proxy.remotes import Remote
from petcd.tools.dns_server.listeners import Listeners
from petcd.transport.listener import Listener
from petcd.transport.router import Router
from testkit.ports import free_port


async def closed_listener(upstream):
    listener = Listener(Router())
    return await listener.start("127.0.0.1", 0), listener.close


async def drained_listener(upstream):
    listener = Listener(Router())
    return await listener.start("127.0.0.1", 0), lambda: listener.stop(0.01)


async def gateway(upstream):
    remotes = [Remote(*upstream)]
    server = Gateway(remotes=remotes, host="127.0.0.1", port=0, retry_delay_s=60, log=Mock())
    await server.start()
    return server.address, server.stop


async def dns(upstream):
    server = Listeners("127.0.0.1", free_port(), lambda question, *, is_udp: None, print, 10)
    await server.start()
    return server.address, server.stop


@pytest.mark.parametrize("iterations", range(6))
@pytest.mark.parametrize("start", [closed_listener, drained_listener, gateway, dns])
@pytest.mark.parametrize("library", [asyncio, uvloop])
def test_the_client_is_disconnected(library, start, iterations):
    async def run():
        address, stop = await start(upstream.getsockname())
        client.connect(address)
        for _ in range(iterations):
            await asyncio.sleep(0)
        await stop()

    with (
        socket.create_server(("127.0.0.1", 0)) as upstream,
        asyncio.Runner(loop_factory=library.new_event_loop) as runner,
        socket.socket() as client,  # closed first: uvloop's `close` can hang on a leaked connection
    ):
        client.settimeout(5)
        runner.run(run())
        with suppress(ConnectionResetError):
            assert client.recv(1) == b""
