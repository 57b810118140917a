"""A gRPC stream to the cluster that reconnects, to another member if necessary, whenever it is
lost.

```
  connect -> opened -> received ... -> lost -.
     ^                                       |
     '------ next member, with backoff ------'
```

The stream does not replay requests. The object that uses it (a `StreamOwner`) must resend them in
its `opened` callback. An error that every member would return, such as an invalid token or an
unknown service, ends the stream permanently.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Protocol

from petcd.client.aio.connection import Connection
from petcd.proxy.member_connections import MemberConnections
from petcd.proxy.upstreams import Upstreams
from petcd.transport.grpc_status import CANCELLED, INTERNAL, UNAVAILABLE, UNKNOWN
from petcd.transport.hpack import Field
from petcd.transport.http2.client_call import ClientCall
from petcd.wire.codec import DecodeError

NO_LEADER = "etcdserver: no leader"
RETRIED = frozenset((CANCELLED, INTERNAL, UNAVAILABLE, UNKNOWN))
"""The gRPC status codes after which the stream reconnects. A member ends a stream with one of these
codes when it shuts down or has no leader."""
WAIT_S_MIN, WAIT_S_MAX = 0.05, 1.0
"""The minimum and maximum backoff, in seconds. After failing on every member, the stream waits for
the backoff before it tries them again. The backoff doubles each time, and is reset when a member
responds."""


class StreamOwner(Protocol):
    """The callbacks of the object that uses the stream."""

    def opened(self) -> None:
        """A new stream is open; the owner must resend its requests."""
        ...

    def received(self, message: bytes) -> None:
        """Handle a response message from the member."""
        ...

    def lost(self) -> None:
        """The stream has ended and will be reopened."""
        ...

    def unavailable(self, reason: str) -> None:
        """Every member was tried without success; the stream keeps retrying.

        `reason` is `NO_LEADER` if any member reported that, and otherwise the last error.
        """
        ...

    def failed(self, code: int, details: str) -> None:
        """The stream has failed permanently with this status."""
        ...


class ReconnectingStream:
    """A gRPC stream that reconnects whenever it is lost. The constructor starts connecting, so it
    requires a running event loop.

    `preferred` is the URL of the member to try first.
    """

    def __init__(
        self,
        *,
        upstreams: Upstreams,
        connections: MemberConnections,
        path: bytes,
        metadata: Sequence[Field],
        preferred: str,
        owner: StreamOwner,
    ) -> None:
        self._upstreams = upstreams
        self._connections = connections
        self._path = path
        self._metadata = metadata
        self._preferred = preferred
        self._owner = owner
        self._call: ClientCall | None = None
        self._has_served = False
        self._reason = "no endpoint is available"
        self._task = asyncio.get_running_loop().create_task(self._run())

    def send(self, message: bytes) -> None:
        """Send a request message. The stream's owner may call this method only after its `opened`
        callback and before its `lost` callback."""
        assert self._call is not None
        self._call.send(message)

    def close(self) -> None:
        """Close the stream. The owner receives no further callbacks."""
        self._task.cancel()
        if self._call is not None:
            self._call.on_message = self._call.on_end = None
            self._call.cancel()

    async def _run(self) -> None:
        wait_s = WAIT_S_MIN
        while True:
            self._has_served = is_leaderless = False
            for url in self._order():
                connection = await self._connection(url)
                if connection is None:
                    continue
                call = await self._use(connection)
                if call.status not in RETRIED:
                    self._owner.failed(call.status or UNKNOWN, call.details)
                    return
                self._reason = call.details
                is_leaderless = is_leaderless or call.details == NO_LEADER
                if self._has_served:
                    break
            if self._has_served:
                wait_s = WAIT_S_MIN
            else:
                self._owner.unavailable(NO_LEADER if is_leaderless else self._reason)
            await asyncio.sleep(wait_s)
            wait_s = min(2 * wait_s, WAIT_S_MAX)

    def _order(self) -> list[str]:
        """Return all members' URLs in the order to try them. Members that failed recently come
        last, but are included because they may have recovered."""
        available = self._upstreams.available()
        return sorted(
            self._upstreams.urls, key=lambda url: (url not in available, url != self._preferred)
        )

    async def _connection(self, url: str) -> Connection | None:
        try:
            return await self._connections.connected(url)
        except OSError as error:
            self._reason = str(error) or type(error).__name__
            self._upstreams.failed(url, self._reason)
            return None

    async def _use(self, connection: Connection) -> ClientCall:
        """Open the stream on a connection and return the call once it has ended."""
        ended = asyncio.get_running_loop().create_future()
        call = self._call = connection.engine.open(self._path, self._metadata)
        call.on_message = self._received
        call.on_end = partial(ended.set_result, None)
        self._owner.opened()
        # If the connection was already closing, the call has ended and there is nothing to wait
        # for.
        if call.status is None:
            await ended
        self._call = None
        self._owner.lost()
        return call

    def _received(self, message: bytes) -> None:
        self._has_served = True
        try:
            self._owner.received(message)
        except DecodeError as error:
            assert self._call is not None
            self._call.cancel(INTERNAL, f"cannot decode the member's response: {error}")
