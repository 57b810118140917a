"""TLS on one accepted socket. `TlsSocket` acts as the socket's asyncio protocol, and as the asyncio
transport of the `ServerConnection`.

```
socket -> data_received -> ServerConnection.data_received -> decrypt   (in the connection's turn)
ServerConnection.write -> encrypt -> socket.write                      (once per flush)
```

petcd does not use the event loop's own TLS, because petcd needs four things that the loop does not
provide: one socket write for a whole batch of responses, an explanatory error response for a client
that does not use TLS, a reason to log for each failed handshake, and certificate verification that
matches Go's `crypto/x509`. The `contexts` module decides which certificates are accepted.
"""

import asyncio
from collections.abc import Callable
from typing import Any, cast

from petcd.transport.rejections import Cause, Rejection
from petcd.transport.tcp_listening import address_text
from petcd.transport.tls.handshake_errors import LEFT, HandshakeFailed, certificate_of
from petcd.transport.tls.source_addresses import hosts_to_resolve
lazy from petcd.transport.server_connection import ConnectionGroup, ServerConnection
lazy from petcd.transport.tls.contexts import ServerTls
lazy from petcd.transport.tls.server_session import ServerSession

_HANDSHAKE = 0x16
"""The first byte that a TLS client sends."""
_QUEUED_BYTES_MAX = 128 << 10
"""The server stops reading from the socket when more than this much handshake input is queued but
not yet processed. A client normally sends only a few KiB in a handshake."""
_PLAINTEXT_RESPONSE = (
    b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
)
"""What Go's net/http sends to a plaintext client on a TLS port."""


