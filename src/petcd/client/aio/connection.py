"""One connection for asyncio, shared by any number of calls.

```
await connection.unary(path, request, timeout_s)        -> response bytes, or ClientError
stream = connection.stream(path)
stream.send(message); await stream.receive(timeout_s)   -> message, None at the end, or ClientError
```

Under it is the sans-IO engine on a transport, which proxies use directly:

```
  engine.open, call.send ... -> on_output -> one write a turn, more for many calls
  data_received -> engine.receive -> callbacks of the calls
```

A connection with open calls that hears nothing for `KEEPALIVE_S` pings, and counts as lost when
nothing comes back for `KEEPALIVE_TIMEOUT_S`: a server that hangs is found out like one that is
gone. Choosing endpoints and opening another connection is the channel's business.
"""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import cast

from petcd.client.dialing import DialError, DialTimeout, error_text
from petcd.client.endpoint import AddressError, Endpoint, split_host_port
from petcd.client.errors import CONTEXT_DEADLINE, DeadlineExceeded, error_of, raise_end
from petcd.client.methods import USER_AGENT, Metadata
from petcd.client.tls import ClientTls, text_of
from petcd.transport.dialing import Dialer, race
from petcd.transport.grpc_status import DEADLINE_EXCEEDED
from petcd.transport.http2.client import Http2ClientEngine
from petcd.transport.http2.client_call import ClientCall

KEEPALIVE_S = 10.0
"""Shortest interval that grpc-go's clients allow themselves; servers punish one below 5 s."""
KEEPALIVE_TIMEOUT_S = 10.0
KEPT_BYTES_MAX = 4 << 20
"""Bytes of a stream's messages that wait to be taken before the server is held back."""
GOODBYE_S = 0.5
"""So long the last bytes may take when a connection is closed."""
LOOK_PAUSE_S = 2e-6
"""For each open call a deadline may be found out so much later, which bounds the work of looking:
10 ms with 5,000 calls."""
SOCKET_BUFFER_BYTES = 256 << 10
"""Unsent bytes beyond this make the engine hold streams back."""
PIECES_MAX = 256
"""Output of about 64 calls: it leaves before the turn ends, so that the server begins with them
while more are made."""


