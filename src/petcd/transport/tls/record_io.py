"""Encrypts and decrypts application data by calling OpenSSL directly, for the per-request path.

pyOpenSSL's `recv`, `send`, `bio_read` and `bio_write` each allocate a buffer and make several
Python calls, which costs about a tenth of a busy member's throughput. This module makes the same
four OpenSSL calls through the same bindings. It is the only code that uses private attributes of
`OpenSSL.SSL.Connection`, so pyproject.toml limits pyOpenSSL to one major version.

Handshakes, certificate verification and shutdown are left to the `server_session` module.
"""

from typing import Any

from cryptography.hazmat.bindings.openssl.binding import Binding
from OpenSSL import SSL

_ffi: Any = Binding.ffi
_lib: Any = Binding.lib
_BUFFER_BYTES = 64 << 10
"""The size of the scratch buffer into which OpenSSL writes its output. It is large enough for the
plaintext of any TLS record (16 KiB), and for most responses after encryption."""


class SessionEnded(Exception):
    """The client has ended the TLS session, or has sent an invalid record."""


def new_buffer() -> Any:
    """Return a scratch buffer, which all `RecordIo` objects of one thread can share."""
    return _ffi.new("char[]", _BUFFER_BYTES)


class RecordIo:
    """Encrypts and decrypts the TLS records of one connection. It works on memory buffers and does
    no socket I/O."""

    __slots__ = ("_buffer", "_connection", "_input", "_output", "_ssl")

    def __init__(self, connection: SSL.Connection, buffer: Any) -> None:
        self._connection = connection  # owns the three pointers below
        self._ssl = connection._ssl
        self._input = connection._into_ssl
        self._output = connection._from_ssl
        self._buffer = buffer

    def feed(self, records: bytes) -> None:
        """Give OpenSSL encrypted bytes from the socket. `records` must not be empty."""
        if _lib.BIO_write(self._input, records, len(records)) <= 0:
            _lib.ERR_clear_error()
            raise MemoryError("cannot buffer TLS input")

    def decrypt_record(self) -> bytes:
        """Return the next record's plaintext, or b"" if there is none. Raises SessionEnded."""
        size = _lib.SSL_read(self._ssl, self._buffer, _BUFFER_BYTES)
        if size > 0:
            plaintext: bytes = _ffi.unpack(self._buffer, size)
            return plaintext
        if _lib.SSL_get_error(self._ssl, size) == _lib.SSL_ERROR_WANT_READ:
            return b""
        _lib.ERR_clear_error()  # the thread's next OpenSSL call would otherwise see this error
        raise SessionEnded

    def encrypt(self, data: bytes) -> None:
        """Append the records that carry `data` to the output. Raises SessionEnded."""
        size = len(data)
        written = _lib.SSL_write(self._ssl, data, size)
        if 0 < written < size:  # OpenSSL writes one record per call
            with _ffi.from_buffer(data) as start:
                while written < size:
                    more = _lib.SSL_write(self._ssl, start + written, size - written)
                    if more <= 0:
                        break
                    written += more
        if written < size:
            _lib.ERR_clear_error()
            raise SessionEnded

    def take_output(self) -> bytes:
        """Return all encrypted bytes that are waiting to be sent."""
        chunks: list[bytes] = []
        while True:
            size = _lib.BIO_read(self._output, self._buffer, _BUFFER_BYTES)
            if size > 0:
                chunks.append(_ffi.unpack(self._buffer, size))
            if size < _BUFFER_BYTES:
                return b"".join(chunks)
