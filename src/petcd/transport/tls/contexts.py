"""TLS contexts made of files and settings, for servers and for clients.

A `ServerTls` looks at its files whenever a client connects, a `ClientTls` whenever it connects to
a server; each makes a new context when one has changed. So certificates are renewed without a
restart, and open connections stay as they are. Files that do not fit together, as in the middle of
a renewal, are reported once, and the last good context goes on.

It knows no sockets (`tls_socket`). Names and meanings are those of etcd's flags.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
PROTOCOLS = ["h2", "http/1.1"]

CIPHER_SUITES = {
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
}
"""Go's names of suites for TLS 1.2, and OpenSSL's. Those of TLS 1.3 cannot be chosen, as in Go."""

_NO_TLS_SPOKEN = ("wrong version number", "record layer failure", "packet length too long")
"""OpenSSL's reasons when the first bytes are no TLS."""

_READINGS = 5
"""How often files are read that change while they are read."""

Stamp = tuple[int, int, int] | None


class TlsError(Exception):
    """Files or settings from which no context can be made; one line that names the file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsSettings:
    """What one role (clients' port, peers' port, a client) uses. Empty means not given."""

    cert_file: str = ""
    key_file: str = ""
    trusted_ca_file: str = ""
    client_cert_auth: bool = False
    crl_file: str = ""
    min_version: str = "TLS1.2"
    max_version: str = ""
    cipher_suites: tuple[str, ...] = ()
    allowed_cns: tuple[str, ...] = ()
    allowed_hostnames: tuple[str, ...] = ()
    check_source: bool = False
    """Whether a client's certificate must be for the address that it connects from."""

    def files(self) -> list[str]:
        """Those that are read."""
        named = (self.cert_file, self.key_file, self.trusted_ca_file, self.crl_file)
        return [path for path in named if path]


class _RenewedTls:
    """One side of one role. `on_fault` gets a line when changed files cannot be used."""

    other = ""
    """Whom it checks, for texts."""

    def __init__(self, settings: TlsSettings, on_fault: Callable[[str], None]) -> None:
        """Raises TlsError. Without files nothing is made before the first connection."""
        self.settings = settings
        self._on_fault = on_fault
        self._revoked: frozenset[int] = frozenset()
        self._stamps = self._look()
        self._context = self._make() if self._stamps else None

    def context(self) -> ssl.SSLContext:
        """For one more connection. Raises TlsError when there has been no usable one yet."""
        stamps = self._look()
        if self._context is None:
            self._context = self._make()
        elif stamps != self._stamps:
            self._stamps = stamps
            try:
                self._context = self._make()
            except TlsError as error:
                self._on_fault(str(error))
        return self._context

    def refusal(self, connection: ssl.SSLObject) -> str | None:
        """Why the other's certificate, which is valid, does not let it in; None if it does."""
        settings, other = self.settings, self.other
        if self._revoked:
            serial_numbers = _serial_numbers(connection)
            if not serial_numbers and connection.context.verify_mode == ssl.CERT_REQUIRED:
                return f"{other} has no certificate"
            if not self._revoked.isdisjoint(serial_numbers):
                return f"{other}'s certificate is revoked"
        if not (settings.allowed_cns or settings.allowed_hostnames):
            return None
        certificate: dict[str, Any] | None = connection.getpeercert()
        if not certificate:
            return f"{other} has no certificate"
        name = common_name(certificate)
        if settings.allowed_cns and name not in settings.allowed_cns:
            return f'{other}\'s certificate has the CN "{name}", which is not allowed'
        if settings.allowed_hostnames and not _is_for(certificate, settings.allowed_hostnames):
            return f"{other}'s certificate is for none of the allowed host names"
        return None

    def _look(self) -> list[Stamp]:
        return [_stamp(path) for path in self.settings.files()]

    def _make(self) -> ssl.SSLContext:
        """Reads again what was replaced meanwhile.

        OpenSSL opens the certificate, then the key, even when one file holds both: it may get the
        old one and the new one.
        """
        for _ in range(_READINGS - 1):
            before = self._look()
            try:
                return self._read()
            except TlsError:
                if self._look() == before:
                    raise
        return self._read()

    def _read(self) -> ssl.SSLContext:
        context = self._make_context()
        self._revoked = _revoked(self.settings.crl_file)
        return context

    def _make_context(self) -> ssl.SSLContext:
        raise NotImplementedError


class ServerTls(_RenewedTls):
    """The side that is connected to."""

    other = "the client"

    def _make_context(self) -> ssl.SSLContext:
        settings = self.settings
        context = _context(ssl.PROTOCOL_TLS_SERVER, settings)
        # No session tickets, in TLS 1.3 or 1.2: a ticket omits the certificate chain that the CRL
        # is checked against. Go's clients and petcd's do not use tickets anyway.
        context.num_tickets = 0
        context.options |= ssl.OP_NO_TICKET
        if settings.client_cert_auth or settings.trusted_ca_file:
            context.verify_mode = ssl.CERT_REQUIRED
            _trust(context, settings.trusted_ca_file, ssl.Purpose.CLIENT_AUTH)
        return context


