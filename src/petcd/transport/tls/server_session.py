"""The server side of TLS on memory buffers, without I/O.

This module uses pyOpenSSL, because Python's `ssl` cannot request a client certificate without also
verifying the certificate by OpenSSL's rules, which differ from Go's. Here OpenSSL only checks that
the client holds the certificate's private key, and `Verifier` decides whether to trust the
certificate when the handshake completes.

Invariants:

* A session yields no application data unless the client's chain has been verified, or the settings
  require no client certificate.
* TLS sessions are never resumed, so a client presents its whole certificate chain on every
  connection. Go's and petcd's clients do not resume sessions anyway.
"""

from collections.abc import Sequence

from OpenSSL import SSL, crypto

from petcd.transport.rejections import Cause, Rejection
from petcd.transport.tls import verification
from petcd.transport.tls.certificate import Certificate
from petcd.transport.tls.cipher_suites import negotiation
from petcd.transport.tls.go_rules import Usage
from petcd.transport.tls.handshake_errors import HandshakeFailed, describe_rejection, rejection_for
from petcd.transport.tls.pem_files import read_key_pair, read_trusted
from petcd.transport.tls.record_io import RecordIo, SessionEnded, new_buffer
from petcd.transport.tls.settings import PROTOCOLS, TlsError, TlsSettings
from petcd.transport.tls.verification import CertificateRejected, Verifier, parse_chain

_HEADER_BYTES = 5
"""The size of a TLS record header: the record's type, version and 16-bit length."""
_CHAIN_DEPTH_MAX = 10
"""The maximum chain depth, which limits how many signatures OpenSSL checks for an untrusted client.
"""


class ServerContext:
    """The loaded certificate, key and trusted CAs of a listener."""

    def __init__(self, settings: TlsSettings) -> None:
        """Load the files in `settings`. Raises TlsError."""
        lowest, highest, ciphers = negotiation(settings)
        self.openssl = context = SSL.Context(SSL.TLS_SERVER_METHOD)
        context.set_min_proto_version(lowest)
        context.set_max_proto_version(highest)
        context.set_cipher_list(ciphers.encode())
        context.set_options(
            SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_COMPRESSION | SSL.OP_CIPHER_SERVER_PREFERENCE
        )
        # In TLS 1.3, OP_NO_TICKET alone does not prevent session resumption: OpenSSL still issues
        # tickets, which refer to the server's session cache. Disable that cache too.
        context.set_options(SSL.OP_NO_TICKET)
        context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        context.set_mode(SSL.MODE_RELEASE_BUFFERS)  # saves 34 KiB for each idle connection
        _use_key_pair(context, settings.cert_file, settings.key_file)
        self.buffer = new_buffer()
        """Scratch space for the sessions of this context. Only the event loop's thread uses it."""
        self.verifier: Verifier | None = None
        """Verifies client certificates. None if clients need no certificate."""
        if settings.requires_client_certificate():
            self.verifier = Verifier(read_trusted(settings.trusted_ca_file), Usage.CLIENT)
        try:
            context.set_alpn_select_callback(_select_protocol)
            if self.verifier is not None:
                context.set_verify(SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT, _screen)
                context.set_verify_depth(_CHAIN_DEPTH_MAX)
        except MemoryError:
            raise TlsError(
                "cannot serve TLS: pyOpenSSL's callbacks need memory that is writable and "
                "executable; turn off systemd's MemoryDenyWriteExecute, or allow SELinux's execmem"
            ) from None


