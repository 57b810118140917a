"""Generates self-signed certificates, in the same files as etcd.

    DATA-DIR/fixtures/client/   cert.pem, key.pem     for --auto-tls
    DATA-DIR/fixtures/peer/     cert.pem, key.pem     for --peer-auto-tls

A certificate is reused until it expires; the next start then generates a new certificate and key.
The old certificate is removed before the new key is written, and the new certificate is written
last, so a crash never leaves a certificate that does not match the key.
"""

import contextlib
import datetime
import ipaddress
import os
from collections.abc import Sequence

lazy from cryptography import x509

from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import DataDirError
from petcd.storage.files import OsFiles, replace_file
from petcd.transport.tls.contexts import TlsError
from petcd.transport.tls.identity import unmapped

YEAR = datetime.timedelta(days=365)


def self_signed(folder: str, hosts: Sequence[str], years: int) -> tuple[str, str]:
    """Return the paths of the certificate and its key. Raises TlsError.

    If they are missing or expired, generates them for these host names and IP addresses.
    """
    cert, key = _files_in(os.path.abspath(folder))
    now = datetime.datetime.now(datetime.UTC)
    try:
        if not _is_usable(cert, key, now):
            certificate, secret = _make(hosts, now, now + years * YEAR)
            # Without the lock, two writers could leave one's key and the other's certificate.
            with DirectoryLock(folder) as lock:
                locked_cert, locked_key = _files_in(lock.path)
                if not _is_usable(locked_cert, locked_key, now):
                    OsFiles().remove(locked_cert)
                    replace_file(locked_key, secret)
                    replace_file(locked_cert, certificate)
    except DataDirError as error:
        raise TlsError(f"cannot create a certificate in {folder}: {error}") from None
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise TlsError(f"cannot create a certificate in {folder}: {reason}") from None
    return cert, key


def _files_in(folder: str) -> tuple[str, str]:
    return os.path.join(folder, "cert.pem"), os.path.join(folder, "key.pem")


def _is_usable(cert: str, key: str, now: datetime.datetime) -> bool:
    return os.path.exists(cert) and os.path.exists(key) and not _has_expired(cert, now)


def _has_expired(path: str, now: datetime.datetime) -> bool:
    """Return whether the certificate at `path` has expired.

    An unparsable certificate counts as not expired, so that loading it reports the real problem.
    """
    from cryptography import x509  # slow to import, and rarely needed

    with open(path, "rb") as file, contextlib.suppress(ValueError):
        return x509.load_pem_x509_certificate(file.read()).not_valid_after_utc <= now
    return False


def alternative_names(hosts: Sequence[str]) -> x509.SubjectAlternativeName:
    """The subject alternative names for these host names and IP addresses."""
    from cryptography import x509

    names: list[x509.GeneralName] = []
    for host in hosts:
        try:
            address = ipaddress.ip_address(host)
        except ValueError:
            names.append(x509.DNSName(host))
        else:
            names.append(x509.IPAddress(unmapped(address)))  # Go 1.27 rejects the mapped form
    return x509.SubjectAlternativeName(names)


def _make(
    hosts: Sequence[str], begin: datetime.datetime, end: datetime.datetime
) -> tuple[bytes, bytes]:
    """Return a new certificate and its key, both as PEM.

    The key uses the P-256 curve, which halves the TLS handshake time compared with etcd's P-521.
    """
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
