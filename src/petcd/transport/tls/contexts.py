"""Server-side and client-side TLS contexts that reload their certificate files.

`ServerTls` and `ClientTls` check their files for changes before each new connection, and reload
them if needed. Certificates can therefore be renewed without a restart, and open connections are
not affected, except that a listener closes those of revoked certificates. If the changed files are
unusable, as in the middle of a renewal, the problem is reported once to `on_fault`, and the
previously loaded certificates stay in use.

`cryptography` and pyOpenSSL are slow to import, so this module imports the modules that need them
inside functions. A process that uses no TLS never loads these libraries.
"""

import os
import ssl
from collections.abc import Callable, Sequence

from petcd.transport.tls.handshake_errors import certificate_of
from petcd.transport.tls.settings import VERSIONS, TlsError, TlsSettings
lazy from petcd.transport.tls.certificate import Certificate
lazy from petcd.transport.tls.server_session import ServerContext, ServerSession

__all__ = ["VERSIONS", "ClientTls", "ServerTls", "TlsError", "TlsSettings", "client_context"]

_LOAD_ATTEMPTS = 5
"""The most attempts to load the files if they keep changing while they are read."""

FileStamp = tuple[int, int, int] | None


class _ReloadingTls[Context]:
    """The base of `ServerTls` and `ClientTls`: a TLS context that is reloaded when its files
    change. `on_fault` receives a message when changed files are unusable."""

    other = ""
    """How error messages refer to the remote side: "the client" or "the server"."""

    def __init__(self, settings: TlsSettings, on_fault: Callable[[str], None]) -> None:
        """Create the TLS context from the files named in `settings`. If `settings` names no files,
        creating the context is postponed until it is first used. Raises TlsError."""
        self.settings = settings
        self._on_fault = on_fault
        self._revoked: frozenset[int] = frozenset()
        self._stamps = self._file_stamps()
        self._context = self._load_with_retries() if self._stamps else None

    def context(self) -> Context:
        """Return the TLS context for a new connection, reloading the files if they have changed. If
        a reload fails, return the previous context. Raises TlsError only if loading fails and there
        is no previous context."""
        stamps = self._file_stamps()
        if self._context is None:
            self._context = self._load_with_retries()
        elif stamps != self._stamps:
            self._stamps = stamps
            try:
                self._context = self._load_with_retries()
            except TlsError as error:
                self._on_fault(str(error))
        return self._context

    def is_revoked(self, chain: Sequence[Certificate]) -> bool:
        """Return whether the CRL lists any presented certificate, not only the leaf, as in etcd."""
        return any(certificate.serial_number in self._revoked for certificate in chain)

    def _denial(self, chain: Sequence[Certificate], *, is_verified: bool) -> str | None:
        """Check a presented chain against the CRL and the allowed CNs and host names. Return the
        reason to reject it, or None."""
        settings, other = self.settings, self.other
        if self.is_revoked(chain):
            return f"{certificate_of(other)} is revoked"
        if not (settings.allowed_cns or settings.allowed_hostnames):
            return None
        if not (chain and is_verified):
            return f"{other} has no certificate"
        identity = chain[0].identity
        if settings.allowed_cns and identity.common_name not in settings.allowed_cns:
            name = identity.common_name
            return f'{certificate_of(other)} has the CN "{name}", which is not allowed'
        hosts = settings.allowed_hostnames
        if hosts and not any(map(identity.is_valid_for, hosts)):
            return f"{certificate_of(other)} is for none of the allowed host names"
        return None

    def _file_stamps(self) -> list[FileStamp]:
        return [_file_stamp(path) for path in self.settings.files()]

    def _load_with_retries(self) -> Context:
        """Load the files. If loading fails and the files changed while they were read, retry.

        The certificate and the key are read separately even if one file holds both, so during a
        renewal this method may read the old certificate and the new key.
        """
        for _ in range(_LOAD_ATTEMPTS - 1):
            before = self._file_stamps()
            try:
                return self._load()
            except TlsError:
                if self._file_stamps() == before:
                    raise
        return self._load()

    def _load(self) -> Context:
        from petcd.transport.tls.pem_files import read_revoked

        # load the CRL first: it must apply even if another file is broken
        if self.settings.crl_file:
            self._revoked = read_revoked(self.settings.crl_file)
        return self._make_context()

    def _make_context(self) -> Context:
        raise NotImplementedError


class ServerTls(_ReloadingTls["ServerContext"]):
    """The TLS configuration of a listener. It reloads its files when they change."""

    other = "the client"

    def new_session(self, *, prefers_http1: bool = False) -> ServerSession:
        """The TLS state for a newly accepted connection."""
        return ServerSession(self.context(), prefers_http1)

    def rejection(self, session: ServerSession) -> str | None:
        """Return the reason to reject a client after a completed handshake, or None."""
        if session.rejection is not None:
            return session.rejection
        if self.settings.requires_client_certificate() and not session.chain:
            return "the client has no certificate"
        return self._denial(session.chain, is_verified=True)

    def _make_context(self) -> ServerContext:
        return ServerContext(self.settings)


class ClientTls(_ReloadingTls[ssl.SSLContext]):
    """The TLS configuration of outgoing connections. `verify=False` trusts every server."""

    other = "the server"

    def __init__(
        self,
        settings: TlsSettings,
        on_fault: Callable[[str], None],
        *,
        verify: bool = True,
        protocol: str = "http/1.1",
    ) -> None:
        """`protocol` is the ALPN protocol, `http/1.1` or `h2`. Raises TlsError."""
        self._verify = verify
        self._protocol = protocol
        super().__init__(settings, on_fault)

    def rejection(self, connection: ssl.SSLObject) -> str | None:
        """Return the reason to reject a server after a completed handshake, or None."""
        from petcd.transport.tls.client_context import presented_chain

        if not (self._revoked or self.settings.allowed_cns or self.settings.allowed_hostnames):
            return None
        try:
            chain = presented_chain(connection)
        except ssl.SSLCertVerificationError as error:
            return f"the server's certificate: {error.verify_message}"
        if not chain:
            return "the server has no certificate"
        return self._denial(chain, is_verified=self._verify)

    def _make_context(self) -> ssl.SSLContext:
        context = client_context(self.settings, verify=self._verify)
        context.set_alpn_protocols([self._protocol])
        return context


def client_context(settings: TlsSettings, *, verify: bool = True) -> ssl.SSLContext:
    """A context for outgoing connections that never reloads its files. Raises TlsError."""
    from petcd.transport.tls.client_context import new_client_context

    return new_client_context(settings, verify=verify)


def _file_stamp(path: str) -> FileStamp:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size, found.st_ino
