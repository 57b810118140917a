"""One asyncio connection, shared by any number of calls.

```
await connection.unary(path, request, timeout_s)        -> response bytes, or ClientError
stream = connection.stream(path)
stream.send(message); await stream.receive(timeout_s)   -> message, None at the end, or ClientError
```

`Connection` connects the sans-IO HTTP/2 engine to an asyncio transport. petcd's proxies bypass
`unary` and `stream`, and open calls on `Connection.engine` directly. Data flows between the engine
and the socket as follows:

```
  engine.open, call.send ... -> on_output -> one write per loop iteration, more for many calls
  data_received -> engine.receive -> callbacks of the calls
```

A connection with open calls sends a ping after `KEEPALIVE_S` without data from the server, and
counts as lost if still nothing arrives within `KEEPALIVE_TIMEOUT_S` of the ping. A hung server is
thus detected like a dead server. `Connection.check_liveness` makes that detection faster. Choosing
an endpoint and reconnecting are left to `Channel`.
"""

import asyncio
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import cast

from petcd.base.go_text.numbers import is_digits
from petcd.client.dialing import DialError, DialTimeout, error_text
from petcd.client.endpoint import AddressError, Endpoint, split_host_port
from petcd.client.errors import (
    CONTEXT_DEADLINE,
    ClientError,
    DeadlineExceeded,
    Unavailable,
    error_of,
    raise_end,
)
from petcd.client.liveness import (
    CHECK_S,
    SILENCE_S,
    UNRESPONSIVE,
    Check,
    Liveness,
    unacknowledged_bytes,
)
from petcd.client.methods import USER_AGENT, Metadata
from petcd.client.tls import ClientTls, text_of
from petcd.transport.dialing import Dialer, race
from petcd.transport.http2.client import Http2ClientEngine
from petcd.transport.http2.client_call import ClientCall

KEEPALIVE_S = 10.0
"""Seconds without data from the server before a keepalive ping is sent. This is the shortest
interval that grpc-go clients allow. By default, servers close a connection whose client pings more
often than every 5 s."""
KEEPALIVE_TIMEOUT_S = 10.0
UNREAD_BYTES_MAX = 4 << 20
"""If the application leaves more than this many received bytes of a stream unread, HTTP/2 flow
control stops the server from sending more on that stream."""
CLOSE_TIMEOUT_S = 0.5
"""How long a closing connection may take to send its last bytes."""
SCAN_DELAY_S = 2e-6
"""Limits how often a connection scans its open calls for expired deadlines. The minimum interval
between two scans is this many seconds multiplied by the number of open calls: for example, 10 ms
with 5,000 calls. One timer per connection triggers the scans."""
SOCKET_BUFFER_BYTES = 256 << 10
"""If the transport buffers more than this many unsent bytes, the HTTP/2 engine stops producing
output for its streams until the buffer drains."""
PENDING_CHUNKS_MAX = 256
"""Output is normally written once per event loop iteration. As soon as this many chunks of output
are pending (about 64 calls), they are written early, so that the server can start on these calls
while the client creates more."""


