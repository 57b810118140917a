"""Maintains one HTTP/2 connection to each member, shared by all calls to that member.

A connection is opened on first use and replaced when it is lost, receives GOAWAY or has no stream
IDs left. The connection to a removed member stays open until its last call ends.
"""

import asyncio
from collections.abc import Collection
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
        self._open: dict[str, Connection] = {}
        self._dialling: dict[str, asyncio.Task[Connection]] = {}
        self._leaving: list[Connection] = []

    def usable(self, url: str) -> Connection | None:
        """Return the connection to a member, or None if there is none that accepts new calls."""
        connection = self._open.get(url)
        if connection is not None and connection.usable:
            return connection
        return None

    def dial(self, url: str) -> asyncio.Task[Connection]:
        """Return the task that connects to a member, starting the task if needed. Awaiting the task
        may raise OSError."""
        task = self._dialling.get(url)
        if task is None:
            task = asyncio.get_running_loop().create_task(self._dial(url))
            self._dialling[url] = task
        return task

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
        before = self._open.pop(url, None)
        if before is not None:
            self._leave(before)
        self._open[url] = connection
        return connection

    def keep_only(self, urls: Collection[str]) -> None:
        """Close the connections to members that are not in `urls`, once they are idle."""
        for url in [url for url in self._open if url not in urls]:
            self._leave(self._open.pop(url))
        self._leaving = [each for each in self._leaving if not _close_if_idle(each)]

    def _leave(self, connection: Connection) -> None:
        self._leaving = [each for each in (*self._leaving, connection) if not _close_if_idle(each)]

    async def stop(self) -> None:
        """Cancel all connection attempts and close all connections."""
        dialing = list(self._dialling.values())
        for task in dialing:
            task.cancel()
        if dialing:
            await asyncio.wait(dialing)
        for connection in (*self._open.values(), *self._leaving):
            connection.close()
        self._open.clear()
        self._leaving.clear()


def _close_if_idle(connection: Connection) -> bool:
    if connection.engine.streams and not connection.engine.closed:
        return False
    connection.close()
    return True
