"""Forwards HTTP requests to a member and streams the responses back.

```
  client --request--> _Exchange --request bytes--> member
         <--respond--           <--head, body*, end--
```

If a member cannot be reached, or closes the connection before it responds, the proxy marks that
member unavailable for a while and tries the next member. However, a request that may have changed
data is never sent twice: the client gets a 502 response instead. (etcd resends the request, so a
POST can create two keys.)

A short response is buffered and sent with its length. A long or unbounded response, such as a
watch, is streamed in chunks with backpressure. If the client disconnects, the proxy closes its
request to the member. If the connection to the member is lost during a response, the proxy ends a
v2 watch response normally, and aborts any other response so that the client can see that the
response is incomplete.
"""

import asyncio
import json
import time
from collections.abc import Sequence
from urllib.parse import urlsplit

from petcd.proxy import metrics as m
from petcd.proxy.grpc.rewriting import Rewriter, unchanged
from petcd.proxy.log import Log
from petcd.proxy.metrics import ProxyMetrics
from petcd.proxy.request_lines import InvalidRequest, end_to_end, request_bytes
from petcd.proxy.upstreams import Upstreams
from petcd.transport.http import Header, HttpRequest, HttpResponder
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.connection import Connection
from petcd.transport.http1.response import ExchangeFailed, ResponseHeaders

GATHERED_BYTES_MAX = 64 << 10
"""Responses with a Content-Length up to this size are buffered and sent whole."""
UNSENT_BYTES_MAX = 256 << 10
"""The proxy stops reading a member's response while more than this many bytes are waiting to be
sent to the client."""
_REPEATABLE = frozenset(("GET", "HEAD", "OPTIONS"))
_WITHOUT_BODY = (204, 304)
_WRITTEN_BY_US = (b"content-length", b"date")
_CORS = b"access-control-"
"""The prefix of CORS headers. The proxy replaces the member's CORS headers with its own."""


class Timeouts:
    """Timeouts in seconds; 0 disables a timeout.

    `write_s` limits writing a request to the member's socket. `read_s` limits the time between two
    chunks of a response. `response_s` limits the wait for the response to a v2 request other than a
    watch. A member responds to such a request within a bounded time, so a longer wait means that
    the member hangs.
    """

    __slots__ = ("read_s", "response_s", "write_s")

    def __init__(self, *, write_s: float, read_s: float, response_s: float) -> None:
        self.write_s = write_s
        self.read_s = read_s
        self.response_s = response_s

    def until_response_s(self, target: str) -> float | None:
        """Return the timeout for the response headers of `target`, or None for no limit."""
        bounded = target.startswith("/v2/") and not _is_watch(target)
        return (
            min(self.read_s or self.response_s, self.response_s) if bounded else self.read_s
        ) or None


class HttpForwarding:
    """Forwards HTTP requests to members. Must be created inside a running event loop."""

    def __init__(
        self,
        *,
        upstreams: Upstreams,
        client: HttpClient,
        timeouts: Timeouts,
        metrics: ProxyMetrics,
        log: Log,
        rewrite: Rewriter | None = None,
    ) -> None:
        """If `rewrite` is set, every response body is buffered whole and passed through it."""
        self.rewrite = rewrite
        self.upstreams = upstreams
        self.client = client
        self.timeouts = timeouts
        self.metrics = metrics
        self.log = log
        self.loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(
        self, request: HttpRequest, respond: HttpResponder, more: Sequence[Header] = ()
    ) -> None:
        """Forward one request in the background, and add the headers in `more` to its response."""
        self.metrics.received(request.method)
        exchange = _Exchange(self, request, respond, more)
        task = self.loop.create_task(exchange.run())
        respond.on_close = lambda: exchange.abandon(task)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def stop(self) -> None:
        """Cancel the requests to which no member has responded yet."""
        for task in list(self._tasks):
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)


