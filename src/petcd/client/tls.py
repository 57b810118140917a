"""TLS for the client's connections: configuration, and error messages in Go's wording.

`connect_any` dials the endpoints and asks `ClientTls` to wrap each connected socket. `connect_any`
then runs the TLS handshake itself, so that it can wait for other endpoints at the same time. The
wrapped socket is a `TlsStream`, which behaves like a plain non-blocking socket.

This module imports `ssl`, which is slow to load, so `etcdctl` imports this module only when an
endpoint uses TLS.
"""

import socket
import ssl
from collections.abc import Callable

from petcd.client.endpoint import Endpoint, split_host_port
from petcd.client.readiness import READ, WRITE
from petcd.transport.tls import contexts as tls_contexts
from petcd.transport.tls.contexts import TlsError, TlsSettings
from petcd.transport.tls.handshake_errors import text_of

__all__ = ["ClientTls", "TlsError", "text_of"]

_UNTRUSTED = (2, 18, 19, 20, 21)
_OUT_OF_DATE = (9, 10)
_OTHER_NAME = (62, 64)
"""OpenSSL's X509_V_ERR codes for an untrusted chain (`_UNTRUSTED`), an expired or not yet valid
certificate (`_OUT_OF_DATE`), and a certificate for another host (`_OTHER_NAME`)."""
_PLAIN_PEER = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "HTTP_REQUEST", "PACKET_LENGTH")


class _Contexts(tls_contexts.ClientTls):
    def _make_context(self) -> ssl.SSLContext:
        from petcd.client.tls_stream import TlsStream  # imports `cryptography`, which is slow

        context = super()._make_context()
        context.sslsocket_class = TlsStream
        return context


class ClientTls:
    """The TLS configuration of one client, shared by all of its connections.

    `protocol` is the ALPN protocol, `h2` or `http/1.1`. Without `ca_file`, the system's CAs are
    trusted. Server certificates must be valid for `server_name` or, if `server_name` is empty, for
    the endpoint's host. Certificate and key files that change on disk are reloaded for the next
    connection. If the changed files are unusable, `on_fault` is called with the reason.
    """

    def __init__(
        self,
        protocol: str,
        *,
        ca_file: str = "",
        cert_file: str = "",
        key_file: str = "",
        verify: bool = True,
        server_name: str = "",
        on_fault: Callable[[str], None] = lambda why: None,
    ) -> None:
        """Raises TlsError if a file cannot be loaded."""
        if bool(cert_file) != bool(key_file):
            both = f"key: {key_file}, cert: {cert_file}"
            raise TlsError(f"KeyFile and CertFile must both be present[{both}]")
        settings = TlsSettings(cert_file=cert_file, key_file=key_file, trusted_ca_file=ca_file)
        self._contexts = _Contexts(settings, on_fault, verify=verify, protocol=protocol)
        self._server_name = server_name
        self._verify = verify

    def with_protocol(self, protocol: str) -> ClientTls:
        """Return a copy of this configuration for another ALPN protocol. Raises TlsError."""
        files = self._contexts.settings
        return ClientTls(
            protocol,
            ca_file=files.trusted_ca_file,
            cert_file=files.cert_file,
            key_file=files.key_file,
            verify=self._verify,
            server_name=self._server_name,
        )

    @property
    def context(self) -> ssl.SSLContext:
        """The context for a new connection."""
        return self._contexts.context()

    def name_of(self, endpoint: Endpoint) -> str:
        """The host that the endpoint's certificate must be valid for."""
        if self._server_name:
            return self._server_name
        if endpoint.network == "unix":
            return "localhost"
        return split_host_port(endpoint.address)[0] or "localhost"

    def wrap(self, sock: socket.socket, endpoint: Endpoint) -> ssl.SSLSocket:
        """Wrap a connected socket. The caller runs the handshake."""
        name = self.name_of(endpoint)
        return self.context.wrap_socket(sock, server_hostname=name, do_handshake_on_connect=False)

    @staticmethod
    def awaited(error: OSError) -> int:
        """Return the poll event to wait for after a handshake step raised `error`.

        The result is `READ` or `WRITE` if the step would have blocked, and 0 if the handshake has
        failed.
        """
        if isinstance(error, ssl.SSLWantReadError):
            return READ
        return WRITE if isinstance(error, ssl.SSLWantWriteError) else 0

    def reason(self, error: OSError, endpoint: Endpoint) -> str:
        """Describe a failed handshake in Go's wording."""
        if isinstance(error, ssl.SSLCertVerificationError):
            return f"x509: {self._verification_failure(error, endpoint)}"
        if isinstance(error, ssl.SSLEOFError | ConnectionResetError):
            return "EOF; does the server speak TLS? If not, its URL begins with http://"
        if any(sign in (getattr(error, "reason", None) or "") for sign in _PLAIN_PEER):
            why = "first record does not look like a TLS handshake"
            return f"tls: {why}; does the server speak TLS? If not, its URL begins with http://"
        return text_of(error)

    def _verification_failure(self, error: ssl.SSLCertVerificationError, endpoint: Endpoint) -> str:
        if error.verify_code in _UNTRUSTED:
            return "certificate signed by unknown authority"
        if error.verify_code in _OUT_OF_DATE:
            return f"certificate has expired or is not yet valid: {error.verify_message}"
        if error.verify_code in _OTHER_NAME:
            return f"certificate is not valid for {self.name_of(endpoint)}"
        return error.verify_message
