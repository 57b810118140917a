"""An HTTP/1.1 connection to a server. Requests are sequential, and responses are streamed.

```
  HttpClient -> Connection.begin(request, sink) -> sink.head, sink.body*, sink.end
                                                    or sink.failed, once, at any time
```

To send a request body in chunks, call `write`, and await `writable` while the socket is full.
"""

import asyncio
import ssl
from collections.abc import Callable
from typing import Protocol, cast

from petcd.transport.http1.response import (
    ExchangeFailed,
    MalformedResponse,
    ResponseHeaders,
    ResponseReader,
)
from petcd.transport.tls.handshake_errors import reason_of


class ConnectionLost(ExchangeFailed):
    """The connection closed before the response was complete."""


class TlsFailed(ExchangeFailed):
    """The server is reachable, but TLS failed: the client or the server rejected the other's
    certificate, or only one of them uses TLS."""


class ResponseSink(Protocol):
    """Receives one response."""

    def head(self, head: ResponseHeaders) -> None:
        """Receive the status and the headers."""

    def body(self, data: bytes) -> None:
        """Receive the next chunk of the body."""

    def end(self) -> None:
        """Called when the response is complete. The sink receives no further calls."""

    def failed(self, error: Exception) -> None:
        """Called when the response is missing or incomplete. The sink receives no further calls."""


class Connection(asyncio.Protocol):
    """A client's connection to a server. The connection is idle while no `ResponseSink` is waiting
    for a response.

    `on_idle` is called when the connection can be reused, and `on_gone` when it has closed.
    """

    def __init__(
        self,
        *,
        on_idle: Callable[[Connection], None],
        on_gone: Callable[[Connection], None],
    ) -> None:
        self._on_idle = on_idle
        self._on_gone = on_gone
        self._transport: asyncio.Transport | None = None
        self._sink: ResponseSink | None = None
        self._reader = ResponseReader()
        self._head_delivered = False
        self._writable = asyncio.Event()
        self._writable.set()

    def begin(self, request: bytes, sink: ResponseSink, bodiless: bool = False) -> None:
        """Send a request's headers and all or part of its body on an idle connection.

        `bodiless` means that the response will have no body, as for a HEAD request.
        """
        assert self._sink is None and self._transport is not None
        self._sink = sink
        self._reader = ResponseReader(bodiless)
        self._head_delivered = False
        self._transport.write(request)

    def cancel(self, sink: ResponseSink) -> None:
        """Close the connection, unless the response to `sink` has ended and freed it for reuse."""
        if self._sink is sink:
            self.close()

    def write(self, data: bytes) -> None:
        """Send the next chunk of the request body."""
        if self._transport is not None:
            self._transport.write(data)

    async def writable(self) -> None:
        """Wait until the socket accepts more data. Raises `ConnectionLost`."""
        await self._writable.wait()
        if self._transport is None or self._sink is None:
            raise ConnectionLost("connection lost while sending")

    def pause_reading(self) -> None:
        """Stop reading from the socket until `resume_reading` is called. Use this when the
        `ResponseSink` cannot accept more data."""
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading after `pause_reading`."""
        if self._transport is not None:
            self._transport.resume_reading()

    def close(self) -> None:
        """Abort the connection. The sink receives no further calls."""
        self._sink = None
        if self._transport is not None:
            self._transport.abort()

    # -- asyncio's callbacks -----------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        sink, reader = self._sink, self._reader
        if sink is None:  # the server sent data while no request was pending
            self.close()
            return
        try:
            piece = reader.feed(data)
        except MalformedResponse as error:
            self._fail(error)
            return
        if reader.head is not None and not self._head_delivered:
            self._head_delivered = True
            sink.head(reader.head)
        if piece and self._sink is sink:
            sink.body(piece)
        if reader.done and self._sink is sink:
            self._finish(sink)

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._writable.set()
        self._on_gone(self)
        # In TLS 1.3, the server rejects a client certificate only after the client's handshake has
        # completed, so the rejection arrives here instead of while connecting.
        if isinstance(exc, ssl.SSLError):
            exc = TlsFailed(reason_of(exc, "the server"))
        sink = self._sink
        if sink is None:
            return
        try:
            self._reader.finish()
        except MalformedResponse as error:
            self._sink = None
            sink.failed(exc if exc is not None else ConnectionLost(str(error)))
            return
        self._finish(sink)

    def _finish(self, sink: ResponseSink) -> None:
        self._sink = None
        head = self._reader.head
        assert head is not None
        if self._transport is not None:
            if head.keep_alive and not self._reader.surplus:
                self._transport.resume_reading()  # the finished sink may have paused reading
                self._on_idle(self)
            else:
                self._transport.close()
        sink.end()

    def _fail(self, error: Exception) -> None:
        sink = self._sink
        self.close()
        if sink is not None:
            sink.failed(error)
