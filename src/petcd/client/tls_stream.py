"""Wraps a TLS socket so that callers can handle its errors like those of an ordinary non-blocking
socket."""

import ssl
from typing import Any

from petcd.transport.tls.client_context import VerifiedSocket
from petcd.transport.tls.handshake_errors import text_of


class TlsStream(VerifiedSocket):
    """A TLS socket that raises BlockingIOError when an operation would block, and ConnectionError
    when TLS fails."""

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        try:
            return super().recv(buflen, flags)
        except ssl.SSLError as error:
            raise _socket_error(error) from None

    def send(self, data: Any, flags: int = 0) -> int:
        try:
            return super().send(data, flags)
        except ssl.SSLError as error:
            raise _socket_error(error) from None


def _socket_error(error: ssl.SSLError) -> OSError:
    if isinstance(error, ssl.SSLWantReadError | ssl.SSLWantWriteError):
        return BlockingIOError()
    return ConnectionError(text_of(error))
