"""Certificate authorities (CAs), and the certificates that they issue.

Each CA and each issued (leaf) certificate is stored with its private key in one PEM file, so that
the file can be replaced atomically and the key always matches the certificate:

    CA      key and certificate; during a rotation also the cross-signed and old CA certificates,
            and the old CA's key, with which a rotation that no host accepts can be undone
    leaf    key and certificate; during a rotation also the cross-signed CA certificate

The cross-signed certificate is the new CA's certificate, signed by the old CA. It is sent as an
intermediate certificate in the TLS handshake, so a peer that trusts only the old CA accepts
certificates from the new CA. A peer with the new trust bundle trusts both CAs. During a CA
rotation, members and clients can therefore receive their new files in any order.

This module does no I/O and reads no clock: the caller passes `now`.
"""

import contextlib
import datetime
import re
from collections.abc import Sequence
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from petcd.server.process.self_signed import alternative_names

SERVER = (ExtendedKeyUsageOID.SERVER_AUTH,)
CLIENT = (ExtendedKeyUsageOID.CLIENT_AUTH,)
PEER = (*SERVER, *CLIENT)

AUTHORITY_LIFETIME = datetime.timedelta(days=3650)
CLOCK_SKEW = datetime.timedelta(hours=1)
"""Certificates are backdated by this much, in case another machine's clock is slow."""

_KEY = re.compile(
    rb"-----BEGIN (?:EC |RSA )?PRIVATE KEY-----.*?-----END [A-Z ]+-----\n?", re.DOTALL
)


_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_OWN_ISSUERS = ("petcd client CA ", "petcd peer CA ")


class Unusable(ValueError):
    """A PEM file lacks a usable key or certificate, or a CA has expired."""


class Identity(NamedTuple):
    """A private key, its certificate, and any further certificates in the same PEM file."""

    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate
    others: tuple[x509.Certificate, ...] = ()

    @staticmethod
    def read(pem: bytes) -> Identity:
        """Parse a PEM file. Raises Unusable."""
        found = _KEY.search(pem)
        if found is None:
            raise Unusable("it contains no private key")
        try:
            key = serialization.load_pem_private_key(found.group(), None)
            certificate, *others = x509.load_pem_x509_certificates(pem)
        except (ValueError, TypeError) as error:
            raise Unusable(f"cannot parse its key and certificate: {error}") from None
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise Unusable("its key is not an ECDSA key, so petcd init did not create it")
        if key.public_key() != certificate.public_key():
            raise Unusable("its key does not match its certificate")
        return Identity(key, certificate, tuple(others))

    def pem(self) -> bytes:
        """Serialize as PEM. The result contains the unencrypted private key."""
        return self.key_pem() + _pem(self.certificate, *self.others)

    def key_pem(self) -> bytes:
        """Serialize only the private key, unencrypted."""
        return self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )

    def is_valid_at(self, now: datetime.datetime) -> bool:
        """Return whether `now` is within the certificate's validity period."""
        return self.certificate.not_valid_before_utc <= now < self.certificate.not_valid_after_utc

    @property
    def name(self) -> str:
        """The certificate's common name."""
        return common_name(self.certificate.subject)

    @property
    def hosts(self) -> list[str]:
        """The IP addresses and DNS names in the Subject Alternative Name extension."""
        return _hosts(self.certificate)

    @property
    def lifetime(self) -> datetime.timedelta:
        """The length of the certificate's validity period."""
        return self.certificate.not_valid_after_utc - self.certificate.not_valid_before_utc

    def expires_soon(self, now: datetime.datetime) -> bool:
        """Return whether less than a third of the validity period remains."""
        return self.certificate.not_valid_after_utc - now < self.lifetime / 3


