"""Reads certificates, private keys and CRLs. Every failure is a TlsError that names its cause."""

import base64
import binascii
import contextlib
import os
import re
import ssl
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from petcd.base.go_text.redaction import redact_key_path
from petcd.transport.tls.certificate import Certificate, MalformedCertificate
from petcd.transport.tls.settings import TlsError

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey

_BEGIN = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----")
_CERTIFICATE = re.compile(rb"-----BEGIN ((?:X509 )?CERTIFICATE)-----([^-]*)-----END \1-----")
_HASHED_NAME = re.compile(r"[0-9a-f]{8}\.\d+")
"""The file name of a certificate in an OpenSSL CA directory: a subject hash and a sequence number.
"""
_SYSTEM_CA_FILES = (
    "/etc/ssl/certs/ca-certificates.crt",  # Debian, Ubuntu, Arch
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # Fedora, Red Hat, Amazon Linux
    "/etc/ssl/ca-bundle.pem",  # SUSE
)
_SYSTEM_CA_DIR = "/etc/ssl/certs"
_DER_SEQUENCE = b"\x30"


class KeyPair(NamedTuple):
    """A certificate chain, leaf first, and the leaf's private key."""

    chain: list[Certificate]
    key: PrivateKey


def read_key_pair(cert_file: str, key_file: str) -> KeyPair:
    """Read a certificate chain and its private key. Both may be in one file."""
    chain, key = read_certificates(cert_file), _read_key(key_file)
    if _is_key_of(key, chain[0]):
        return KeyPair(chain, key)
    if any(_is_key_of(key, each) for each in chain[1:]):
        raise TlsError(
            f"the certificate for the key {key_file} is not the first in {cert_file}: "
            "put it before the CA certificates"
        )
    raise TlsError(f"the private key {key_file} does not match the certificate {cert_file}")


def read_certificates(path: str) -> list[Certificate]:
    """Read all certificates of a PEM file, which must contain at least one."""
    data = _read(path)
    blocks = _CERTIFICATE.findall(data)
    if not blocks:
        raise TlsError(f"no certificate in {path}: {_describe(data, 'CERTIFICATE', 'x509')}")
    certificates = []
    for number, (_, text) in enumerate(blocks, 1):
        try:
            certificates.append(Certificate(base64.b64decode(text)))
        except (binascii.Error, MalformedCertificate) as error:
            raise TlsError(
                f"certificate {number} in {path} is corrupt ({error}): restore or reissue it"
            ) from None
    return certificates


def system_ca_paths() -> tuple[str | None, str | None]:
    """Return the file and the directory with the system's CAs, each if it exists.

    SSL_CERT_FILE and SSL_CERT_DIR replace the defaults. The OpenSSL in petcd's packages is not the
    distribution's, and so does not know the distribution's paths.
    """
    defaults = ssl.get_default_verify_paths()
    file: str | None = defaults.cafile
    directory: str | None = defaults.capath
    if not file and "SSL_CERT_FILE" not in os.environ:
        file = next(filter(os.path.isfile, _SYSTEM_CA_FILES), None)
    if not directory and "SSL_CERT_DIR" not in os.environ and os.path.isdir(_SYSTEM_CA_DIR):
        directory = _SYSTEM_CA_DIR
    return file, directory


def read_trusted(ca_file: str) -> list[Certificate]:
    """Read the certificates of a CA file, or the system's CAs if `ca_file` is empty."""
    if ca_file:
        return read_certificates(ca_file)
    file, directory = system_ca_paths()
    paths = [file] if file else []
    if directory:
        with contextlib.suppress(OSError):
            names = filter(_HASHED_NAME.fullmatch, os.listdir(directory))
            paths += [os.path.join(directory, name) for name in names]
    # One unreadable system certificate must not make the others unusable.
    blocks: set[bytes] = set()
    for path in paths:
        with contextlib.suppress(TlsError):
            blocks.update(text for _, text in _CERTIFICATE.findall(_read(path)))
    certificates = []
    for text in blocks:
        with contextlib.suppress(binascii.Error, MalformedCertificate):
            certificates.append(Certificate(base64.b64decode(text)))
    return certificates


def read_revoked(path: str) -> frozenset[int]:
    """Read the serial numbers in a certificate revocation list, in PEM or DER format."""
    data = _read(path)
    parse = x509.load_pem_x509_crl if b"-----BEGIN" in data else x509.load_der_x509_crl
    try:
        return frozenset(entry.serial_number for entry in parse(data))
    except (ValueError, x509.InvalidVersion) as error:
        raise TlsError(f"no revocation list in {path}: {error}") from None


def _read_key(path: str) -> PrivateKey:
    data = _read(path)
    if not any(label.endswith(b"PRIVATE KEY") for label in _BEGIN.findall(data)):
        raise TlsError(f"no private key in {path}: {_describe(data, 'PRIVATE KEY', 'pkey')}")
    try:
        # Skip RSA key validation: the operator supplies the key, and testing its primes takes up to
        # a third of a second.
        key = serialization.load_pem_private_key(data, None, unsafe_skip_rsa_key_validation=True)
    except TypeError:
        raise TlsError(
            f"the private key {path} is encrypted: remove the passphrase with "
            f"`openssl pkey -in {path} -out NEW_FILE`"
        ) from None
    except (ValueError, UnsupportedAlgorithm) as error:
        raise TlsError(f"the private key {path} is corrupt or unsupported ({error})") from None
    if not isinstance(key, PrivateKey):
        raise TlsError(f"the private key {path} has an unsupported type: use RSA, ECDSA or Ed25519")
    return key


def _is_key_of(key: PrivateKey, certificate: Certificate) -> bool:
    try:
        return key.public_key() == certificate.x509.public_key()
    except ValueError, UnsupportedAlgorithm:
        return False


def _describe(data: bytes, wanted: str, openssl_command: str) -> str:
    """Describe, for an error message, what a file contains instead of a PEM block with the label
    `wanted`."""
    labels = [label.decode() for label in dict.fromkeys(_BEGIN.findall(data))]
    if wanted in labels:
        return "the PEM block is incomplete"
    if labels:
        return f"the file contains only {', '.join(labels)}"
    if not data.strip():
        return "the file is empty"
    if data.startswith(_DER_SEQUENCE):
        return (
            "the file is not in PEM format; if it is DER, convert it with "
            f"`openssl {openssl_command} -inform DER`"
        )
    return "the file is not in PEM format"


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        why = (error.strerror or str(error)).lower()
        raise TlsError(f"cannot read {redact_key_path(path)}: {why}") from None
