"""The client side of TLS: an `ssl.SSLContext` that accepts the same server certificates as Go's
`crypto/x509`, which etcd uses.

Python's `ssl` has no verification hook, so this module turns off OpenSSL's chain check and runs
petcd's `Verifier` as the last step of `do_handshake`. OpenSSL still checks that the server holds
the private key of the certificate. The context works wherever an `ssl.SSLContext` does, including
asyncio and uvloop.

Invariant: no application data is read or written before the server is verified. OpenSSL would
complete a handshake implicitly on the first read or write, without running `Verifier`. Therefore
`read`, `write` and `send` first call `do_handshake` if the server is not yet verified.
"""

import socket
import ssl
from typing import Any

from petcd.transport.tls.certificate import Certificate
from petcd.transport.tls.cipher_suites import negotiation
from petcd.transport.tls.go_rules import Usage
from petcd.transport.tls.pem_files import read_key_pair, read_trusted
from petcd.transport.tls.settings import PROTOCOLS, TlsError, TlsSettings
from petcd.transport.tls.verification import Verifier, parse_chain


class VerifiedObject(ssl.SSLObject):
    """A TLS connection over memory buffers, as used by event loops, that verifies the server before
    any read or write."""

    host = ""
    is_verified = False

    def do_handshake(self) -> None:
        super().do_handshake()
        _verify(self)

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:
        if not self.is_verified:
            self.do_handshake()
        return super().read(len, buffer)

    def write(self, data: Any) -> int:
        if not self.is_verified:
            self.do_handshake()
        return super().write(data)


class VerifiedSocket(ssl.SSLSocket):
    """A TLS socket that verifies the server before any read or write. `ssl` implements all other
    I/O methods through `read`, `write` and `send`."""

    host = ""
    is_verified = False

    def do_handshake(self, block: bool = False) -> None:
        super().do_handshake()
        _verify(self)

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:
        if not self.is_verified:
            self.do_handshake()
        return super().read(len, buffer)

    def write(self, data: Any) -> int:
        if not self.is_verified:
            self.do_handshake()
        return super().write(data)

    def send(self, data: Any, flags: int = 0) -> int:
        if not self.is_verified:
            self.do_handshake()
        return super().send(data, flags)


class ClientContext(ssl.SSLContext):
    """A client's `ssl.SSLContext` that accepts the same server certificates as Go's `crypto/x509`.
    Create it with `new_client_context`. Every connection needs a `server_hostname`."""

    sslobject_class = VerifiedObject
    sslsocket_class = VerifiedSocket
    verifier: Verifier | None
    """Verifies server certificates. None if verification is disabled, so that every server is
    trusted."""

    def wrap_bio(  # type: ignore[override]
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | None = None,
    ) -> ssl.SSLObject:
        """Like `ssl.SSLContext.wrap_bio`, but without session resumption."""
        assert not server_side
        wrapped = super().wrap_bio(incoming, outgoing, server_hostname=_sni(server_hostname))
        assert isinstance(wrapped, VerifiedObject)
        wrapped.host = server_hostname or ""
        return wrapped

    def wrap_socket(  # type: ignore[override]
        self,
        sock: socket.socket,
        *,
        do_handshake_on_connect: bool = True,
        server_hostname: str | None = None,
    ) -> ssl.SSLSocket:
        """Like `ssl.SSLContext.wrap_socket`, but only for a connected socket and without session
        resumption."""
        wrapped = super().wrap_socket(
            sock, do_handshake_on_connect=False, server_hostname=_sni(server_hostname)
        )
        assert isinstance(wrapped, VerifiedSocket)
        wrapped.host = server_hostname or ""
        if do_handshake_on_connect:
            try:
                wrapped.do_handshake()
            except BaseException:
                wrapped.close()
                raise
        return wrapped


def new_client_context(settings: TlsSettings, *, verify: bool) -> ClientContext:
    """Create a context from the certificate, key and CA files in `settings`. Raises TlsError."""
    lowest, highest, ciphers = negotiation(settings)
    context = ClientContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verifier = (
        Verifier(read_trusted(settings.trusted_ca_file), Usage.SERVER) if verify else None
    )
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(PROTOCOLS)
    # Forbid renegotiation, so that the server cannot replace the verified certificate.
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.minimum_version = ssl.TLSVersion(lowest)
    context.maximum_version = ssl.TLSVersion(highest)
    context.set_ciphers(ciphers)
    if settings.cert_file:
        _load_key_pair(context, settings.cert_file, settings.key_file)
    return context


def presented_chain(connection: Any) -> list[Certificate]:
    """The certificates that the server presented, leaf first. Raises CertificateRejected."""
    return parse_chain(connection.get_unverified_chain())


def _verify(connection: VerifiedObject | VerifiedSocket) -> None:
    context = connection.context
    assert isinstance(context, ClientContext)
    if context.verifier is not None:
        host = connection.host
        ascii_host = host if host.isascii() else host.encode("idna").decode()
        context.verifier.verify(presented_chain(connection), ascii_host)
    connection.is_verified = True


def _sni(host: str | None) -> str | None:
    """Return the SNI name for a host. It has no trailing dot, because Go's servers reject such a
    name (RFC 6066, section 3)."""
    return (host or "").rstrip(".") or None


def _load_key_pair(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    try:
        context.load_cert_chain(cert_file, key_file, password=lambda: b"")  # never prompt
    except OSError as error:
        read_key_pair(cert_file, key_file)  # raises a clearer error; OpenSSL only says "PEM lib"
        reason = (getattr(error, "reason", None) or str(error)).lower().replace("_", " ")
        raise TlsError(f"cannot use the certificate {cert_file}: {reason}") from None
