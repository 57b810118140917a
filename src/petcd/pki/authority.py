"""Authorities, and the certificates that they sign.

Each is one PEM text, so that its file is replaced in one step and always fits together:

    authority     its key, its certificate; while it takes over from a former one also a crossing
                  and the former one's certificate
    certificate   its key, the certificate; while an authority takes over also the crossing

A crossing is the new authority's certificate, signed by the former one. It is sent along, so who
trusts only the former authority trusts what the new one signs; who got the new file trusts both.
So members and clients may be given their new files in any order.

It touches no files and has no clock: `now` is passed in.
"""

import datetime
import re
from collections.abc import Sequence
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from petcd.server.self_signed import alternative_names

SERVER = (ExtendedKeyUsageOID.SERVER_AUTH,)
CLIENT = (ExtendedKeyUsageOID.CLIENT_AUTH,)
PEER = (*SERVER, *CLIENT)

AUTHORITY_LIFETIME = datetime.timedelta(days=3650)
CLOCKS_DIFFER_BY = datetime.timedelta(hours=1)
"""Certificates are valid from this long ago: other machines' clocks may be behind."""

_KEY = re.compile(
    rb"-----BEGIN (?:EC |RSA )?PRIVATE KEY-----.*?-----END [A-Z ]+-----\n?", re.DOTALL
)


class Unusable(ValueError):
    """A text that does not hold what it should; says what is missing."""


class Identity(NamedTuple):
    """A key with its certificate, and the certificates that stand behind it."""

    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate
    others: tuple[x509.Certificate, ...] = ()

    @staticmethod
    def read(pem: bytes) -> "Identity":
        """Raises Unusable."""
        found = _KEY.search(pem)
        if found is None:
            raise Unusable("there is no key in it")
        try:
            key = serialization.load_pem_private_key(found.group(), None)
            certificate, *others = x509.load_pem_x509_certificates(pem)
        except (ValueError, TypeError) as error:
            raise Unusable(f"no key and certificate in it: {error}") from None
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise Unusable("its key is not one of petcd init's")
        if key.public_key() != certificate.public_key():
            raise Unusable("its key is not that of its certificate")
        return Identity(key, certificate, tuple(others))

    def pem(self) -> bytes:
        """The text to be kept secret."""
        secret = self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        return secret + _pem(self.certificate, *self.others)

    @property
    def name(self) -> str:
        """The certificate's common name."""
        return common_name(self.certificate.subject)

    @property
    def hosts(self) -> list[str]:
        """The addresses and names that it is for."""
        try:
            found = self.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        except x509.ExtensionNotFound:
            return []
        return [str(name.value) for name in found.value]

    @property
    def lifetime(self) -> datetime.timedelta:
        """From its first moment to its last."""
        return self.certificate.not_valid_after_utc - self.certificate.not_valid_before_utc

    def ends_soon(self, now: datetime.datetime) -> bool:
        """Whether less than a third of its time is left."""
        return self.certificate.not_valid_after_utc - now < self.lifetime / 3


class Authority:
    """Signs certificates."""

    def __init__(self, identity: Identity) -> None:
        self.identity = identity
        own, others = identity.certificate, identity.others
        self.crossings = tuple(each for each in others if each.subject == own.subject)
        self.former = tuple(each for each in others if each.subject != own.subject)

    @staticmethod
    def make(name: str, now: datetime.datetime) -> "Authority":
        """A new one. Eight random digits in its name tell it from others of the same day."""
        key, serial = ec.generate_private_key(ec.SECP256R1()), x509.random_serial_number()
        subject = _subject(f"{name} {now:%Y-%m-%d} {f'{serial:040x}'[:8]}")
        end = now + AUTHORITY_LIFETIME
        builder = _authority_builder(subject, key.public_key(), now, end)
        builder = builder.serial_number(serial).issuer_name(subject)
        return Authority(Identity(key, builder.sign(key, hashes.SHA256())))

    def successor(self, name: str, now: datetime.datetime) -> "Authority":
        """A new one that takes over from this; by itself when this one's time is over."""
        new, own = Authority.make(name, now), self.identity.certificate
        if own.not_valid_after_utc <= now:
            return new
        key, certificate, _ = new.identity
        end = min(own.not_valid_after_utc, certificate.not_valid_after_utc)
        builder = _authority_builder(certificate.subject, key.public_key(), now, end)
        builder = builder.serial_number(x509.random_serial_number()).issuer_name(own.subject)
        builder = builder.add_extension(_key_of(own), critical=False)
        crossing = builder.sign(self.identity.key, hashes.SHA256())
        return Authority(Identity(key, certificate, (crossing, own)))

    def alone(self) -> "Authority":
        """The same, with nothing of the former one."""
        return Authority(self.identity._replace(others=()))

    def trusted(self) -> bytes:
        """The certificates that others have to trust."""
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
        """A new key with a certificate, which does not outlive the authority's own."""
        own = self.identity.certificate
        key = ec.generate_private_key(ec.SECP256R1())
        begin = max(now - CLOCKS_DIFFER_BY, own.not_valid_before_utc)
        end = min(begin + lifetime, own.not_valid_after_utc)
        if end <= now:
            name = common_name(own.subject)
            raise Unusable(f"the authority {name} ended on {end:%Y-%m-%d}: --new-ca makes another")
        builder = _builder(_subject(name), key.public_key(), begin, end)
        builder = builder.serial_number(x509.random_serial_number()).issuer_name(own.subject)
        no_authority = x509.BasicConstraints(ca=False, path_length=None)
        builder = builder.add_extension(no_authority, critical=True)
        builder = builder.add_extension(_key_usage(signs_certificates=False), critical=True)
        builder = builder.add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        builder = builder.add_extension(_key_of(own), critical=False)
        if hosts:
            builder = builder.add_extension(alternative_names(hosts), critical=False)
        return Identity(key, builder.sign(self.identity.key, hashes.SHA256()), self.crossings)

    def has_signed(self, identity: Identity) -> bool:
        """Whether a certificate is of this authority."""
        try:
            identity.certificate.verify_directly_issued_by(self.identity.certificate)
        except (ValueError, TypeError, InvalidSignature):
            return False
        return True

    def renew(
        self, old: Identity, lifetime: datetime.timedelta, now: datetime.datetime
    ) -> Identity:
        """A new key and certificate for the same name, hosts and uses."""
        uses = old.certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        return self.sign(old.name, hosts=old.hosts, uses=list(uses), lifetime=lifetime, now=now)


def common_name(name: x509.Name) -> str:
    """What a certificate calls its owner or its authority."""
    return "".join(str(part.value) for part in name.get_attributes_for_oid(NameOID.COMMON_NAME))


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
    builder = _builder(subject, key, begin - CLOCKS_DIFFER_BY, end)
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
