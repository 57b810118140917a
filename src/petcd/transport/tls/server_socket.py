"""TLS of one accepted socket: a protocol towards the socket, a transport towards what serves it.

```
  socket -> data_received -> incoming -> read -> ServerConnection.data_received   (once a turn)
  ServerConnection.write -> records -> outgoing -> socket.write                   (once a turn)
```

The event loop's own TLS is left alone, for three reasons: a batch of answers stays one write, a
client that speaks no TLS is told so, and a handshake that fails has a reason for the log.

It chooses no certificates and no rules (`tls_contexts`).
"""

from __future__ import annotations

import asyncio
import ssl
from typing import TYPE_CHECKING, Any, cast

from petcd.transport.tcp_listening import address_text
from petcd.transport.tls.contexts import reason_of
from petcd.transport.tls.source_addresses import hosts_in_doubt

if TYPE_CHECKING:
    from petcd.transport.listener import Listener
    from petcd.transport.server_connection import ServerConnection
    from petcd.transport.tls.contexts import ServerTls

_RECORD_BYTES = 16 << 10
"""A read returns one record at most."""
_HANDSHAKE = 0x16
"""First byte of a client that speaks TLS."""
_WAITING_BYTES_MAX = 128 << 10
"""Sent before the handshake has its turn; after more nothing is read until then. A client's part
has some KiB."""
_PLAIN = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
"""What Go's net/http answers."""