class _Exchange:
    """One forwarded request. Implements `ResponseSink` to receive the member's response."""

    def __init__(
        self,
        forwarding: HttpForwarding,
        request: HttpRequest,
        respond: HttpResponder,
        more: Sequence[Header],
    ) -> None:
        self._forwarding = forwarding
        self._request = request
        self._respond = respond
        self._more = more
        self._connection: Connection | None = None
        self._began: asyncio.Future[Exception | None] = forwarding.loop.create_future()
        self._started_at = time.perf_counter()
        self._head: ResponseHeaders | None = None
        self._gathered: bytearray | None = None
        self._timer: asyncio.TimerHandle | None = None

    # -- the request -----------------------------------------------------------------------------

    async def run(self) -> None:
        """Forward the request. An internal error results in a 500 response, so the client never
        hangs."""
        try:
            await self._run()
        except Exception as error:
            self._forwarding.log.warn("failed to forward a request", error=repr(error))
            if self._head is None:
                self._refuse(500, "internal error")

    async def _run(self) -> None:
        forwarding, method = self._forwarding, self._request.method
        order = forwarding.upstreams.order_for(self._request.peer)
        if not order:
            forwarding.metrics.dropped(method, m.ZERO_ENDPOINTS)
            self._refuse(503, "zero endpoints currently available")
            return
        tried = 0
        for url in order:
            tried += 1
            try:
                again = await self._try(url)
            except InvalidRequest as error:
                self._refuse(400, str(error))
                return
            if again is None:
                return
            if not again:
                break
        forwarding.metrics.dropped(method, m.FAILED_GETTING)
        self._refuse(502, f"unable to get response from {tried} endpoint(s)")

    async def _try(self, url: str) -> bool | None:
        """Send the request to one member.

        Returns None if the member responds. Otherwise returns True if the request may be retried on
        another member, and False if it must not be.
        """
        forwarding, method = self._forwarding, self._request.method
        data = request_bytes(self._request, urlsplit(url).netloc)
        may_repeat = method in _REPEATABLE
        while True:
            self._began = forwarding.loop.create_future()
            try:
                connection, kept = await forwarding.client.begin(url, data, self, method == "HEAD")
            except (ExchangeFailed, OSError, UnicodeError) as error:  # UnicodeError: bad host.
                self._note_failure(url, error)
                return True
            self._connection = connection
            fault = await self._response(connection)
            if fault is None:
                return None
            connection.cancel(self)
            if kept and may_repeat:
                continue  # A member may close an idle connection just as the proxy reuses it.
            self._note_failure(url, fault)
            return may_repeat

    async def _response(self, connection: Connection) -> Exception | None:
        """Wait for the response headers. Returns None on success, and otherwise the error."""
        timeouts = self._forwarding.timeouts
        try:
            async with asyncio.timeout(timeouts.write_s or None):
                await connection.writable()
            async with asyncio.timeout(timeouts.until_response_s(self._request.target)):
                return await self._began
        except (ExchangeFailed, TimeoutError) as error:
            began = self._began
            # The member may respond before the request is completely written.
            has_result = began.done() and not began.cancelled()
            return began.result() if has_result else error

    def _note_failure(self, url: str, error: Exception) -> None:
        forwarding = self._forwarding
        forwarding.metrics.dropped(self._request.method, m.FAILED_SENDING)
        reason = str(error) or type(error).__name__
        forwarding.log.info("failed to direct request", url=url, error=reason)
        forwarding.upstreams.failed(url, reason)

    def _refuse(self, status: int, reason: str) -> None:
        body = json.dumps({"message": f"httpproxy: {reason}"}, separators=(",", ":")).encode()
        self._respond.send(status, [*self._more, (b"content-type", b"application/json")], body)

    def abandon(self, task: asyncio.Task[None]) -> None:
        """Cancel the request because the client has disconnected."""
        task.cancel()
        self._stop_timer()
        if self._connection is not None:
            self._connection.cancel(self)

    # -- the response ------------------------------------------------------------------------------

    def head(self, head: ResponseHeaders) -> None:
        """Receive the response headers, and either start buffering or start streaming."""
        forwarding = self._forwarding
        if self._began.done():  # The wait for these headers has already timed out.
            assert self._connection is not None
            self._connection.cancel(self)
            return
        self._began.set_result(None)
        self._head = head
        took_s = time.perf_counter() - self._started_at
        forwarding.metrics.handled(self._request.method, head.status, took_s)
        self._restart_timer()
        length = head.header(b"content-length") or b""
        short = length.isdigit() and int(length) <= GATHERED_BYTES_MAX
        if short or head.status in _WITHOUT_BODY or forwarding.rewrite is not None:
            self._gathered = bytearray()
        else:
            self._respond.start(head.status, self._headers(head))

    def body(self, data: bytes) -> None:
        """Buffer or forward one chunk of the response body."""
        self._restart_timer()
        if self._gathered is not None:
            self._gathered += data
            return
        respond, connection = self._respond, self._connection
        respond.write(data)
        if respond.queued_bytes > UNSENT_BYTES_MAX and connection is not None:
            connection.pause_reading()
            respond.on_drain = connection.resume_reading

    def end(self) -> None:
        """Complete the response to the client."""
        self._stop_timer()
        self._respond.on_drain = None
        head = self._head
        assert head is not None
        if self._gathered is None:
            self._respond.end()
            return
        body = (self._forwarding.rewrite or unchanged)(bytes(self._gathered))
        if self._request.method == "HEAD":
            # A response to HEAD has no body. This dummy body only sets the Content-Length header.
            body = bytes(int(head.header(b"content-length") or 0))
        self._respond.send(head.status, self._headers(head), body)

    def failed(self, error: Exception) -> None:
        """Handle a failure of the connection to the member, before or during the response."""
        self._stop_timer()
        if not self._began.done():
            self._began.set_result(error)
        elif self._gathered is not None:
            self._refuse(502, "unable to get response from 1 endpoint(s)")
        elif self._head is not None:
            if self._head.header(b"content-length") is None and _is_watch(self._request.target):
                # End the watch response normally, as etcd does. The client then starts a new watch.
                self._respond.end()
            else:
                self._respond.cut()

    def _headers(self, head: ResponseHeaders) -> list[Header]:
        passed_on = [
            field
            for field in end_to_end(head.headers)
            if field[0] not in _WRITTEN_BY_US and not field[0].startswith(_CORS)
        ]
        return [*passed_on, *self._more]

    def _restart_timer(self) -> None:
        read_s = self._forwarding.timeouts.read_s
        if read_s:
            self._stop_timer()
            self._timer = self._forwarding.loop.call_later(read_s, self._too_slow)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _too_slow(self) -> None:
        if self._connection is not None:
            self._connection.cancel(self)
        self.failed(TimeoutError("timed out reading from the member"))


def _is_watch(target: str) -> bool:
    """Return whether a request target is a v2 watch."""
    path, _, query = target.partition("?")
    return path.startswith("/v2/") and "wait=" in query
