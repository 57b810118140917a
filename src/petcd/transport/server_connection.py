"""One accepted socket: bytes to the engine of its protocol, the engine's output back, in one write.

```
  data_received -> HTTP/2 or HTTP/1.1?  (by ALPN under TLS, else by the first bytes)
                -> engine.receive -> flush -> transport.write
```

It also keeps what only a socket can tell: whether the client still takes what is sent, and the ways
in which a connection ends (closed, heard out after a refusal, reset). It decides nothing about HTTP
itself; the `Listener` has the timers.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
import sys
from typing import TYPE_CHECKING, NamedTuple, cast

from petcd.transport.http import HttpHandler, HttpRequest, HttpResponder
from petcd.transport.http1.head import HttpError
from petcd.transport.http1.server import Http1ServerEngine
from petcd.transport.http2.frame_format import INADEQUATE_SECURITY, PREFACE, Http2Error
from petcd.transport.http2.server import Http2ServerEngine
from petcd.transport.router import Router
from petcd.transport.tcp_listening import address_text

if TYPE_CHECKING:
    from petcd.transport.listener import Listener

_SOCKET_BUFFER_BYTES = 256 << 10
"""A socket with more unsent bytes is full: `pause_writing`."""
_LINGER_S = 1.0
"""A client that broke a rule may go on sending for so long after our last byte."""
_CLOSE_TIMEOUT_S = 5.0
"""A closed connection whose client takes none of the last bytes for so long is cut off."""
_TLS_HANDSHAKE = b"\x16"
"""The first byte of a client that speaks TLS."""
_NO_TLS = "the client speaks TLS (https://), this port does not (http://)"
_TELLING_BYTES = 3
"""`PRI` begins HTTP/2's preface and no HTTP/1.1 request that we serve."""
_NO_LINGER = struct.pack("ii", 1, 0)
"""Makes the system reset a connection that is closed."""
_ACKNOWLEDGED = slice(120, 128)
"""`tcpi_bytes_acked` in Linux's `struct tcp_info`."""


def _no_http(request: HttpRequest, respond: HttpResponder) -> None:
    respond.send(404, [(b"content-type", b"text/plain; charset=utf-8")], b"404 page not found\n")


class Offer(NamedTuple):
    """What is served on a socket; what is not there gets the answers for unknown things."""

    router: Router
    http_handler: HttpHandler | None