class Authority:
    """A CA that issues certificates."""

    def __init__(self, identity: Identity) -> None:
        self.identity = identity
        own, others = identity.certificate, identity.others
        self.cross_certificates = tuple(each for each in others if each.subject == own.subject)
        self.former = tuple(each for each in others if each.subject != own.subject)

    @staticmethod
    def make(name: str, now: datetime.datetime) -> Authority:
        """Create a self-signed CA. Its common name is `name`, followed by the date and eight random
        hex digits."""
        key, serial = ec.generate_private_key(ec.SECP256R1()), x509.random_serial_number()
        subject = _subject(f"{name} {now:%Y-%m-%d} {f'{serial:040x}'[:8]}")
        end = now + AUTHORITY_LIFETIME
        builder = _authority_builder(subject, key.public_key(), now, end)
        builder = builder.serial_number(serial).issuer_name(subject)
        return Authority(Identity(key, builder.sign(key, hashes.SHA256())))

    def successor(self, name: str, now: datetime.datetime) -> Authority:
        """Create the CA that replaces this CA. This CA cross-signs the new CA's certificate, unless
        this CA has expired."""
        new, own = Authority.make(name, now), self.identity.certificate
        if own.not_valid_after_utc <= now:
            return new
        key, certificate, _ = new.identity
        end = min(own.not_valid_after_utc, certificate.not_valid_after_utc)
        builder = _authority_builder(certificate.subject, key.public_key(), now, end)
        builder = builder.serial_number(x509.random_serial_number()).issuer_name(own.subject)
        builder = builder.add_extension(_key_of(own), critical=False)
        cross_certificate = builder.sign(self.identity.key, hashes.SHA256())
        return Authority(Identity(key, certificate, (cross_certificate, own)))

    def predecessor(self, pem: bytes) -> Authority | None:
        """Return the old CA, if this CA's file `pem` has its key. Files of 0.6.0 do not."""
        for key in _KEY.findall(pem)[1:]:
            with contextlib.suppress(Unusable):
                return Authority(Identity.read(key + _pem(*self.former[:1])))
        return None

    def without_former(self) -> Authority:
        """Return a copy of this CA without the two certificates that only a CA rotation needs: the
        cross-signed certificate and the previous CA's certificate."""
        return Authority(self.identity._replace(others=()))

    def trusted(self) -> bytes:
        """Return the trust bundle: this CA's certificate and, during a rotation, the old CA's."""
        return _pem(self.identity.certificate, *self.former)

    def sign(
        self,
        name: str,
        *,
        hosts: Sequence[str],
        uses: Sequence[x509.ObjectIdentifier],
        lifetime: datetime.timedelta,
        now: datetime.datetime,
    ) -> Identity:
        """Generate a private key and issue a certificate for it.

        The certificate expires no later than the CA's own certificate. Raises `Unusable` if the CA
        has expired.
        """
        own = self.identity.certificate
        key = ec.generate_private_key(ec.SECP256R1())
        begin = max(now - CLOCK_SKEW, own.not_valid_before_utc)
        end = min(begin + lifetime, own.not_valid_after_utc)
        if end <= now:
            name = common_name(own.subject)
            raise Unusable(f"the CA {name} expired on {end:%Y-%m-%d}: replace it with --new-ca")
        builder = _builder(_subject(name), key.public_key(), begin, end)
        builder = builder.serial_number(x509.random_serial_number()).issuer_name(own.subject)
        no_authority = x509.BasicConstraints(ca=False, path_length=None)
        builder = builder.add_extension(no_authority, critical=True)
        builder = builder.add_extension(_key_usage(signs_certificates=False), critical=True)
        builder = builder.add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        builder = builder.add_extension(_key_of(own), critical=False)
        if hosts:
            builder = builder.add_extension(alternative_names(hosts), critical=False)
        return Identity(
            key, builder.sign(self.identity.key, hashes.SHA256()), self.cross_certificates
        )

    def has_signed(self, identity: Identity) -> bool:
        """Return whether this CA issued the identity's certificate."""
        try:
            identity.certificate.verify_directly_issued_by(self.identity.certificate)
        except ValueError, TypeError, InvalidSignature:
            return False
        return True

    def renew(
        self, old: Identity, lifetime: datetime.timedelta, now: datetime.datetime
    ) -> Identity:
        """Issue a new key and certificate with the name, hosts and key usages of `old`."""
        uses = old.certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        return self.sign(old.name, hosts=old.hosts, uses=list(uses), lifetime=lifetime, now=now)


def common_name(name: x509.Name) -> str:
    """Return the common name (CN) of a subject or issuer."""
    return "".join(str(part.value) for part in name.get_attributes_for_oid(NameOID.COMMON_NAME))


def certificates_in(pem: bytes) -> list[bytes]:
    """Return each certificate of a PEM file as a PEM block."""
    return [found + b"\n" for found in _CERTIFICATE.findall(pem)]


def hosts_in(pem: bytes) -> list[str]:
    """Return the hosts that the first certificate of a PEM file covers, if it has a valid one."""
    try:
        return _hosts(x509.load_pem_x509_certificate(pem))
    except ValueError:
        return []


def _hosts(certificate: x509.Certificate) -> list[str]:
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return []
    return [str(name.value) for name in found.value]


def is_foreign(certificate: bytes) -> bool:
    """Return whether a PEM certificate comes from the operator, and not from `petcd init`."""
    try:
        issuer = x509.load_pem_x509_certificate(certificate).issuer
    except ValueError:
        return False
    return not common_name(issuer).startswith(_OWN_ISSUERS)


def has_foreign_identity(pem: bytes) -> bool:
    """Return whether the first certificate of a PEM file comes from the operator."""
    return any(map(is_foreign, certificates_in(pem)[:1]))


def _subject(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def _pem(*certificates: x509.Certificate) -> bytes:
    return b"".join(each.public_bytes(serialization.Encoding.PEM) for each in certificates)


def _builder(
    subject: x509.Name,
    key: ec.EllipticCurvePublicKey,
    begin: datetime.datetime,
    end: datetime.datetime,
) -> x509.CertificateBuilder:
    identifier = x509.SubjectKeyIdentifier.from_public_key(key)
    builder = x509.CertificateBuilder().subject_name(subject).public_key(key)
    builder = builder.not_valid_before(begin).not_valid_after(end)
    return builder.add_extension(identifier, critical=False)


def _authority_builder(
    subject: x509.Name,
    key: ec.EllipticCurvePublicKey,
    begin: datetime.datetime,
    end: datetime.datetime,
) -> x509.CertificateBuilder:
    builder = _builder(subject, key, begin - CLOCK_SKEW, end)
    is_authority = x509.BasicConstraints(ca=True, path_length=None)
    builder = builder.add_extension(is_authority, critical=True)
    return builder.add_extension(_key_usage(signs_certificates=True), critical=True)


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _key_of(authority: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    found = authority.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(found.value)
