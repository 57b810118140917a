"""Connects to whichever of a host's addresses responds first (Happy Eyeballs, RFC 8305).

If an address refuses the connection, the next address is tried immediately. If an address does not
respond, for example because a firewall drops packets, the attempt continues while the next address
is tried in parallel. An unresponsive address thus delays the connection by `STAGGER_S` instead of
the whole timeout. Go's dialer runs only one IPv4 and one IPv6 attempt in parallel, whereas this
dialer can try all addresses in parallel.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Protocol

from petcd.transport.name_lookups import HostAddress, NameLookups

STAGGER_S = 0.3
"""The delay before the next address is tried in parallel, as in Go."""

Connect = Callable[[HostAddress, int], Awaitable[socket.socket]]
"""A function that opens a socket connection to the given address and port. Raises OSError."""


class Dialer:
    """Connects TCP sockets. Use an instance from only one event loop."""

    def __init__(self, lookups: NameLookups | None = None, connect: Connect | None = None) -> None:
        self._lookups = lookups or NameLookups()
        self._connect = connect or connect_socket

    async def dial(self, host: str, port: int) -> socket.socket:
        """Return a connected non-blocking socket. Raises OSError. There is no timeout."""
        addresses = await self._lookups.addresses(host)
        if len(addresses) == 1:
            return await self._connect(addresses[0], port)
        return await race([partial(self._connect, each, port) for each in addresses])


class Closable(Protocol):
    """The result of a connection attempt. `race` closes every result that it does not return."""

    def close(self) -> None:
        """Release the resource."""


async def race[ClosableT: Closable](
    attempts: Sequence[Callable[[], Awaitable[ClosableT]]],
) -> ClosableT:
    """Return the result of the first attempt that succeeds.

    Attempts start in order, each when the previous attempt has failed or has run for `STAGGER_S`.
    If all attempts fail, the first failure is raised. A refused connection takes precedence over
    other failures, such as an IPv6 address without a route, because it shows that the host is up.
    """
    waiting = deque(attempts)
    running: set[asyncio.Future[ClosableT]] = set()
    failures: list[BaseException] = []
    try:
        while waiting or running:
            if waiting:
                running.add(asyncio.ensure_future(waiting.popleft()()))
            timeout_s = STAGGER_S if waiting else None
            done, _ = await asyncio.wait(
                running, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED
            )
            for attempt in done:
                running.discard(attempt)
                error = attempt.exception()
                if error is None:
                    losers, running = running, {attempt}  # a cancellation must close the winner
                    await _discard(losers)
                    return running.pop().result()
                failures.append(error)
        failures.sort(key=lambda failure: not isinstance(failure, ConnectionRefusedError))
        raise failures[0] if failures else OSError("no address")
    finally:
        await _discard(running)


async def _discard[ClosableT: Closable](attempts: set[asyncio.Future[ClosableT]]) -> None:
    """Cancel the attempts, and close the results of those that have already succeeded."""
    for attempt in attempts:
        if not attempt.cancel() and attempt.exception() is None:
            attempt.result().close()
    await asyncio.gather(*attempts, return_exceptions=True)  # leave no task running


async def connect_socket(address: HostAddress, port: int) -> socket.socket:
    """Connect a non-blocking socket with TCP_NODELAY. Raises OSError."""
    sock = socket.socket(address.family, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(sock, address.at(port))
    except BaseException:
        sock.close()
        raise
    return sock