class ServerConnection(asyncio.Protocol):
    """One accepted socket; `engine` is None until it has shown its protocol."""

    def __init__(self, listener: Listener, offer: Offer | None = None) -> None:
        """Without an `offer` all of the listener's is served."""
        self.listener = listener
        self.offer: Offer | Listener = listener if offer is None else offer
        self.time = listener.loop.time
        self.transport: asyncio.Transport | None = None
        self.engine: Http2ServerEngine | Http1ServerEngine | None = None
        self.peer = ""
        self.first = b""
        self.kept = b""
        """What came while the listener was held."""
        self.since = 0.0
        self.paused = False
        self.closing = self.draining = False
        self.reading = True
        self.taken = 0
        """What `_taken_bytes` said at the last sweep, while the socket is full or closing."""

    # -- asyncio's callbacks ---------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.since = self.time()
        listener = self.listener
        if listener.is_closed:
            self.transport.abort()
            return
        if len(listener.connections) >= listener.limits.max_connections:
            listener.refused += 1
            self.transport.abort()
            return
        self.transport.set_write_buffer_limits(high=_SOCKET_BUFFER_BYTES)
        listener.connections.add(self)
        name = transport.get_extra_info("peername")
        self.peer = address_text(name) if isinstance(name, tuple) else str(name or "")
        tls = transport.get_extra_info("ssl_object")
        if tls is not None and tls.selected_alpn_protocol() == "h2":
            self.engine = self._http2()
            if listener.farewell:
                self.drain(listener.farewell)

    def data_received(self, data: bytes) -> None:
        if self.listener.held:
            self.kept += data
            if self.transport is not None:
                self.transport.pause_reading()
            return
        engine = self.engine
        if engine is None:
            data = self.first + data
            engine = self.engine = self._tell(data)
            if engine is None:
                self.first = data
                return
            self.first = b""
        engine.receive(data, self.time())
        listener = self.listener
        if listener.farewell:
            self.drain(listener.farewell)
        if listener.after_receive is not None:
            listener.receiving = self
            listener.after_receive()
            listener.receiving = None
        self.flush()

    def pause_writing(self) -> None:
        self.paused = True
        if self.engine is not None:
            self.engine.pause_writing()

    def resume_writing(self) -> None:
        self.paused = False
        if self.engine is not None:
            self.engine.resume_writing()
            self.flush()

    def eof_received(self) -> bool:
        engine, transport = self.engine, self.transport
        assert transport is not None
        if not isinstance(engine, Http1ServerEngine) or transport.get_extra_info("ssl_object"):
            return False  # TLS knows no connection that is half closed
        if engine.half_close():
            return True
        if not self.closing:
            self._close(engine.take_output(), lingers=False)
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self.listener.forget(self)
        if self.engine is not None:
            self.engine.connection_lost()

    # -- protocols -------------------------------------------------------------------------------

    def _tell(self, data: bytes) -> Http2ServerEngine | Http1ServerEngine | None:
        if data[:_TELLING_BYTES] == PREFACE[:_TELLING_BYTES]:
            return self._http2()
        if PREFACE.startswith(data):
            return None
        engine = self._http1()
        if data[:1] == _TLS_HANDSHAKE:
            self.listener.rejected(self.peer, _NO_TLS)
            engine.refuse(HttpError(400, _NO_TLS))
        return engine

    def _http1(self) -> Http1ServerEngine:
        listener = self.listener
        handler = self.offer.http_handler or _no_http
        engine = Http1ServerEngine(handler, listener.limits, self.peer, listener.date)
        engine.common_name = self._common_name()
        engine.on_output = self._output
        engine.on_failure = listener.failed
        engine.open_sink = listener.open_sink
        return engine

    def _http2(self) -> Http2ServerEngine:
        listener = self.listener
        engine = Http2ServerEngine(
            self.offer.router, listener.limits, self.peer, self.offer.http_handler
        )
        engine.common_name = self._common_name()
        engine.on_output = self._output
        engine.on_deadline = self._deadline
        engine.on_failure = listener.failed
        engine.http_date = listener.date
        engine.clock = self.time
        return engine

    def _common_name(self) -> str:
        """Of the client's verified certificate."""
        assert self.transport is not None
        tls = self.transport.get_extra_info("ssl_object")
        return "" if tls is None else str(tls.common_name())

    def _output(self) -> None:
        self.listener.schedule(self)

    def _deadline(self, at: float) -> None:
        self.listener.note_deadline(self, at)

    # -- output and time -------------------------------------------------------------------------

    def flush(self) -> None:
        """Write what the engine has, as long as the socket takes it."""
        engine, transport = self.engine, self.transport
        if engine is None or transport is None or self.closing:
            return
        while not self.paused:
            data = engine.take_output()
            if not data:
                break
            transport.write(data)
        if isinstance(engine, Http1ServerEngine) and engine.torn:
            self._reset()
        elif engine.closed:
            self._close(engine.take_output(), engine.lingers)
        elif not engine.wants_input or not self.reading:
            self._adjust_reading(engine.wants_input)

    def _close(self, last: bytes, lingers: bool) -> None:
        assert self.transport is not None
        self.closing = True
        self.since = self.time()
        if last:
            self.transport.write(last)
        if lingers and self.transport.can_write_eof():
            self.transport.write_eof()
        else:
            self.transport.close()

    def _reset(self) -> None:
        """End the connection so that the client cannot take it for the end of an answer."""
        assert self.transport is not None
        self.closing = True
        sock = self.transport.get_extra_info("socket")
        if sock is not None:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        self.transport.abort()

    def _adjust_reading(self, wanted: bool) -> None:
        assert self.transport is not None
        if wanted and not self.reading:
            self.reading = True
            self.transport.resume_reading()
        elif self.reading and not wanted:
            self.reading = False
            self.transport.pause_reading()

    def go_on(self) -> None:
        """See `Listener.go_on`."""
        kept, self.kept = self.kept, b""
        if kept and self.transport is not None and not self.transport.is_closing():
            if self.reading:
                self.transport.resume_reading()
            self.data_received(kept)

    def sweep(self, now: float) -> None:
        """What passing time asks for."""
        engine, transport = self.engine, self.transport
        assert transport is not None
        if self.closing or self.paused:
            before, self.taken = self.taken, _taken_bytes(transport)
            if self.taken > before:
                self.since = now
                if isinstance(engine, Http1ServerEngine):
                    engine.taken(now)
        waited = now - self.since
        if self.closing:
            if waited > _CLOSE_TIMEOUT_S:
                transport.abort()
            elif waited > _LINGER_S:
                transport.close()
        elif engine is None:
            if waited > self.listener.limits.preface_timeout_s:
                transport.abort()
        else:
            engine.tick(now)
            if engine.closed:
                self.flush()

    def refuse(self, why: str) -> None:
        """Answer whatever comes with a refusal, and close."""
        if self.engine is None:
            self.engine = self._http1()
        if isinstance(self.engine, Http2ServerEngine):
            self.engine.fail(Http2Error(INADEQUATE_SECURITY, why))
        else:
            self.engine.refuse(HttpError(403, why))
        self.flush()

    def drain(self, reason: str) -> None:
        """Graceful stop of this connection, once the client has said something; see
        `Listener.stop`."""
        engine = self.engine
        if engine is None or self.draining:
            return
        self.draining = True
        if isinstance(engine, Http2ServerEngine):
            engine.drain(reason)
        else:
            engine.drain()
        self.flush()

    def give_up(self) -> None:
        """The time of a graceful stop is over."""
        if isinstance(self.engine, Http2ServerEngine):
            self.engine.give_up()
            self.flush()


def _taken_bytes(transport: asyncio.Transport) -> int:
    """Grows whenever the other side takes something.

    The transport's own buffer is a poor witness: the kernel asks for more only when a third of
    its megabytes is free, and under TLS it is another transport that waits.
    """
    sock = transport.get_extra_info("socket")
    if sys.platform == "linux" and sock is not None and sock.family != socket.AF_UNIX:
        with contextlib.suppress(OSError):  # the socket is gone
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _ACKNOWLEDGED.stop)
            if len(info) == _ACKNOWLEDGED.stop:  # Linux 4.1 and later
                return int.from_bytes(info[_ACKNOWLEDGED], sys.byteorder)
    return -transport.get_write_buffer_size()