class Connection(asyncio.Protocol):
    """Made by `connect`. `endpoint` and `era` are the channel's notes."""

    def __init__(
        self,
        engine: Http2ClientEngine,
        *,
        keepalive_s: float = KEEPALIVE_S,
        keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S,
    ) -> None:
        self.engine = engine
        self.endpoint: Endpoint | None = None
        self.era = 0
        self._keepalive_s = keepalive_s
        self._keepalive_timeout_s = keepalive_timeout_s
        self.is_left = False
        self.pings_idle = False
        """Whether silence is looked into while no calls are open; servers of etcd forbid it."""
        self._gone: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._paused = False
        self._heard_at = 0.0
        self.greeted: asyncio.Future[None] = self._loop.create_future()
        """Done when the server has sent something, which it does without being asked."""
        self._pinged = False
        self._timer: asyncio.TimerHandle | None = None
        self._look: asyncio.TimerHandle | None = None
        self._look_at = inf
        """When deadlines are looked at next."""
        self._look_from = 0.0
        """Not before."""
        engine.on_output = self._schedule

    @property
    def usable(self) -> bool:
        """Whether a new call can be made."""
        return not self.engine.closed and self.engine.goaway is None

    # -- calls -------------------------------------------------------------------------------------

    async def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
    ) -> bytes:
        """The response's bytes. Raises ClientError; DeadlineExceeded is local when time is up."""
        engine = self.engine
        call = engine.unary(path, request, metadata, timeout_s)
        if len(engine.out) >= PIECES_MAX:
            self.flush()
        if call.status is None:
            if timeout_s is not None:  # one timer serves all: most calls end before it
                call.until = self._loop.time() + timeout_s
                if call.until < self._look_at:
                    self._look_later(call.until)
            call.waiter = asyncio.Future(loop=self._loop)
            try:
                await call.waiter
            except asyncio.CancelledError:
                call.cancel()
                raise
            finally:
                if self.is_left:
                    self.leave()
        if call.status == 0 and call.messages:
            return call.messages[0]
        if call.status == DEADLINE_EXCEEDED and call.cancelled:
            raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
        raise_end(call)
        raise error_of(13, "server closed the stream without an answer")

    def _look_later(self, when: float) -> None:
        if self._look is not None:
            self._look.cancel()
        self._look_at = max(when, self._look_from)
        self._look = self._loop.call_at(self._look_at, self._end_late)

    def _end_late(self) -> None:
        """Cancel the calls whose time is up, and come again for the next."""
        now = self._loop.time()
        calls = [*self.engine.streams.values(), *self.engine.waiting]
        first = inf
        for call in calls:
            assert isinstance(call, ClientCall)
            if call.until > now:
                first = min(first, call.until)
            else:
                call.cancel(DEADLINE_EXCEEDED, CONTEXT_DEADLINE)
        self._look, self._look_at = None, inf
        self._look_from = now + len(calls) * LOOK_PAUSE_S
        if first < inf:
            self._look_later(first)

    def stream(self, path: bytes, metadata: Metadata = ()) -> Stream:
        """A stream both sides may write to."""
        return Stream(self, self.engine.open(path, metadata))

    def leave(self) -> None:
        """Close once the last call has ended; others may still be under way."""
        self.is_left = True
        if not self.engine.streams and not self.engine.waiting:
            self.close()

    # -- the socket --------------------------------------------------------------------------------

    def flush(self) -> None:
        """Write what the engine has, as long as the socket takes it."""
        transport = self._transport
        if transport is None:
            return
        while not self._paused:
            data = self.engine.take_output()
            if not data:
                break
            transport.write(data)
        if self.engine.closed:
            transport.close()

    def close(self) -> None:
        """Say goodbye and close; open calls end."""
        if not self.engine.closed:
            self.engine.finish()
        self.flush()

    async def end(self) -> None:
        """Close, and wait until the socket is closed, too; a peer that takes nothing is left."""
        self.close()
        if self._transport is not None:
            await asyncio.wait([self._gone], timeout=GOODBYE_S)
        if self._transport is not None:
            self._transport.abort()
            await self._gone

    # -- asyncio's callbacks ---------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=SOCKET_BUFFER_BYTES)
        self._heard_at = self._loop.time()
        self._timer = self._loop.call_later(self._keepalive_s, self._check_silence)
        self.flush()

    def data_received(self, data: bytes) -> None:
        self._heard_at = self._loop.time()
        self._pinged = False
        if not self.greeted.done():
            self.greeted.set_result(None)
        self.engine.receive(data, self._heard_at)
        self.flush()

    def pause_writing(self) -> None:
        self._paused = True
        self.engine.pause_writing()

    def resume_writing(self) -> None:
        self._paused = False
        self.engine.resume_writing()
        self._schedule()  # asyncio is amid a write: one that fails here would end it twice

    def connection_lost(self, exc: Exception | None) -> None:
        for timer in (self._timer, self._look):
            if timer is not None:
                timer.cancel()
        self._look, self._look_at = None, inf
        reason = "EOF" if exc is None else text_of(exc)
        self._transport = None
        if not self._gone.done():
            self._gone.set_result(None)
        if not self.greeted.done():
            self.greeted.set_exception(_Silent(f"error reading from server: {reason}"))
        self.engine.connection_lost(f"error reading from server: {reason}")

    # -- the turn and time -------------------------------------------------------------------------

    def _schedule(self) -> None:
        self._loop.call_soon(self.flush)

    def _check_silence(self) -> None:
        silent_s = self._loop.time() - self._heard_at
        wait_s = self._keepalive_s - silent_s
        is_idle = not self.engine.streams and not self.pings_idle
        if is_idle or silent_s < self._keepalive_s:
            wait_s = max(wait_s, self._keepalive_s / 2)
        elif not self._pinged:
            self._pinged = True
            self.engine.ping()
            wait_s = self._keepalive_timeout_s
        else:
            self._give_up()
            return
        self._timer = self._loop.call_later(wait_s, self._check_silence)

    def _give_up(self) -> None:
        transport = self._transport
        self.engine.connection_lost("keepalive ping failed to receive ACK within timeout")
        if transport is not None:
            transport.abort()


class Stream:
    """One streaming call. When its messages are not taken the server has to wait."""

    __slots__ = ("_kept_bytes", "_waiter", "call", "connection")

    def __init__(self, connection: Connection, call: ClientCall) -> None:
        self.connection = connection
        self.call = call
        self._kept_bytes = 0
        self._waiter: asyncio.Future[None] | None = None
        call.on_message = self._came
        call.on_end = self.interrupt

    def send(self, message: bytes, last: bool = False) -> None:
        """Queue a message; it leaves at the end of the turn."""
        self.call.send(message, last)

    async def ready(self, timeout_s: float | None = None) -> bool:
        """Wait for a message or the end, one task at a time; False when there is neither in time or
        `interrupt` was called."""
        if not self.call.messages and self.call.status is None:
            loop = asyncio.get_running_loop()
            assert self._waiter is None, "another task waits for this stream"
            self._waiter = loop.create_future()
            timer = None if timeout_s is None else loop.call_later(timeout_s, self.interrupt)
            try:
                await self._waiter
            finally:
                self._waiter = None
                if timer is not None:
                    timer.cancel()
        return bool(self.call.messages) or self.call.status is not None

    async def receive(self, timeout_s: float | None = None) -> bytes | None:
        """The next message, None when the stream ended well.

        Raises ClientError when it ended otherwise, DeadlineExceeded (local) when nothing came in
        time; the stream stays open then.
        """
        if not await self.ready(timeout_s):
            raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
        message = self.take()
        if message is None:
            self.ended()
        return message

    def _came(self, message: bytes) -> None:
        self.call.messages.append(message)
        self._kept_bytes += len(message)
        if self._kept_bytes > KEPT_BYTES_MAX and not self.call.read_paused:
            self.call.pause_reading()
        self.interrupt()

    def take(self) -> bytes | None:
        """A message that is there already, without waiting."""
        if not self.call.messages:
            return None
        message = self.call.messages.popleft()
        self._kept_bytes -= len(message)
        if self.call.read_paused and self._kept_bytes < KEPT_BYTES_MAX // 2:
            self.call.resume_reading()
        return message

    def ended(self) -> bool:
        """Whether the server ended the stream; raises ClientError if not with success."""
        if self.call.status is None:
            return False
        raise_end(self.call)
        return True

    def interrupt(self) -> None:
        """Whoever waits for the stream goes on."""
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def cancel(self) -> None:
        """Give the stream up, ended or not: nothing more comes, and nobody waits for it."""
        self.call.cancel()
        if self.connection.is_left:
            self.connection.leave()


