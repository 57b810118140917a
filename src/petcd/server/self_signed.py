"""Certificates that a member makes for itself, in the files where etcd has them.

    DATA-DIR/fixtures/client/   cert.pem, key.pem     for --auto-tls
    DATA-DIR/fixtures/peer/     cert.pem, key.pem     for --peer-auto-tls

A pair is made once and used until it has expired; the first start after that makes a new one. The
certificate is written last: without it there is no pair, whenever the process was killed.
"""

import contextlib
import datetime
import ipaddress
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING

from petcd.storage.datadir import make_directory
from petcd.storage.files import OsFiles, replace_file
from petcd.transport.tls.contexts import TlsError

if TYPE_CHECKING:
    from cryptography import x509

YEAR = datetime.timedelta(days=365)


def self_signed(folder: str, hosts: Sequence[str], years: int) -> tuple[str, str]:
    """The files of the certificate and its key, made for these names and addresses if there are
    none that are valid. Raises TlsError."""
    cert, key = (os.path.abspath(os.path.join(folder, name)) for name in ("cert.pem", "key.pem"))
    now = datetime.datetime.now(datetime.UTC)
    try:
        if not (os.path.exists(cert) and os.path.exists(key)) or _has_expired(cert, now):
            make_directory(folder)
            certificate, secret = _make(hosts, now, now + years * YEAR)
            OsFiles().remove(cert)
            replace_file(key, secret)
            replace_file(cert, certificate)
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise TlsError(f"cannot make a certificate in {folder}: {reason}") from None
    return cert, key


def _has_expired(path: str, now: datetime.datetime) -> bool:
    """An unreadable certificate has not: whoever uses it says what is wrong with it."""
    from cryptography import x509  # slow to import, and few need it

    with open(path, "rb") as file, contextlib.suppress(ValueError):
        return x509.load_pem_x509_certificate(file.read()).not_valid_after_utc <= now
    return False


def alternative_names(hosts: Sequence[str]) -> "x509.SubjectAlternativeName":
    """What a certificate for these addresses and host names says."""
    from cryptography import x509

    names: list[x509.GeneralName] = []
    for host in hosts:
        try:
            names.append(x509.IPAddress(ipaddress.ip_address(host)))
        except ValueError:
            names.append(x509.DNSName(host))
    return x509.SubjectAlternativeName(names)


def _make(
    hosts: Sequence[str], begin: datetime.datetime, end: datetime.datetime
) -> tuple[bytes, bytes]:
    """Certificate and key as PEM; as etcd's but for the curve: with P-521 a handshake would take
    twice as long."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "etcd")])
    uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .add_extension(alternative_names(hosts), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, kind = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL
    secret = key.private_bytes(pem, kind, serialization.NoEncryption())
    return certificate.public_bytes(pem), secret
