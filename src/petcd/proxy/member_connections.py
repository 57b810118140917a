"""Maintains the HTTP/2 connections to the members, which all calls share.

A member has one connection, unless it limits the streams of a connection. Calls can wait for a lock
or a job indefinitely, so a call that finds no free stream gets another connection.

A connection is opened on first use and replaced when it is lost, receives GOAWAY or has no stream
IDs left. The connection to a removed member stays open until its last call ends.
"""

import asyncio
from collections.abc import Collection
from itertools import chain
from typing import NamedTuple

from petcd.client.aio.connection import (
    KEEPALIVE_S,
    KEEPALIVE_TIMEOUT_S,
    Connection,
    connect,
)
from petcd.client.endpoint import AddressError, parse_endpoint
from petcd.client.tls import ClientTls
from petcd.transport.dialing import Dialer
from petcd.transport.http2.client import RECEIVE_BYTES_MAX
from petcd.version import PETCD_VERSION

USER_AGENT = f"petcd-proxy/{PETCD_VERSION}".encode()


class DialSettings(NamedTuple):
    """Settings for connections to members. A `timeout_s` of None means no dial timeout."""

    timeout_s: float | None = None
    keepalive_s: float = KEEPALIVE_S
    """While calls to a member are open, the proxy pings that member if it has sent nothing for this
    many seconds."""
    keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S
    pings_idle: bool = False
    """Whether the proxy also pings while no calls are open."""
    response_bytes_max: int = RECEIVE_BYTES_MAX


class MemberConnections:
    """The connections to members, by URL. Must be created inside a running event loop."""

    def __init__(self, dialing: DialSettings, tls: ClientTls | None = None) -> None:
        self._settings = dialing
        self._tls = tls
        self._dialer = Dialer()
        self._open: dict[str, list[Connection]] = {}
        self._dialling: dict[str, asyncio.Task[Connection]] = {}
        self._leaving: list[Connection] = []

    def usable(self, url: str) -> Connection | None:
        """Return a connection to a member, or None if none can start a call immediately."""
        for connection in self._open.get(url, ()):
            if connection.usable and not is_full(connection):
                return connection
        return None

    def dial(self, url: str) -> asyncio.Task[Connection]:
        """Return the task that connects to a member, starting the task if needed. Awaiting the task
        may raise OSError. Other calls may have taken all streams of the result."""
        task = self._dialling.get(url)
        if task is None:
            task = asyncio.get_running_loop().create_task(self._dial(url))
            self._dialling[url] = task
        return task

    async def connected(self, url: str) -> Connection:
        """Return a connection to a member that has a free stream. Raises OSError."""
        while (connection := self.usable(url)) is None:
            if not is_full(connection := await asyncio.shield(self.dial(url))):
                break
        return connection

    async def _dial(self, url: str) -> Connection:
        try:
            endpoint = parse_endpoint(url)
            tls = self._tls if endpoint.tls else None
            if endpoint.tls and tls is None:
                raise OSError(f"cannot connect to {url}: the proxy has no TLS settings")
            settings = self._settings
            connection = await connect(
                endpoint,
                USER_AGENT,
                settings.timeout_s,
                self._dialer,
                tls,
                keepalive_s=settings.keepalive_s,
                keepalive_timeout_s=settings.keepalive_timeout_s,
            )
            connection.pings_idle = settings.pings_idle
            connection.engine.max_message_bytes = settings.response_bytes_max
        except AddressError as error:
            raise OSError(str(error)) from None
        finally:
            del self._dialling[url]
        before = self._open.get(url, [])
        self._open[url] = [*(each for each in before if each.usable), connection]
        self._leave([each for each in before if not each.usable])
        return connection

    def keep_only(self, urls: Collection[str]) -> None:
        """Close the connections to members that are not in `urls`, once they are idle."""
        for url in [url for url in self._open if url not in urls]:
            self._leave(self._open.pop(url))
        self._leaving = [each for each in self._leaving if not _close_if_idle(each)]

    def _leave(self, leaving: list[Connection]) -> None:
        self._leaving = [each for each in self._leaving + leaving if not _close_if_idle(each)]

    async def stop(self) -> None:
        """Cancel all connection attempts and close all connections."""
        dialing = list(self._dialling.values())
        for task in dialing:
            task.cancel()
        if dialing:
            await asyncio.wait(dialing)
        for connection in chain(*self._open.values(), self._leaving):
            connection.close()
        self._open.clear()
        self._leaving.clear()


def is_full(connection: Connection) -> bool:
    """Return whether a new call would have to wait until an open call has ended."""
    engine = connection.engine
    return len(engine.streams) + len(engine.waiting) >= max(engine.max_streams, 1)


def _close_if_idle(connection: Connection) -> bool:
    if connection.engine.streams and not connection.engine.closed:
        return False
    connection.close()
    return True
