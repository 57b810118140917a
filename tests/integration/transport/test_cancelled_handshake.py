"""A TLS handshake that fails just as it is cancelled leaves no traceback in the log."""

import asyncio
import gc
import socket
import ssl
from unittest.mock import Mock

import uvloop

from petcd.cli.serving import _exception_handler


def test_a_handshake_that_fails_while_it_is_cancelled_is_not_reported() -> None:
    contexts = []

    async def cancel_handshake(iterations: int) -> None:
        loop, (ours, theirs) = asyncio.get_running_loop(), socket.socketpair()
        loop.set_exception_handler(lambda loop, context: contexts.append(context))
        with ours, theirs:
            theirs.shutdown(socket.SHUT_WR)
            tls = {"ssl": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "server_hostname": "peer"}
            task = loop.create_task(loop.create_connection(asyncio.Protocol, sock=ours, **tls))
            for _ in range(iterations):
                await asyncio.sleep(0)
            loop.call_soon(task.cancel)
            await asyncio.gather(task, return_exceptions=True)

    for iterations in range(4):
        uvloop.run(cancel_handshake(iterations))
    gc.collect()
    loop = Mock()
    for context in contexts:
        _exception_handler(Mock())(loop, context)
    assert contexts and not loop.default_exception_handler.called