class Connection(asyncio.Protocol):
    """An HTTP/2 connection, created by `connect`.

    The channel that uses the connection sets two attributes: `endpoint` is the endpoint that was
    dialed, and `generation` is the connection pool's failover count at that time.
    """

    def __init__(
        self,
        engine: Http2ClientEngine,
        *,
        keepalive_s: float = KEEPALIVE_S,
        keepalive_timeout_s: float = KEEPALIVE_TIMEOUT_S,
    ) -> None:
        self.engine = engine
        self.endpoint: Endpoint | None = None
        self.generation = 0
        self._keepalive_s = keepalive_s
        self._keepalive_timeout_s = keepalive_timeout_s
        self.is_left = False
        self.pings_idle = False
        """Whether to send keepalive pings even while no calls are open. etcd servers do not allow
        pings on an idle connection. The gRPC proxy enables them with `--permit-without-stream`."""
        self._gone: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._paused = False
        self._received_at = 0.0
        self.greeted: asyncio.Future[None] = self._loop.create_future()
        """Completes when the server's first bytes arrive. An HTTP/2 server sends its SETTINGS frame
        without waiting for a request."""
        self._pinged = False
        self._timer: asyncio.TimerHandle | None = None
        self._scan: asyncio.TimerHandle | None = None
        self._scan_at = inf
        """The event loop time of the next scan for calls whose deadline has passed."""
        self._scan_not_before = 0.0
        """The next deadline scan must not run before this event loop time, even if a deadline
        passes earlier. This limits how often scans run."""
        self._written_bytes = 0
        self.tolerant: set[ClientCall] = set()
        """The calls that stay open when the server does not respond to pings."""
        self._liveness: Liveness | None = None
        self._liveness_timer: asyncio.TimerHandle | None = None
        """Runs only while the connection waits for the server."""
        self._waiting_since = 0.0
        engine.on_output = self._schedule

    @property
    def usable(self) -> bool:
        """Whether a new call can be made."""
        engine = self.engine
        return not (engine.closed or engine.goaway or self.is_left or engine.is_exhausted)

    # -- calls -------------------------------------------------------------------------------------

    async def unary(
        self,
        path: bytes,
        request: bytes,
        timeout_s: float | None = None,
        metadata: Metadata = (),
        check: Check | None = None,
    ) -> bytes:
        """Make a unary call and return the encoded response.

        Raises ClientError: DeadlineExceeded with `local=True` if `timeout_s` passes first.
        """
        engine = self.engine
        call = engine.unary(path, request, metadata, timeout_s)
        if len(engine.out) >= PENDING_CHUNKS_MAX:
            self.flush()
        if call.status is None:
            began = now = self._loop.time()
            until = inf if timeout_s is None else now + timeout_s
            try:
                while True:
                    call.until = until if check is None else min(until, now + CHECK_S)
                    if call.until < self._scan_at:  # one shared timer: most calls finish before it
                        self._schedule_scan(call.until)
                    call.waiter = asyncio.Future(loop=self._loop)
                    await call.waiter
                    if call.status is not None:
                        break
                    if check is None or (now := self._loop.time()) >= until:
                        raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
                    check(now - began)
            except asyncio.CancelledError, ClientError:
                call.cancel()
                raise
            finally:
                if self.is_left:
                    self.leave()
        if call.status == 0 and call.messages:
            return call.messages[0]
        raise_end(call)
        raise error_of(13, "server closed the stream without a response")

    def _schedule_scan(self, when: float) -> None:
        if self._scan is not None:
            self._scan.cancel()
        self._scan_at = max(when, self._scan_not_before)
        self._scan = self._loop.call_at(self._scan_at, self._wake_due)

    def _wake_due(self) -> None:
        """Wake the calls whose deadline or check is due, and schedule the next scan."""
        now = self._loop.time()
        calls = [*self.engine.streams.values(), *self.engine.waiting]
        first = inf
        for call in calls:
            assert isinstance(call, ClientCall)
            if call.until > now:
                first = min(first, call.until)
            elif call.waiter is not None and not call.waiter.done():
                call.waiter.set_result(None)
        self._scan, self._scan_at = None, inf
        self._scan_not_before = now + len(calls) * SCAN_DELAY_S
        if first < inf:
            self._schedule_scan(first)

    def stream(self, path: bytes, metadata: Metadata = ()) -> Stream:
        """Open a bidirectional stream."""
        return Stream(self, self.engine.open(path, metadata))

    def leave(self) -> None:
        """Close the connection when its last open call has ended."""
        self.is_left = True
        if not self.engine.streams and not self.engine.waiting:
            self.close()

    # -- the socket --------------------------------------------------------------------------------

    def flush(self) -> None:
        """Write the engine's output until the socket is full."""
        transport = self._transport
        if transport is None:
            return
        while not self._paused:
            data = self.engine.take_output()
            if not data:
                break
            self._written_bytes += len(data)
            transport.write(data)
        if self.engine.closed:
            transport.close()

    def close(self) -> None:
        """Send GOAWAY and close the connection, without waiting for open calls to complete."""
        if not self.engine.closed:
            self.engine.finish()
        self.flush()

    async def end(self) -> None:
        """Close the connection, and wait until the socket is closed. Abort the socket if that takes
        longer than `CLOSE_TIMEOUT_S`, which happens if the server has stopped reading."""
        self.close()
        if self._transport is not None:
            await asyncio.wait([self._gone], timeout=CLOSE_TIMEOUT_S)
        if self._transport is not None:
            self._transport.abort()
            await self._gone

    # -- asyncio's callbacks ---------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=SOCKET_BUFFER_BYTES)
        self._received_at = self._loop.time()
        self._timer = self._loop.call_later(self._keepalive_s, self._check_keepalive)
        self.flush()

    def data_received(self, data: bytes) -> None:
        self._received_at = self._loop.time()
        self._pinged = False
        if not self.greeted.done():
            self.greeted.set_result(None)
        self.engine.receive(data, self._received_at)
        self.flush()

    def pause_writing(self) -> None:
        self._paused = True
        self.engine.pause_writing()

    def resume_writing(self) -> None:
        self._paused = False
        self.engine.resume_writing()
        # Schedule the flush instead of flushing now, because asyncio calls this method while it is
        # itself writing to the socket. If a write from inside this call failed, asyncio would close
        # the transport twice.
        self._schedule()

    def connection_lost(self, exc: Exception | None) -> None:
        for timer in (self._timer, self._scan, self._liveness_timer):
            if timer is not None:
                timer.cancel()
        self._scan, self._scan_at = None, inf
        reason = "EOF" if exc is None else text_of(exc)
        self._transport = None
        if not self._gone.done():
            self._gone.set_result(None)
        if not self.greeted.done():
            self.greeted.set_exception(_Silent(f"error reading from server: {reason}"))
            self.greeted.exception()  # If the dial was cancelled, asyncio must not log the error.
        self.engine.connection_lost(f"error reading from server: {reason}")

    # -- flushing and keepalive --------------------------------------------------------------------

    def _schedule(self) -> None:
        self._loop.call_soon(self.flush)
        if self._liveness_timer is None and self._liveness is not None:
            self._waiting_since = self._loop.time()
            self._liveness_timer = self._loop.call_later(SILENCE_S, self._check_liveness)

    def check_liveness(self, dial_s: float = 0.0) -> None:
        """From now on, abandon the connection within 3 s if the server is frozen."""
        self._liveness = Liveness(ping=self._probe, upload=self._upload, dial_s=dial_s)
        self._schedule()

    def _probe(self) -> None:
        self.engine.probe()
        self.flush()

    def _upload(self) -> tuple[int, int]:
        assert self._transport is not None
        sock = self._transport.get_extra_info("socket")
        in_kernel = 0 if sock is None else unacknowledged_bytes(sock.fileno())
        return self._written_bytes, self._transport.get_write_buffer_size() + in_kernel

    def _check_liveness(self) -> None:
        assert self._liveness is not None
        now, heard_at = self._loop.time(), self._received_at
        has_calls = bool(self.engine.streams or self.engine.waiting)
        if self._transport is None or not (has_calls or heard_at < self._waiting_since):
            self._liveness_timer = None
        elif self._liveness.check(now, heard_at):
            # The ping's response moves the next check forward, so do not sleep until the timeout.
            wait_s = min(self._liveness.due(heard_at) - now, SILENCE_S)
            self._liveness_timer = self._loop.call_later(max(wait_s, 0.001), self._check_liveness)
        else:
            self._abort_unresponsive(UNRESPONSIVE)

    def _check_keepalive(self) -> None:
        silent_s = self._loop.time() - self._received_at
        wait_s = self._keepalive_s - silent_s
        is_idle = not self.engine.streams and not self.pings_idle
        if is_idle or silent_s < self._keepalive_s:
            wait_s = max(wait_s, self._keepalive_s / 2)
        elif not self._pinged:
            self._pinged = True
            self.engine.ping()
            wait_s = self._keepalive_timeout_s
        else:
            self._abort_unresponsive("keepalive ping failed to receive ACK within timeout")
            return
        self._timer = self._loop.call_later(wait_s, self._check_keepalive)

    def _abort_unresponsive(self, reason: str) -> None:
        if self.tolerant:
            for call in [*self.engine.waiting, *self.engine.streams.values()]:
                if isinstance(call, ClientCall) and call not in self.tolerant:
                    call.cancel(Unavailable.code, reason)
            self.leave()
            return
        transport = self._transport
        self.engine.connection_lost(reason)
        if transport is not None:
            transport.abort()