class TlsSocket(asyncio.Protocol):
    """Runs the TLS handshake, then passes decrypted data to `above`, the `ServerConnection` that
    serves HTTP on this socket. `listener.handshakes` runs the steps of the handshake on its thread,
    and enforces the handshake timeout."""

    def __init__(
        self,
        listener: ConnectionGroup,
        tls: ServerTls,
        above: ServerConnection,
        *,
        allow_plaintext: bool = False,
    ) -> None:
        """With `allow_plaintext`, a client that does not start with TLS is served without TLS."""
        self._listener = listener
        self._tls = tls
        self._above = above
        self._allow_plaintext = allow_plaintext
        self._queued = b""
        """Bytes that the client has sent during the handshake, and that no step has taken yet."""
        self._is_in_step = False
        self._session: ServerSession | None = None
        self._socket: asyncio.Transport | None = None
        self._peer = self._host = ""
        self._ready = False
        self._rejected = False
        self._closing = False
        self._is_lost = False
        self._ended = False
        """Whether the client closed its side during the handshake."""

    # -- callbacks of the socket -----------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        name = transport.get_extra_info("peername")
        if isinstance(name, tuple):
            self._host = name[0]
            self._peer = address_text(name)
        if self._listener.is_closed:
            self.abort()
        else:
            self._listener.handshakes.begin(self)

    def data_received(self, data: bytes) -> None:
        if self._ready:
            self._deliver(data)
        elif not self._closing:
            self._queue_handshake_data(data)

    def _deliver(self, records: bytes) -> None:
        """Pass new input to the `ServerConnection`, which also decrypts any input left from the
        handshake."""
        self._above.data_received(records)

    def decrypt(self, records: bytes) -> bytes:
        """Return the application data that these bytes from the socket complete."""
        assert self._session is not None
        data = self._session.decrypt(records)
        return b"" if self._rejected else data

    def close_if_ended(self) -> None:
        """Close the socket if the client has ended the TLS session."""
        if self._session is not None and self._session.is_closed and not self._closing:
            self.close()

    def eof_received(self) -> bool:
        if self._ready:
            self._above.eof_received()
        elif (self._queued or self._is_in_step) and not self._closing:
            self._ended = True  # the queued input may hold an alert that says why the client left
            return True
        return False

    def pause_writing(self) -> None:
        if self._ready:
            self._above.pause_writing()

    def resume_writing(self) -> None:
        if self._ready:
            self._above.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        if not self._is_in_step:  # Otherwise, the step may find an alert with the client's reason.
            self._report_loss(LEFT)
        self._listener.handshakes.end(self)
        self._above.connection_lost(exc)

    def _report_loss(self, why: Rejection | None) -> None:
        has_sent_data = self._session is not None or self._queued
        if why and has_sent_data and not self._ready and not self._closing:
            self._listener.rejected(self._peer, why)
        self._closing = True

    # -- the handshake ---------------------------------------------------------------------------

    def _queue_handshake_data(self, data: bytes) -> None:
        assert self._socket is not None
        if self._session is None and not self._queued and data[0] != _HANDSHAKE:
            self._handle_plaintext(data)
            return
        self._queued += data
        if len(self._queued) > _QUEUED_BYTES_MAX:
            self._socket.pause_reading()
        if not self._is_in_step:
            self._listener.handshakes.request_step(self)

    def _handle_plaintext(self, data: bytes) -> None:
        """Handle a client that does not start with TLS: hand the socket to the `ServerConnection`
        if plaintext is allowed, and otherwise reject the client."""
        assert self._socket is not None
        if not self._allow_plaintext:
            self._socket.write(_PLAINTEXT_RESPONSE)
            self._fail(Rejection("the client does not speak TLS, this port does (https://)"))
            return
        self._listener.handshakes.end(self)
        self._socket.set_protocol(self._above)
        self._above.connection_made(self._socket)
        if not self._socket.is_closing():
            self._above.data_received(data)

    def _take_queued(self) -> bytes:
        assert self._socket is not None
        data, self._queued = self._queued, b""
        if len(data) > _QUEUED_BYTES_MAX and not self._socket.is_closing():
            self._socket.resume_reading()
        return data

    def begin_step(self) -> Callable[[], bool]:
        """Pass the queued input to the session, and return the function that advances it."""
        self._is_in_step = True
        session = self._session = self._session or self._tls.new_session(
            prefers_http1=self._listener.holds_http2
        )
        session.receive(self._take_queued())
        return session.handshake

    def end_step(self, outcome: bool | Exception) -> None:
        """Send the output of a step. `outcome` tells whether the handshake is complete."""
        assert self._socket is not None
        self._is_in_step, session = False, self._session
        if self._is_lost or self._socket.is_closing():
            why = outcome.why if isinstance(outcome, HandshakeFailed) else LEFT
            self._report_loss(self._rejection(session) if session and outcome is True else why)
            return
        if isinstance(outcome, Exception) and not isinstance(outcome, HandshakeFailed):
            self.abort()
            self._listener.failed("a TLS handshake", outcome)
            return
        assert session is not None
        self._send(session.take_output())
        if isinstance(outcome, HandshakeFailed):
            self._take_queued()  # The socket must keep reading, to see the client's close.
            self._fail(outcome.why)
        elif outcome:
            rejection = self._rejection(session)
            checks_source = rejection is None and self._tls.settings.check_source
            if not (checks_source and self._start_lookup(session)):
                self._open(rejection)
        elif self._queued:
            self._listener.handshakes.request_step(self)
            return
        if self._ended:
            self._socket.close()

    def _rejection(self, session: ServerSession) -> Rejection | None:
        """A client that presents no certificate is misconfigured, and not distrusted."""
        text = self._tls.rejection(session)
        cause = Cause.DISTRUST if session.rejection or session.chain else Cause.OTHER
        return None if text is None else Rejection(text, cause)

    def _start_lookup(self, session: ServerSession) -> bool:
        """Start a DNS lookup if the client's certificate has names but does not list the client's
        source IP address. The lookup checks whether one of the certificate's host names belongs to
        that address.

        Returns whether the connection now waits for the lookup.
        """
        if not session.chain or not self._host:  # no certificate is required, or a Unix socket
            return False
        hosts = hosts_to_resolve(session.chain[0].identity, self._host)
        if hosts is None:
            return False
        assert self._socket is not None
        self._socket.pause_reading()
        lookup = self._listener.sources.is_one_of(self._host, hosts)
        lookup.add_done_callback(self._finish_lookup)
        return True

    def _finish_lookup(self, lookup: asyncio.Future[bool]) -> None:
        if self._closing or self._ended:
            return
        assert self._socket is not None
        self._socket.resume_reading()
        matches = not lookup.cancelled() and lookup.result()
        text = f"{certificate_of('the client')} is not for {self._host}, where it connects from"
        self._open(None if matches else Rejection(text, Cause.DISTRUST))

    def _open(self, rejection: Rejection | None) -> None:
        """Hand the socket to the `ServerConnection` after the handshake. If `rejection` is None,
        the connection then serves requests. Otherwise the connection sends the text `rejection` to
        the client as an error, and closes."""
        data = self._take_queued()
        self._ready = True
        self._rejected = rejection is not None
        self._listener.handshakes.end(self)
        self._above.tls = self
        self._above.connection_made(cast(asyncio.BaseTransport, self))
        if rejection is not None:
            self._listener.rejected(self._peer, rejection)
            self._above.reject(rejection.text)
        if not self._closing:
            self._deliver(data)
            if self._ended:
                self._above.eof_received()

    def _fail(self, why: Rejection) -> None:
        """Report the failed handshake, and close only the sending side of the socket. A full close
        could cause a TCP reset, which would discard the TLS alert before the client reads it."""
        self._closing = True
        self._listener.rejected(self._peer, why)
        assert self._socket is not None
        self._socket.write_eof()

    def time_out(self, why: Rejection) -> None:
        """Drop a client that is too slow to finish its handshake, or that keeps the connection open
        after its handshake has failed."""
        if not self._closing:
            self._listener.rejected(self._peer, why)
        self._listener.handshakes.end(self)
        self.abort()

    def _send(self, output: bytes) -> None:
        if output and self._socket is not None:
            self._socket.write(output)

    # -- the transport interface that `ServerConnection` uses --------------------------------------

    def write(self, data: bytes) -> None:
        """Encrypt the data and write it to the socket in one call."""
        if data and not self._closing and self._session is not None:
            assert self._socket is not None
            self._socket.write(self._session.encrypt(data))

    def close(self) -> None:
        """Send close_notify, flush the socket's buffer, and close."""
        self._send_close_notify()
        assert self._socket is not None
        self._socket.close()

    def can_write_eof(self) -> bool:
        """Always true: `write_eof` half-closes the underlying socket."""
        return True

    def write_eof(self) -> None:
        """Send close_notify and half-close. Input from the client is still read."""
        self._send_close_notify()
        assert self._socket is not None
        self._socket.write_eof()

    def _send_close_notify(self) -> None:
        if self._closing or self._session is None:
            return
        self._closing = True
        self._send(self._session.shut_down())

    def abort(self) -> None:
        """Close immediately and discard unsent data."""
        self._closing = True
        if self._socket is not None:
            self._socket.abort()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return the `ServerSession` for the name `ssl_object`, whether the CRL now lists the
        client's certificate for `is_revoked`, and the socket's information for any other name."""
        if name == "is_revoked":
            return self._session is not None and self._tls.is_revoked(self._session.chain)
        if name == "ssl_object":
            return self._session
        return default if self._socket is None else self._socket.get_extra_info(name, default)

    def __getattr__(self, name: str) -> Any:
        """Delegate flow control and buffer sizes to the socket."""
        return getattr(self._socket, name)
