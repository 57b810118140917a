"""The connection pool of an asyncio channel: all requests share one connection.

Concurrent requests also share one connection attempt. A client that is used from another event
loop, or from a forked child, opens a new connection and sends nothing on the old ones.
"""

from collections.abc import Awaitable, Callable

from petcd.client.aio.connection import Connection
from petcd.client.aio.io import Event, Io, Job

Dial = Callable[[float | None, Callable[[], bool]], Awaitable[Connection]]
"""Opens a connection before a deadline (None for no deadline). The second argument is a function
that returns False once the connection is no longer wanted."""
WANTED_CHECK_S = 0.1
"""How often a request that waits for a connection checks whether the connection is still wanted."""


class Pool:
    """Holds the connection that all requests share.

    `generation` increases on each failover. Connections of an earlier generation get no new
    requests.
    """

    def __init__(self, io: Io) -> None:
        self.generation = 0
        self._io = io
        self._current: Connection | None = None
        self._open: list[Connection] = []
        """All open connections. This includes connections that no longer get new requests but still
        have requests in flight."""
        self._dialling: _Dialling | None = None
        self._home: object = None

    def take(self) -> Connection | None:
        """Return the current connection, which may be broken, or None if there is none."""
        home = self._io.home()
        if home != self._home:
            self._home, self._current, self._dialling, self._open = home, None, None, []
        return self._current

    def give(self, connection: Connection) -> None:
        """Return a connection to the pool after a request. This does nothing here, because all
        requests share the connection. The method exists for the blocking client's pool."""

    def interrupted(self, connection: Connection) -> None:
        """Handle the cancellation of a request on `connection`. This does nothing here, because the
        connection stays usable for the other requests."""

    def drop(self, connection: Connection) -> None:
        """Stop using a connection for new requests. Requests in flight continue."""
        if connection is self._current:
            self._current = None
        connection.leave()
        self._open = [each for each in self._open if not each.engine.closed]

    async def dial(
        self, make: Dial, until: float | None, wanted: Callable[[], bool]
    ) -> Connection | None:
        """Open a connection with `make`, or wait for the attempt that another request has already
        started. Return the connection, or None if the deadline `until` passes first or
        `wanted()` becomes false."""
        dialing = self._dialling
        if dialing is None or dialing.is_given_up:
            dialing = self._dialling = _Dialling(self._io, self._done)
            dialing.start(make)
        return await dialing.wait(until, wanted)

    def _done(self, dialing: _Dialling, connection: Connection | None) -> None:
        if dialing is self._dialling:
            self._dialling = None
        if connection is not None:
            self._current = connection
            self._open.append(connection)

    async def close(self) -> None:
        """Close all connections, which fails the requests in flight."""
        # `take` is called for its side effect: it forgets connections that belong to another
        # process or event loop, so that they are not closed here.
        self.take()
        if self._dialling is not None:
            await self._dialling.end()
        self._current = None
        for connection in self._open:
            await connection.end()
        self._open.clear()


class _Dialling:
    """A connection attempt that concurrent requests share. The attempt is cancelled when no request
    is waiting for it any longer."""

    def __init__(self, io: Io, done: Callable[[_Dialling, Connection | None], None]) -> None:
        self._io = io
        self._done = done
        self._ended: Event = io.event()
        self._job: Job | None = None
        self._made: Connection | None = None
        self._error: BaseException | None = None
        self._waiting = 0
        self.is_given_up = False
        """Whether this connection attempt has been cancelled. If so, a new request cannot wait for
        this attempt and must start another."""

    def start(self, make: Dial) -> None:
        """Start connecting in the background."""

        async def run() -> None:
            try:
                self._made = await make(None, lambda: True)
            except Exception as error:
                self._error = error
            finally:
                self._done(self, self._made)
                self._ended.set()

        self._job = self._io.spawn(run)

    async def wait(self, until: float | None, wanted: Callable[[], bool]) -> Connection | None:
        """Wait for the connection. Return None on timeout, or if the attempt was cancelled."""
        self._waiting += 1
        try:
            last = float("inf") if until is None else until
            while wanted() and not self._ended.is_set() and self._io.now() < last:
                await self._ended.wait(min(last, self._io.now() + WANTED_CHECK_S))
        finally:
            self._waiting -= 1
            if not self._waiting and not self._ended.is_set():
                self.cancel()
        if self._error is not None:
            raise self._error
        return self._made

    def cancel(self) -> None:
        """Cancel the attempt."""
        assert self._job is not None
        self.is_given_up = True
        self._job.cancel()

    async def end(self) -> None:
        """Cancel the attempt and wait for its task to finish."""
        self.cancel()
        assert self._job is not None
        await self._job.join()
