"""An HTTP/1.1 client for requests to members, with a connection pool.

* `fetch` makes a request and returns the whole response, which must be small enough to buffer.
* `open` starts a GET and passes the response to a `ResponseSink` as it arrives, without a timeout.
* `post` sends a body that is produced in chunks.
* `begin` sends a request that is already encoded and returns the connection. The caller handles the
  response and any timeout.

An idle connection is reused for at most `IDLE_MAX_S`, because a peer port closes idle connections
after five seconds. As in etcd, `unix://PATH` and `unixs://PATH` name a Unix socket, even if the
path looks like `127.0.0.1:2380`.

The client follows no redirects and uses no proxies. DNS lookups count toward the dial timeout. For
TLS, pass an `ssl.SSLContext` or a `ClientTls`. A `ClientTls` reloads its certificate files when
they change.
"""

import asyncio
import socket
import ssl
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from time import perf_counter
from urllib.parse import urlsplit

from petcd.transport.dialing import Dialer
from petcd.transport.http import Header
from petcd.transport.http1.connection import Connection, ConnectionLost, ResponseSink, TlsFailed
from petcd.transport.http1.response import ExchangeFailed, MalformedResponse, ResponseHeaders
from petcd.transport.tcp_keepalive import keep_alive
from petcd.transport.tls.contexts import ClientTls, TlsError
from petcd.transport.tls.handshake_errors import reason_of

IDLE_MAX_S = 4.5
"""A pooled connection that has been idle for longer than this many seconds is not reused."""
IDLE_CONNECTIONS_MAX = 128
"""The maximum number of idle connections kept per address.

The limit is high because a member forwards lease renewals to the leader over these connections.
Each connection carries one renewal at a time, and a renewal may take 100 ms if the leader's network
or disk is slow.
"""
RESPONSE_BYTES_MAX = 16 << 20
"""The largest response body that `fetch` and `post` accept. Member lists and errors take only
hundreds of bytes."""
KEEPALIVE_S = 30
"""The TCP keepalive period, as in etcd. Keepalive probes detect a dead peer on a connection that
carries no data for a long time, such as an idle watch."""
SOCKET_BUFFER_BYTES = 256 << 10
"""A sender waits while more than this many bytes of a request body are unsent."""

Address = tuple[str, int, bool]
"""Host, port and whether to use TLS. For a Unix socket, the host is the path and the port is 0."""


class Unreachable(ExchangeFailed):
    """The URL is invalid, or its server does not respond in time."""


class HandshakeStalled(Unreachable):
    """The server's host has accepted a TCP connection, but the TLS handshake has timed out.

    A post-quantum key share or a certificate chain fills a whole packet, unlike a TCP handshake.
    """


class Response:
    """A complete, buffered response, as returned by `fetch` and `post`."""

    __slots__ = ("_head", "body", "duration_s")

    def __init__(self, head: ResponseHeaders, body: bytes, duration_s: float) -> None:
        self._head = head
        self.body = body
        self.duration_s = duration_s
        """The time from sending the request to the end of the response."""

    @property
    def status(self) -> int:
        """The status code."""
        return self._head.status

    def header(self, name: bytes) -> bytes | None:
        """The first value of the header with this lower-case name, or None."""
        return self._head.header(name)