class TlsSocket(asyncio.Protocol):
    """`above` sees a connection once the handshake is over; until then `listener` counts it."""

    def __init__(self, listener: Listener, tls: ServerTls, above: ServerConnection) -> None:
        self._listener = listener
        self._tls = tls
        self._above = above
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._object: ssl.SSLObject | None = None
        self._socket: asyncio.Transport | None = None
        self._peer = self._host = ""
        self._ready = False
        self._closing = False
        self._ended = False
        """Whether the client has closed its side during the handshake."""

    # -- the socket's side -----------------------------------------------------------------------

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
            self._incoming.write(data)
            self._pass_on()
        elif not self._closing:
            self._greeted(data)

    def _pass_on(self) -> None:
        """What has come, to what is above, and its answers back."""
        assert self._object is not None
        pieces, ended = self._read(self._object)
        if pieces:
            self._above.data_received(pieces[0] if len(pieces) == 1 else b"".join(pieces))
        if self._outgoing.pending:
            self._send()
        if ended and not self._closing:
            self.close()

    def _read(self, tls: ssl.SSLObject) -> tuple[list[bytes], bool]:
        """What the records that are there hold, and whether the client has ended the session."""
        pieces: list[bytes] = []
        incoming = self._incoming
        try:
            while incoming.pending or tls.pending():
                piece = tls.read(_RECORD_BYTES)
                if not piece:
                    return pieces, True
                pieces.append(piece)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:  # the end of the session, or of all sense
            return pieces, True
        return pieces, False

    def eof_received(self) -> bool:
        if self._ready:
            self._above.eof_received()
        elif self._incoming.pending and not self._closing:
            self._ended = True  # its last words, perhaps why it goes, are still to be read
            return True
        return False

    def pause_writing(self) -> None:
        if self._ready:
            self._above.pause_writing()

    def resume_writing(self) -> None:
        if self._ready:
            self._above.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        has_spoken = self._object is not None or self._incoming.pending
        if has_spoken and not self._ready and not self._closing:
            self._listener.rejected(self._peer, "the client left during the TLS handshake")
        self._closing = True
        self._listener.handshakes.end(self)
        if self._ready:
            self._above.connection_lost(exc)
        else:
            self._listener.forget(self._above)

    # -- the handshake ---------------------------------------------------------------------------

    def _greeted(self, data: bytes) -> None:
        """The client has sent some of its part."""
        assert self._socket is not None
        is_first = self._object is None and not self._incoming.pending
        if is_first and data[0] != _HANDSHAKE:
            self._socket.write(_PLAIN)
            self._turn_away("the client does not speak TLS, this port does (https://)")
            return
        self._incoming.write(data)
        if self._incoming.pending > _WAITING_BYTES_MAX:
            self._socket.pause_reading()
        self._listener.handshakes.queue(self)

    def go_on(self) -> None:
        """The next step of the handshake, in its turn."""
        assert self._socket is not None
        if self._closing:
            return
        if self._incoming.pending > _WAITING_BYTES_MAX:
            self._socket.resume_reading()
        if self._shake_hands():
            self._pass_on()
            if self._ended:
                self._above.eof_received()
        if self._ended:
            self._socket.close()

    def _shake_hands(self) -> bool:
        """Whether the connection is ready for requests."""
        if self._object is None:
            self._object = self._tls.context().wrap_bio(self._incoming, self._outgoing, True)
        try:
            self._object.do_handshake()
        except ssl.SSLWantReadError:
            self._send()
            return False
        except ssl.SSLError as error:
            self._send()  # the alert
            self._turn_away(reason_of(error, "the client"))
            return False
        self._send()
        refusal = self._tls.refusal(self._object)
        if refusal is None and self._tls.settings.check_source and self._is_in_doubt(self._object):
            return False
        return self._open(refusal)

    def _is_in_doubt(self, tls: ssl.SSLObject) -> bool:
        """Whether it must be looked up if the certificate is for the address that the client is at;
        the connection waits for it."""
        certificate = tls.getpeercert()
        if not certificate or not self._host:
            return False
        hosts = hosts_in_doubt(certificate, self._host)
        if hosts is None:
            return False
        assert self._socket is not None
        self._socket.pause_reading()
        answer = self._listener.sources.is_one_of(self._host, hosts)
        answer.add_done_callback(self._told_source)
        return True

    def _told_source(self, answer: asyncio.Future[bool]) -> None:
        if self._closing or self._ended:
            return
        assert self._socket is not None
        self._socket.resume_reading()
        is_right = not answer.cancelled() and answer.result()
        refusal = f"the client's certificate is not for {self._host}, where it connects from"
        if self._open(None if is_right else refusal):
            self._pass_on()

    def _open(self, refusal: str | None) -> bool:
        """The connection is one for requests, or for a refusal; False when it has closed."""
        self._ready = True
        self._listener.handshakes.end(self)
        self._above.connection_made(cast(asyncio.BaseTransport, self))
        if refusal is not None:
            self._listener.rejected(self._peer, refusal)
            self._above.refuse(refusal)
        return not self._closing

    def _turn_away(self, why: str) -> None:
        """It is told why; the socket closes when the client does, or its answer might be lost."""
        self._closing = True
        self._listener.rejected(self._peer, why)
        assert self._socket is not None
        self._socket.write_eof()

    def give_up(self, why: str) -> None:
        """The handshake, or the client's own end of one that failed, takes too long."""
        if not self._closing:
            self._listener.rejected(self._peer, why)
        self._listener.handshakes.end(self)
        self.abort()

    def _send(self) -> None:
        if self._outgoing.pending and self._socket is not None:
            self._socket.write(self._outgoing.read())

    # -- the transport of what is above ----------------------------------------------------------

    def write(self, data: bytes) -> None:
        """See `asyncio.WriteTransport`."""
        tls = self._object
        if self._closing or tls is None:
            return
        size = tls.write(data)
        if size < len(data):
            rest = memoryview(data)
            while size < len(data):
                size += tls.write(rest[size:])
        self._send()

    def close(self) -> None:
        """Say goodbye, write what is left, close."""
        self._say_goodbye()
        assert self._socket is not None
        self._socket.close()

    def can_write_eof(self) -> bool:
        """See `asyncio.WriteTransport`."""
        return True

    def write_eof(self) -> None:
        """Nothing more will be written; the client is still heard."""
        self._say_goodbye()
        assert self._socket is not None
        self._socket.write_eof()

    def _say_goodbye(self) -> None:
        if self._closing or self._object is None:
            return
        self._closing = True
        try:
            self._object.unwrap()
        except ssl.SSLError:  # the client's own goodbye is not waited for
            pass
        self._send()

    def abort(self) -> None:
        """See `asyncio.WriteTransport`."""
        self._closing = True
        if self._socket is not None:
            self._socket.abort()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """The socket's; `ssl_object` is ours."""
        if name == "ssl_object":
            return self._object
        return default if self._socket is None else self._socket.get_extra_info(name, default)

    def __getattr__(self, name: str) -> Any:
        """Pausing, resuming and the sizes of buffers are the socket's."""
        return getattr(self._socket, name)