async def connect_any(
    endpoints: Sequence[Endpoint],
    *,
    until: float | None,
    dialer: Dialer,
    tls: ClientTls | None,
    keepalive_s: float,
    keepalive_timeout_s: float,
) -> Connection:
    """A connection to whichever endpoint speaks first; each has a small head start of the next.

    `until` is a time of `time.monotonic`, None for ever. Raises DialTimeout or DialError.
    """
    last = DialError()

    async def attempt(endpoint: Endpoint) -> Connection:
        nonlocal last
        assert tls is not None or not endpoint.tls, endpoint.text  # never in plain text instead
        try:
            connection = await connect(
                endpoint,
                USER_AGENT,
                None,
                dialer,
                tls if endpoint.tls else None,
                keepalive_s=keepalive_s,
                keepalive_timeout_s=keepalive_timeout_s,
            )
        except (OSError, AddressError) as error:
            last = _dial_error(endpoint, error)
            raise last from None
        connection.endpoint = endpoint
        return connection

    timeout_s = None if until is None else until - time.monotonic()
    try:
        async with asyncio.timeout(timeout_s):
            return await race([partial(attempt, endpoint) for endpoint in endpoints])
    except TimeoutError:
        raise DialTimeout(str(last), in_handshake=last.in_handshake) from None


def _dial_error(endpoint: Endpoint, error: OSError | AddressError) -> DialError:
    """In Go's words, as the blocking client says it."""
    if isinstance(error, _HandshakeFailed):
        return DialError(str(error), in_handshake=True)
    if isinstance(error, _Silent):
        return DialError(str(error), connected=True)
    if isinstance(error, AddressError):
        return DialError(f"dial tcp: {error}")
    if isinstance(error, socket.gaierror):
        host = split_host_port(endpoint.address)[0]
        return DialError(f"dial tcp: lookup {host}: no such host")
    reason = error_text(error.errno) if error.errno else str(error)
    return DialError(f"dial {endpoint.network} {endpoint.address}: connect: {reason}")


class _Silent(ConnectionResetError):
    """The connection ended before the server had said anything."""


class _HandshakeFailed(ConnectionError):
    def __str__(self) -> str:
        return f"authentication handshake failed: {self.args[0]}"


async def connect(
    endpoint: Endpoint,
    user_agent: bytes,
    timeout_s: float | None,
    dialer: Dialer,
    tls: ClientTls | None = None,
    *,
    keepalive_s: float = KEEPALIVE_S,
    keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S,
) -> Connection:
    """Dial an endpoint, with TLS if `tls` is given, and wait until it speaks: the kernel takes
    connections for a process that hangs, too. Raises OSError (TimeoutError when it stays silent)
    and AddressError."""
    engine = Http2ClientEngine(authority=endpoint.authority.encode(), user_agent=user_agent)

    def make() -> Connection:
        return Connection(
            engine,
            keepalive_s=keepalive_s,
            keepalive_timeout_s=keepalive_timeout_s,
        )

    async with asyncio.timeout(timeout_s):
        connection = await _dial(endpoint, make, dialer, tls)
        try:
            await connection.greeted
        except BaseException:
            connection.close()
            raise
    return connection


async def _dial(
    endpoint: Endpoint,
    make: Callable[[], Connection],
    dialer: Dialer,
    tls: ClientTls | None,
) -> Connection:
    loop = asyncio.get_running_loop()
    context, name = (None, None) if tls is None else (tls.context, tls.name_of(endpoint))
    sock = None
    if endpoint.network != "unix":
        sock = await dialer.dial(*_host_and_port(endpoint.address))
    try:
        if sock is None:
            _, made = await loop.create_unix_connection(
                make, endpoint.address, ssl=context, server_hostname=name
            )
        else:
            _, made = await loop.create_connection(
                make, sock=sock, ssl=context, server_hostname=name
            )
    except OSError as error:
        if tls is None:
            raise
        why = tls.reason(error, endpoint)
        raise _HandshakeFailed(why) from None
    return made


def _host_and_port(address: str) -> tuple[str, int]:
    host, port = split_host_port(address)
    if not port.isdigit():
        raise AddressError(f"lookup tcp/{port}: unknown port")
    return host or "localhost", int(port)