class _BufferingSink:
    """A response sink that buffers the whole body, up to RESPONSE_BYTES_MAX."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.done: asyncio.Future[tuple[ResponseHeaders, bytes]] = loop.create_future()
        self._head: ResponseHeaders | None = None
        self._body = bytearray()

    def head(self, head: ResponseHeaders) -> None:
        self._head = head

    def body(self, data: bytes) -> None:
        self._body += data
        if len(self._body) > RESPONSE_BYTES_MAX:
            self.failed(MalformedResponse("response too long"))

    def end(self) -> None:
        if not self.done.done():
            assert self._head is not None
            self.done.set_result((self._head, bytes(self._body)))

    def failed(self, error: Exception) -> None:
        if not self.done.done():
            self.done.set_exception(error)


class Stream:
    """A GET request in progress. Its response is passed to a `ResponseSink` as it arrives, until
    the caller calls `close`."""

    def __init__(self, client: HttpClient, url: str, request: bytes, sink: ResponseSink) -> None:
        self._client = client
        self._connection: Connection | None = None
        self._sink = sink
        self._task = client.loop.create_task(self._dial(url, request))

    async def _dial(self, url: str, request: bytes) -> None:
        try:
            connection = await self._client.connect(address_of(url))
        except (ExchangeFailed, OSError) as error:
            self._sink.failed(error)
            return
        self._connection = connection
        connection.begin(request, self._sink)

    def close(self) -> None:
        """Abort the request. The sink receives no further calls."""
        self._task.cancel()
        if self._connection is not None:
            self._connection.close()


class HttpClient:
    """Makes requests over pooled connections. Create it inside a running event loop."""

    def __init__(
        self,
        dial_timeout_s: float | None,
        tls: ssl.SSLContext | ClientTls | None = None,
        idle_max: int = IDLE_CONNECTIONS_MAX,
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self._dial_timeout_s = dial_timeout_s
        self._dialer = Dialer()
        self._tls = tls
        self._idle_max = idle_max
        self._idle: dict[Address, list[tuple[Connection, float]]] = {}
        self._addresses: dict[Connection, Address] = {}

    def open(self, url: str, target: str, headers: Sequence[Header], sink: ResponseSink) -> Stream:
        """Start a streaming GET. Failures are reported to the sink."""
        return Stream(self, url, _request_head("GET", url, target, headers), sink)

    async def begin(
        self, url: str, request: bytes, sink: ResponseSink, bodiless: bool = False
    ) -> tuple[Connection, bool]:
        """Send an encoded request, and stream the response into the sink.

        Returns the connection and whether it came from the pool. Raises `OSError` and
        `Unreachable`.
        """
        address = address_of(url)
        pooled = self._take_idle(address)
        connection = pooled or await self.connect(address, is_pooled=True)
        connection.begin(request, sink, bodiless)
        return connection, pooled is not None

    async def fetch(
        self,
        url: str,
        method: str,
        target: str,
        headers: Sequence[Header] = (),
        body: bytes = b"",
        timeout_s: float = 5.0,
    ) -> Response:
        """Send a request and return the whole response, whose body must fit in RESPONSE_BYTES_MAX.

        Raises `ExchangeFailed` or `OSError` if the request fails or no complete response arrives
        within `timeout_s`.
        """
        length = [(b"content-length", b"%d" % len(body))] if body or method == "POST" else []
        request = _request_head(method, url, target, [*headers, *length]) + body
        sink = _BufferingSink(self.loop)
        connection: Connection | None = None
        try:
            async with asyncio.timeout(timeout_s):
                address = address_of(url)
                connection = self._take_idle(address) or await self.connect(address, is_pooled=True)
                began = perf_counter()  # `loop.time()` may not advance within an iteration
                connection.begin(request, sink)
                head, answer = await sink.done
        except TimeoutError:
            raise Unreachable(f"no response from {url} within {timeout_s:g} s") from None
        finally:
            if connection is not None:
                connection.cancel(sink)
            del sink  # A failure in `sink.done` refers to this frame, which would form a cycle.
        return Response(head, answer, perf_counter() - began)

    async def post(
        self,
        url: str,
        target: str,
        headers: Sequence[Header],
        length: int,
        pieces: AsyncGenerator[bytes],
        stall_s: float,
        answer_s: float,
    ) -> Response:
        """POST a body of `length` bytes, which the generator `pieces` yields in chunks, over a
        dedicated connection.

        The request fails if the socket accepts no data for `stall_s` seconds, or if the response
        takes longer than `answer_s` seconds after the last chunk. This method raises the same
        exceptions as `fetch`, and also propagates any exception that `pieces` raises.
        """
        announced = [*headers, (b"content-length", b"%d" % length)]
        sink = _BufferingSink(self.loop)
        connection = await self.connect(address_of(url))
        began = perf_counter()
        try:
            connection.begin(_request_head("POST", url, target, announced), sink)
            async with aclosing(pieces):
                async for piece in pieces:
                    if sink.done.done():  # the server responded early, or the connection was lost
                        break
                    connection.write(piece)
                    async with asyncio.timeout(stall_s):
                        await connection.writable()
            async with asyncio.timeout(answer_s):
                head, answer = await sink.done
        except ConnectionLost:
            if not sink.done.done():
                raise
            head, answer = sink.done.result()  # the server responded before the body ended
        except TimeoutError:
            raise Unreachable(f"{url} stopped reading the request or did not respond") from None
        finally:
            connection.close()
            sink.done.cancel()
            if not sink.done.cancelled():  # The timeout may have cancelled it already.
                sink.done.exception()  # mark the exception as retrieved
            del sink  # A failure in `sink.done` refers to this frame, which would form a cycle.
        return Response(head, answer, perf_counter() - began)

    async def close(self) -> None:
        """Abort every connection."""
        for connection in list(self._addresses):
            connection.close()
        self._idle.clear()
        await asyncio.sleep(0)

    # -- connections -------------------------------------------------------------------------------

    async def connect(self, address: Address, *, is_pooled: bool = False) -> Connection:
        """Open a new connection.

        With `is_pooled`, another request can take the connection as soon as a response has ended,
        so the caller must use `Connection.cancel` instead of `close`. Otherwise, the connection
        closes after its first response.

        Raises `OSError` if connecting fails, and `TlsFailed` if the TLS handshake or a certificate
        check fails. Raises `Unreachable` if connecting times out, or if the address needs TLS and
        this client has no TLS settings.
        """
        host, port, secure = address
        shown = f"https://{host}:{port}" if port else f"unixs://{host}"
        if secure and self._tls is None:
            raise Unreachable(f"{shown} without TLS settings")
        sock = None
        try:
            async with asyncio.timeout(self._dial_timeout_s):
                if port:
                    sock = await self._dialer.dial(host, port)
                transport, connection = await self._connect(address, sock, is_pooled)
        except TimeoutError:
            if secure and sock is not None:
                causes = "the server hangs, or the network drops large packets (a wrong MTU)"
                raise HandshakeStalled(f"{shown}: TLS handshake timeout: {causes}") from None
            where = f"tcp {host}:{port}" if port else f"unix {host}"
            raise Unreachable(f"dial {where}: i/o timeout") from None
        except ssl.SSLError as error:
            raise TlsFailed(f"{shown}: {reason_of(error, 'the server')}") from None
        except TlsError as error:
            raise TlsFailed(f"{shown}: {error}") from None
        if secure and isinstance(self._tls, ClientTls):
            rejection = self._tls.rejection(transport.get_extra_info("ssl_object"))
            if rejection is not None:
                transport.abort()
                raise TlsFailed(f"{shown}: {rejection}")
        transport.set_write_buffer_limits(high=SOCKET_BUFFER_BYTES)
        self._addresses[connection] = address
        return connection

    async def _connect(
        self, address: Address, sock: socket.socket | None, is_pooled: bool
    ) -> tuple[asyncio.Transport, Connection]:
        host, _, secure = address
        on_idle = self._add_to_pool if is_pooled else Connection.close

        def make() -> Connection:
            return Connection(on_idle=on_idle, on_gone=self._forget)

        context = self._context() if secure else None
        if sock is None:
            name = _host_in(host) if secure else None
            return await self.loop.create_unix_connection(
                make, host, ssl=context, server_hostname=name
            )
        keep_alive(sock, KEEPALIVE_S)
        return await self.loop.create_connection(
            make, sock=sock, ssl=context, server_hostname=host if secure else None
        )

    def _context(self) -> ssl.SSLContext | None:
        return self._tls.context() if isinstance(self._tls, ClientTls) else self._tls

    def _take_idle(self, address: Address) -> Connection | None:
        waiting = self._idle.get(address)
        while waiting:
            connection, since = waiting.pop()
            if self.loop.time() - since < IDLE_MAX_S:
                return connection
            connection.close()
        return None

    def _add_to_pool(self, connection: Connection) -> None:
        waiting = self._idle.setdefault(self._addresses[connection], [])
        if len(waiting) >= self._idle_max:
            connection.close()
        else:
            waiting.append((connection, self.loop.time()))

    def _forget(self, connection: Connection) -> None:
        address = self._addresses.pop(connection, None)
        if address is None:
            return
        waiting = [entry for entry in self._idle.get(address, []) if entry[0] is not connection]
        if waiting:
            self._idle[address] = waiting
        else:
            self._idle.pop(address, None)


def address_of(url: str) -> Address:
    """The address of a URL. Raises `Unreachable` if the URL or its host name is invalid."""
    try:
        parts = urlsplit(url)
        if parts.scheme in ("unix", "unixs") and (path := parts.netloc + parts.path):
            return path, 0, parts.scheme == "unixs"
        host, port, secure = parts.hostname, parts.port, parts.scheme == "https"
        if host is not None:
            host.encode("idna")  # encode as a DNS lookup would, to reject empty and overlong labels
    except ValueError:
        host = None
    if not host or parts.scheme not in ("http", "https"):
        raise Unreachable(f"not an HTTP URL: {url}")
    return host, port or (443 if secure else 80), secure


def _host_in(path: str) -> str:
    """Return the host name that a Unix socket server's certificate must match: `m1` for a path like
    `m1:2380`, otherwise localhost."""
    host, colon, port = path.rpartition(":")
    return host if colon and port.isdigit() and "/" not in host else "localhost"


def _request_head(method: str, url: str, target: str, headers: Sequence[Header]) -> bytes:
    lines = [
        f"{method} {target} HTTP/1.1\r\n".encode(),
        b"Host: " + urlsplit(url).netloc.encode() + b"\r\n",
    ]
    lines += [name + b": " + value + b"\r\n" for name, value in headers]
    lines.append(b"\r\n")
    return b"".join(lines)