class Stream:
    """One streaming gRPC call. If the application stops reading the call's messages, HTTP/2 flow
    control eventually stops the server from sending more."""

    __slots__ = ("_unread_bytes", "_waiter", "call", "connection")

    def __init__(self, connection: Connection, call: ClientCall) -> None:
        self.connection = connection
        self.call = call
        self._unread_bytes = 0
        self._waiter: asyncio.Future[None] | None = None
        call.on_message = self._on_message
        call.on_end = self.interrupt

    def send(self, message: bytes, last: bool = False) -> None:
        """Queue a message, which is written at the end of this loop iteration."""
        self.call.send(message, last)

    async def ready(self, timeout_s: float | None = None) -> bool:
        """Wait for a message or the end of the stream. Only one task may wait at a time.

        Returns False after a timeout or a call of `interrupt`.
        """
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
        """Return the next message, or None if the stream ended successfully.

        Raises ClientError if the stream failed. After `timeout_s`, raises DeadlineExceeded with
        `local=True`, and the stream stays open.
        """
        if not await self.ready(timeout_s):
            raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
        message = self.take()
        if message is None:
            self.ended()
        return message

    def _on_message(self, message: bytes) -> None:
        self.call.messages.append(message)
        self._unread_bytes += len(message)
        if self._unread_bytes > UNREAD_BYTES_MAX and not self.call.read_paused:
            self.call.pause_reading()
        self.interrupt()

    def take(self) -> bytes | None:
        """Return a message that has already arrived, or None. Does not wait."""
        if not self.call.messages:
            return None
        message = self.call.messages.popleft()
        self._unread_bytes -= len(message)
        if self.call.read_paused and self._unread_bytes < UNREAD_BYTES_MAX // 2:
            self.call.resume_reading()
        return message

    def ended(self) -> bool:
        """Whether the server has ended the stream. Raises ClientError if the stream failed."""
        if self.call.status is None:
            return False
        raise_end(self.call)
        return True

    def tolerate_silence(self) -> None:
        """Keep this stream open however long the server is silent."""
        self.connection.tolerant.add(self.call)

    def interrupt(self) -> None:
        """Wake the task that waits for this stream."""
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def cancel(self) -> None:
        """Cancel the stream, so that no further messages arrive. It is safe to cancel a stream that
        has already ended."""
        self.call.cancel()
        self.connection.tolerant.discard(self.call)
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
    """Connect to the first endpoint that responds. The attempts run concurrently, but start one
    after another in the order of `endpoints`, with a short delay in between.

    `until` is a deadline on `time.monotonic`, or None. Raises DialTimeout or DialError.
    """
    last = DialError()

    async def attempt(endpoint: Endpoint) -> Connection:
        nonlocal last
        assert tls is not None or not endpoint.tls, endpoint.text  # never fall back to plaintext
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
    """Convert a connection error to a DialError worded like Go's errors, such as `dial tcp
    HOST:PORT: connect: connection refused`. The blocking client uses this wording too."""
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
    """The connection closed before the server sent anything."""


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
    """Dial an endpoint, with TLS if `tls` is given, and wait for the server's first bytes.

    The wait is needed because the kernel accepts connections even for a hung process. Raises
    AddressError and OSError, including TimeoutError if the server stays silent.
    """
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
    if not is_digits(port):
        raise AddressError(f"lookup tcp/{port}: unknown port")
    return host or "localhost", int(port)