class ClientTls(_RenewedTls):
    """The side that connects. Unless told to `verify`, it trusts every server."""

    other = "the server"

    def __init__(
        self,
        settings: TlsSettings,
        on_fault: Callable[[str], None],
        *,
        verify: bool = True,
        protocol: str = "http/1.1",
    ) -> None:
        """`protocol` is what is spoken inside, or `h2`. Raises TlsError."""
        self._verify = verify
        self._protocol = protocol
        super().__init__(settings, on_fault)

    def _make_context(self) -> ssl.SSLContext:
        context = client_context(self.settings, verify=self._verify)
        context.set_alpn_protocols([self._protocol])
        return context


def client_context(settings: TlsSettings, *, verify: bool = True) -> ssl.SSLContext:
    """For connections to a server, whose name is given with each. Raises TlsError."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT, settings)
    context.hostname_checks_common_name = False  # as Go: only alternative names count
    if verify:
        _trust(context, settings.trusted_ca_file, ssl.Purpose.SERVER_AUTH)
    else:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def reason_of(error: ssl.SSLError, other: str) -> str:
    """What went wrong in a handshake with `other` ("the client"), in a few words.

    The numbers are OpenSSL's X509_V_ERR: self-signed, alone or in a chain, and an unknown issuer.
    """
    if isinstance(error, ssl.SSLCertVerificationError):
        text = f"{other}'s certificate: {error.verify_message.rstrip('.')}"
        return (
            f"{text} (no trusted authority signed it)"
            if error.verify_code in (18, 19, 20)
            else text
        )
    reason = (error.reason or str(error)).lower().replace("_", " ")
    if reason in _NO_TLS_SPOKEN:
        return f"{other} does not speak TLS"
    _, is_alert, alert = reason.partition("alert ")
    return f"{other} ended the handshake: {alert}" if is_alert else reason


def _context(protocol: int, settings: TlsSettings) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.set_alpn_protocols(PROTOCOLS)
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.minimum_version = _version(settings.min_version or "TLS1.2")
    if settings.max_version:
        context.maximum_version = _version(settings.max_version)
    if settings.cipher_suites:
        context.set_ciphers(":".join(_cipher(name) for name in settings.cipher_suites))
    if settings.cert_file:
        _load_pair(context, settings.cert_file, settings.key_file)
    return context


def _version(name: str) -> ssl.TLSVersion:
    if name not in VERSIONS:
        raise TlsError(f'unexpected TLS version "{name}": must be one of {", ".join(VERSIONS)}')
    return VERSIONS[name]


def _cipher(name: str) -> str:
    if name not in CIPHER_SUITES:
        raise TlsError(f'unexpected TLS cipher suite "{name}"')
    return CIPHER_SUITES[name]


def _load_pair(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    for path in (cert_file, key_file):
        _check_readable(path)
    try:
        context.load_cert_chain(cert_file, key_file, password=lambda: b"")  # it would ask for one
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise TlsError(f"the key {key_file} is not that of {cert_file}") from None
        raise TlsError(f"no certificate and key in {cert_file} and {key_file}: {error}") from None


def _trust(context: ssl.SSLContext, ca_file: str, purpose: ssl.Purpose) -> None:
    if not ca_file:
        context.load_default_certs(purpose)
        return
    _check_readable(ca_file)
    context.verify_flags |= ssl.VerifyFlags.VERIFY_X509_PARTIAL_CHAIN  # as Go: what is listed
    try:
        context.load_verify_locations(ca_file)
    except ssl.SSLError as error:
        raise TlsError(f"no certificate authority in {ca_file}: {error}") from None


def _check_readable(path: str) -> None:
    try:
        with open(path, "rb"):
            pass
    except OSError as error:
        raise TlsError(f"cannot read {path}: {(error.strerror or str(error)).lower()}") from None


def _stamp(path: str) -> Stamp:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size, found.st_ino


def _revoked(path: str) -> frozenset[int]:
    """The serial numbers in a revocation list, PEM or DER."""
    if not path:
        return frozenset()
    from cryptography import x509  # slow to import, and few have such a list

    _check_readable(path)
    with open(path, "rb") as file:
        data = file.read()
    read = x509.load_pem_x509_crl if b"-----BEGIN" in data else x509.load_der_x509_crl
    try:
        return frozenset(entry.serial_number for entry in read(data))
    except ValueError as error:
        raise TlsError(f"no revocation list in {path}: {error}") from None


def _serial_numbers(connection: Any) -> set[int]:
    """Those of the other's certificate and of the authorities' that it has sent along, any of which
    may be revoked. Python 3.13 has a public name for the list."""
    chain = connection._sslobj.get_unverified_chain() or ()
    return {int(each.get_info()["serialNumber"], 16) for each in chain}


def common_name(certificate: dict[str, Any] | None) -> str:
    """The CN of a certificate as `getpeercert` gives it: the last one, as in Go; or empty."""
    fields = [field for part in (certificate or {}).get("subject", ()) for field in part]
    return next((str(value) for name, value in reversed(fields) if name == "commonName"), "")


def _is_for(certificate: dict[str, Any], hostnames: tuple[str, ...]) -> bool:
    named = certificate.get("subjectAltName", ())
    names = {str(value).lower() for kind, value in named if kind in ("DNS", "IP Address")}
    return any(
        host.lower() in names or "*." + host.lower().partition(".")[2] in names
        for host in hostnames
    )
