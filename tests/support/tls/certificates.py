"""Certificates for tests: a CA, and what it signs, as PEM files."""

import datetime
import ipaddress
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

DAY = datetime.timedelta(days=1)
NOW = datetime.datetime.now(datetime.UTC)


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


class Pair:
    """A certificate and its key."""

    def __init__(self, folder: Path, name: str, cert: x509.Certificate, key) -> None:
        self.x509 = cert
        self.private = key
        self.cert, self.key = str(folder / f"{name}.pem"), str(folder / f"{name}.key")
        Path(self.cert).write_bytes(cert.public_bytes(serialization.Encoding.PEM))
        Path(self.key).write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.NoEncryption(),
            )
        )


class Authority:
    """Signs certificates into a folder; `ca` is its own, which another one may have signed."""

    def __init__(
        self,
        folder: Path,
        name: str = "ca",
        above: Authority | None = None,
        days: tuple[float, float] = (-1, 1),
    ) -> None:
        self.folder = folder
        key = ec.generate_private_key(ec.SECP256R1())
        constraint = x509.BasicConstraints(ca=True, path_length=None)
        issuer, signing = (name, key) if above is None else (above.name, above.pair.private)
        builder = _builder(name, key, *days).issuer_name(_name(issuer))
        cert = builder.add_extension(constraint, critical=True).sign(signing, hashes.SHA256())
        self.name = name
        self.pair = Pair(folder, name, cert, key)
        self.ca = self.pair.cert

    def sign(
        self,
        name: str,
        *,
        host: str = "localhost",
        address: str = "127.0.0.1",
        days: tuple[float, float] = (-1, 1),
    ) -> Pair:
        """For `host` and `address`, or nothing but its name, valid from and until so many days from
        now."""
        key = ec.generate_private_key(ec.SECP256R1())
        names = [x509.DNSName(host), x509.IPAddress(ipaddress.ip_address(address))]
        builder = _builder(name, key, *days).issuer_name(self.pair.x509.subject)
        if host:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        return Pair(self.folder, name, builder.sign(self.pair.private, hashes.SHA256()), key)

    def revoke(self, *pairs: Pair, encoding=serialization.Encoding.PEM) -> str:
        """Writes a CRL that revokes `pairs`, and returns its path."""
        builder = x509.CertificateRevocationListBuilder().issuer_name(self.pair.x509.subject)
        builder = builder.last_update(NOW - DAY).next_update(NOW + DAY)
        for pair in pairs:
            revoked = x509.RevokedCertificateBuilder().serial_number(pair.x509.serial_number)
            builder = builder.add_revoked_certificate(revoked.revocation_date(NOW).build())
        path = self.folder / "revoked.crl"
        revocations = builder.sign(self.pair.private, hashes.SHA256())
        path.write_bytes(revocations.public_bytes(encoding))
        return str(path)


def _builder(name: str, key, first_day: float, last_day: float) -> x509.CertificateBuilder:
    builder = x509.CertificateBuilder().subject_name(_name(name)).public_key(key.public_key())
    builder = builder.serial_number(x509.random_serial_number())
    return builder.not_valid_before(NOW + first_day * DAY).not_valid_after(NOW + last_day * DAY)


def trusting(ca: object) -> ssl.SSLContext:
    """Returns a client context that accepts `Authority`'s certificates, which have no key IDs."""
    context = ssl.create_default_context(cafile=str(ca))
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the default from Python 3.13 on
    return context