class ServerSession:
    """One client's TLS connection. The caller moves bytes between this object and the socket."""

    def __init__(self, context: ServerContext, prefers_http1: bool = False) -> None:
        self._verifier = context.verifier
        self._tls = SSL.Connection(context.openssl)
        self._tls.set_accept_state()
        self._tls.set_app_data(_Screening(context.verifier, prefers_http1))
        self._records = RecordIo(self._tls, context.buffer)
        self._partial_record = b""
        self._unread_records = 0
        """An upper bound on the number of TLS records that have been received but not yet
        decrypted. `decrypt` calls OpenSSL at most this many times. Without the bound, it would
        always need one extra call to learn that no record is left."""
        self._is_trusted = False
        self.chain: Sequence[Certificate] = ()
        """The client's verified certificate, followed by the other certificates that it sent."""
        self.rejection: str | None = None
        """Why the client's certificate is not trusted, although the handshake completed."""
        self.is_closed = False
        """Whether the client has ended the session or sent an invalid record."""

    def receive(self, data: bytes) -> None:
        """Pass encrypted bytes from the socket to OpenSSL. An incomplete TLS record is buffered
        until the rest of it arrives."""
        if self._partial_record:
            data = self._partial_record + data
        size, end = len(data), 0
        while end + _HEADER_BYTES <= size:
            following = end + _HEADER_BYTES + (data[end + 3] << 8 | data[end + 4])
            if following > size:
                break
            end = following
            self._unread_records += 1
        self._partial_record = data[end:]
        if end:
            self._records.feed(data[:end])

    def handshake(self) -> bool:
        """Advance the handshake and return whether it is complete. If it is complete, the caller
        must check `rejection`, which is set if the client's certificate is not trusted.

        Raises HandshakeFailed. Whether this method returns or raises, the caller must then send the
        result of `take_output()` to the client. Only this method may run on another thread.
        """
        try:
            self._tls.do_handshake()
        except SSL.WantReadError:
            return False
        except SSL.Error as error:
            text = self._tls.get_app_data().rejection
            why = Rejection(text, Cause.DISTRUST) if text else rejection_for(_reason(error))
            raise HandshakeFailed(why) from None
        try:
            if self._verifier is not None:
                chain = self._presented_chain()
                self._verifier.verify(chain)
                self.chain = chain
            self._is_trusted = True
        except CertificateRejected as error:
            self.rejection = describe_rejection(error, "the client")
        return True

    def _presented_chain(self) -> list[Certificate]:
        leaf = self._tls.get_peer_certificate()
        presented = [] if leaf is None else [leaf, *(self._tls.get_peer_cert_chain() or ())]
        return parse_chain([_der(each) for each in presented])

    def decrypt(self, data: bytes) -> bytes:
        """Return the application data in `data`, which holds bytes from the socket, and in any
        records left over from the handshake. Sets `is_closed` if the session has ended."""
        self.receive(data)
        plaintext = []
        try:
            while self._unread_records:
                self._unread_records -= 1
                plaintext.append(self._records.decrypt_record())
        except SessionEnded:
            self.is_closed = True
        return b"".join(plaintext) if self._is_trusted else b""

    def encrypt(self, data: bytes | bytearray | memoryview) -> bytes:
        """Return the records that carry `data`, preceded by any other pending output."""
        try:
            self._records.encrypt(bytes(data))  # cffi rejects a bytearray or memoryview
        except SessionEnded:
            self.is_closed = True
        return self._records.take_output()

    def take_output(self) -> bytes:
        """Return all output that is waiting to be sent to the client."""
        return self._records.take_output()

    def shut_down(self) -> bytes:
        """End the session, and return the close_notify alert to send to the client. The server does
        not wait for the client's close_notify in return."""
        try:
            self._tls.shutdown()
        except SSL.Error:
            pass
        return self.take_output()

    def selected_alpn_protocol(self) -> str | None:
        """The protocol that the handshake agreed on, if any."""
        return self._tls.get_alpn_proto_negotiated().decode() or None

    def common_name(self) -> str:
        """The CN of the client's verified certificate, or empty."""
        return self.chain[0].identity.common_name if self.chain else ""


class _Screening:
    """Ends a handshake early if the client's leaf certificate is clearly unacceptable.

    The client gets a TLS alert only if the server rejects it during the handshake. This check runs
    during the handshake, but sees only the leaf certificate. A client that passes is therefore not
    yet trusted: `Verifier` checks the whole chain after the handshake.
    """

    def __init__(self, verifier: Verifier | None, prefers_http1: bool) -> None:
        self.prefers_http1 = prefers_http1  # for the handshake's other callback
        self._verifier = verifier
        self.rejection: str | None = None

    def may_continue(self, leaf: crypto.X509, code: int) -> bool:
        """Return whether the handshake may continue. `code` is the X509_V_ERR code that OpenSSL
        reports for the leaf. OpenSSL has no trusted CAs here, so it finds every issuer unknown."""
        try:
            if code == verification.EXPIRED:
                raise CertificateRejected(code, "certificate has expired")
            if code == verification.NOT_YET_VALID:
                raise CertificateRejected(code, "certificate is not yet valid")
            if code in (verification.UNKNOWN_ISSUER, verification.SELF_SIGNED):
                self._require_known_issuer(parse_chain([_der(leaf)])[0], code)
        except CertificateRejected as error:
            self.rejection = describe_rejection(error, "the client")
        return self.rejection is None

    def _require_known_issuer(self, leaf: Certificate, code: int) -> None:
        assert self._verifier is not None
        if self._verifier.possible_roots([leaf]) or self._verifier.trusts_directly(leaf):
            return
        if code == verification.UNKNOWN_ISSUER:
            raise CertificateRejected(code, "unable to get local issuer certificate")
        # OpenSSL reports SELF_SIGNED if the leaf's issuer name equals its subject. The issuer may
        # instead be an intermediate CA with that same name, so check the signature.
        if leaf.is_signed_by(leaf):
            raise CertificateRejected(code, "self-signed certificate")


def _screen(tls: SSL.Connection, certificate: crypto.X509, code: int, depth: int, ok: int) -> bool:
    """OpenSSL's verify callback."""
    screening: _Screening = tls.get_app_data()
    return bool(ok) or depth > 0 or screening.may_continue(certificate, code)


def _select_protocol(tls: SSL.Connection, offered: list[bytes]) -> bytes:
    if tls.get_app_data().prefers_http1 and b"http/1.1" in offered:
        return b"http/1.1"
    for protocol in map(str.encode, PROTOCOLS):
        if protocol in offered:
            return protocol
    return SSL.NO_OVERLAPPING_PROTOCOLS  # type: ignore[return-value]


def _use_key_pair(context: SSL.Context, cert_file: str, key_file: str) -> None:
    key = read_key_pair(cert_file, key_file).key
    try:
        context.use_certificate_chain_file(cert_file)
        context.use_privatekey(key)
        context.check_privatekey()  # fails if the certificate file changed since it was read
    except (SSL.Error, crypto.Error) as error:
        raise TlsError(f"cannot use the certificate {cert_file}: {_reason(error)}") from None


def _der(certificate: crypto.X509) -> bytes:
    return crypto.dump_certificate(crypto.FILETYPE_ASN1, certificate)


def _reason(error: Exception) -> str:
    """The reason of the first entry in OpenSSL's error queue."""
    queue = error.args[0] if error.args else None
    return str(queue[0][2]) if isinstance(queue, list) and queue else "unexpected end of data"
