"""Failover: tries the members one after another on behalf of one call.

A member that cannot be reached is marked unavailable for a while, for all clients.
"""

import asyncio
from collections.abc import Callable

from petcd.client.aio.connection import Connection
from petcd.client.errors import ClientError, Unavailable
from petcd.proxy.member_connections import MemberConnections, is_full
from petcd.proxy.upstreams import Upstreams

RESPONSE_TIMEOUT_S = 5.0


class Route:
    """The failover state of one forwarded call: the members to which the proxy has not yet tried to
    send it."""

    __slots__ = ("_connection", "_connections", "_left", "_tried", "_upstreams", "url")

    def __init__(
        self,
        upstreams: Upstreams,
        connections: MemberConnections,
        client: str,
        *,
        last: str = "",
    ) -> None:
        """`last` is the URL of a member to try only if no other member responds."""
        order = upstreams.order_for(client)
        if last:
            order.sort(key=lambda url: url == last)
        self._upstreams = upstreams
        self._connections = connections
        self._left = order[::-1]
        self._tried = 0
        self._connection: Connection | None = None  # of the current attempt
        self.url = ""
        """The URL of the member that is being tried."""

    def next(self, found: Callable[[Connection], None], over: Callable[[str], None]) -> None:
        """Call `found` with a connection to the next reachable member. If no member is left, call
        `over` with an error message."""
        previous, self._connection = self._connection, None
        if previous is not None and previous.engine.is_exhausted:
            # Other calls took the last stream IDs, so this member has not failed.
            self._left.append(self.url)
            self._tried -= 1
        if not self._left:
            none = "zero endpoints currently available"
            over(f"unable to get response from {self._tried} endpoint(s)" if self._tried else none)
            return
        url = self.url = self._left.pop()
        self._tried += 1
        connection = self._connection = self._connections.usable(url)
        if connection is not None:
            found(connection)
            return

        def dialled(dialing: asyncio.Task[Connection]) -> None:
            if dialing.cancelled():
                return
            fault = dialing.exception()
            if fault is not None:
                self._upstreams.failed(url, str(fault) or type(fault).__name__)
                self.next(found, over)
            elif is_full(dialing.result()):  # Other calls took the streams, so dial again.
                self._left.append(url)
                self._tried -= 1
                self.next(found, over)
            else:
                self._connection = dialing.result()
                found(self._connection)

        self._connections.dial(url).add_done_callback(dialled)


async def read_from_any(
    upstreams: Upstreams, connections: MemberConnections, path: bytes, request: bytes
) -> bytes:
    """Send a read that the proxy itself needs to each member in order, and return the first
    successful response.

    Raises ClientError if every member fails.
    """
    last: ClientError = Unavailable("no endpoint is available")
    for url in upstreams.available():
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                connection = await connections.connected(url)
                return await connection.unary(path, request)
        except ClientError as error:
            last = error
        except OSError as error:  # Includes TimeoutError.
            upstreams.failed(url, str(error) or type(error).__name__)
            last = Unavailable(f"{url}: {str(error) or type(error).__name__}")
    raise last
