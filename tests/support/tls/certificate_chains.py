"""Generates certificate chains with unusual or invalid features, for tests of verification."""

import datetime
import functools
import ipaddress
import ssl
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, padding, rsa

from petcd.transport.tls.contexts import TlsSettings

NOW = datetime.datetime.now(datetime.UTC)
CA = x509.BasicConstraints(ca=True, path_length=None)
_KEY_USAGES = (
    *("digital_signature", "content_commitment", "key_encipherment", "data_encipherment"),
    *("key_agreement", "key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
)
_CURVES = {"p256": ec.SECP256R1, "p384": ec.SECP384R1, "p521": ec.SECP521R1, "k256": ec.SECP256K1}
_SHA1_OIDS = {
    bytes.fromhex("06092a864886f70d01010b"): bytes.fromhex("06092a864886f70d010105"),
    bytes.fromhex("300a06082a8648ce3d040302"): bytes.fromhex("300906072a8648ce3d0401"),
}
"""The encoded SHA-256 signature algorithms of RSA and ECDSA, and their SHA-1 counterparts."""


def key_usage(*names: str) -> x509.KeyUsage:
    return x509.KeyUsage(**{name: name in names for name in _KEY_USAGES})


def alternative_names(*hosts: str) -> x509.SubjectAlternativeName:
    names: list[x509.GeneralName] = []
    for host in hosts:
        try:
            names.append(x509.IPAddress(ipaddress.ip_address(host)))
        except ValueError:
            names.append(x509.DNSName(host))
    return x509.SubjectAlternativeName(names)


@dataclass(frozen=True)
class Spec:
    """How to generate one certificate."""

    name: str
    key: str = "p256"
    extensions: tuple[x509.ExtensionType, ...] = ()
    critical: tuple[x509.ExtensionType, ...] = ()
    days: tuple[int, int] = (-1, 1)
    version: int = 3
    serial: int | None = None
    signature: str = "sha256"
    """sha1, sha224, sha256, sha384, sha512, pss or pss-max-salt."""
    issuer_name: str | None = None
    """Overrides the issuer's subject."""
    patch: tuple[bytes, bytes] = (b"", b"")
    """Bytes to replace before signing, by as many other bytes."""
    key_name: str | None = None
    """Certificates with the same key name and key type share their key. Defaults to `name`."""

    def but(self, *extensions: x509.ExtensionType, **changes: Any) -> Spec:
        """A copy with changed fields and added extensions, which replace any of the same type."""
        changed = replace(self, **changes)
        added = {each.oid for each in extensions}
        critical = tuple(each for each in changed.critical if each.oid not in added)
        replaced = added | {each.oid for each in critical}
        kept = tuple(each for each in changed.extensions if each.oid not in replaced)
        return replace(changed, extensions=kept + extensions, critical=critical)


ROOT = Spec("root", extensions=(CA,))
INTERMEDIATE = Spec("intermediate", extensions=(CA,))
LEAF = Spec("leaf", extensions=(alternative_names("m1.etcd", "127.0.0.1"),))


class Issued(NamedTuple):
    spec: Spec
    der: bytes
    key: Any


class Chain(NamedTuple):
    """What a peer presents, leaf first, and what the other side trusts."""

    presented: Sequence[Issued]
    trusted: Sequence[Issued]
    host: str = "m1.etcd"

    def write(self, parent: Path) -> TlsSettings:
        """Write the files into a new directory, and return settings that use all three."""
        directory = Path(tempfile.mkdtemp(dir=parent))
        for name, certificates in (("cert.pem", self.presented), ("ca.pem", self.trusted)):
            pem = "".join(ssl.DER_cert_to_PEM_cert(each.der) for each in certificates)
            (directory / name).write_text(pem)
        encoding, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
        key = self.presented[0].key.private_bytes(encoding, pkcs8, serialization.NoEncryption())
        (directory / "key.pem").write_bytes(key)
        cert, key_file, ca = (str(directory / f"{name}.pem") for name in ("cert", "key", "ca"))
        return TlsSettings(cert_file=cert, key_file=key_file, trusted_ca_file=ca)


def chain(leaf: Spec = LEAF, *issuers: Spec, host: str = "m1.etcd") -> Chain:
    """A linear chain. The last issuer is self-signed and trusted, and defaults to `ROOT`."""
    *below, top = (leaf, *(issuers or (ROOT,)))
    issued = [issue(top)]
    for spec in reversed(below):
        issued.insert(0, issue(spec, issued[0]))
    return Chain(issued[:-1], issued[-1:], host)


def issue(spec: Spec, issuer: Issued | None = None) -> Issued:
    """Generate a certificate, self-signed if there is no issuer."""
    key = _key(spec.key, spec.key_name or spec.name)
    issuer_name, signer = (issuer.spec.name, issuer.key) if issuer else (spec.name, key)
    builder = x509.CertificateBuilder(
        _name(spec.issuer_name or issuer_name),
        _name(spec.name),
        key.public_key(),
        x509.random_serial_number(),
        *(NOW.replace(tzinfo=None) + datetime.timedelta(days=days) for days in spec.days),
    )
    for extension in (*spec.extensions, *spec.critical) if spec.version == 3 else ():
        builder = builder.add_extension(extension, critical=extension in spec.critical)
    digest, rsa_padding = _signature_parameters(spec.signature, signer)
    # The builder supports neither SHA-1, nor version 1, nor serial numbers below 1.
    is_sha1 = isinstance(digest, hashes.SHA1)
    built = builder.sign(signer, hashes.SHA256() if is_sha1 else digest, rsa_padding=rsa_padding)
    version, serial, algorithm, *rest = _der_items(built.tbs_certificate_bytes)
    if spec.serial is not None:
        serial = _der(0x02, spec.serial.to_bytes(1, signed=True))
    for sha256, sha1 in _SHA1_OIDS.items() if is_sha1 else ():
        algorithm = algorithm.replace(sha256, sha1)
    signed = _der(0x30, b"".join([version if spec.version == 3 else b"", serial, algorithm, *rest]))
    signed = signed.replace(*spec.patch)
    if isinstance(signer, rsa.RSAPrivateKey):
        signature = signer.sign(signed, rsa_padding or padding.PKCS1v15(), digest)
    else:
        signature = signer.sign(signed, ec.ECDSA(digest)) if digest else signer.sign(signed)
    return Issued(spec, _der(0x30, signed + algorithm + _der(0x03, b"\0" + signature)), key)


def _signature_parameters(name: str, signer: Any) -> tuple[Any, padding.PSS | None]:
    if not isinstance(signer, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
        return None, None
    if not name.startswith("pss"):
        return getattr(hashes, name.upper())(), None
    if not isinstance(signer, rsa.RSAPrivateKey):
        return hashes.SHA256(), None
    salt = padding.PSS.DIGEST_LENGTH if name == "pss" else padding.PSS.MAX_LENGTH
    return hashes.SHA256(), padding.PSS(padding.MGF1(hashes.SHA256()), salt)


@functools.cache
def _key(kind: str, name: str) -> Any:
    if kind.startswith("rsa"):
        return rsa.generate_private_key(65537, int(kind[3:]))
    if kind in _CURVES:
        return ec.generate_private_key(_CURVES[kind]())
    return {"ed25519": ed25519.Ed25519PrivateKey, "ed448": ed448.Ed448PrivateKey}[kind].generate()


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])


def _der(tag: int, content: bytes) -> bytes:
    size = len(content)
    length = size.to_bytes((size.bit_length() + 7) // 8)
    return bytes([tag, size] if size < 0x80 else [tag, 0x80 | len(length), *length]) + content


def _der_bounds(data: bytes) -> tuple[int, int]:
    """Where the content of the first DER item starts and ends."""
    if data[1] < 0x80:
        return 2, 2 + data[1]
    start = 2 + (data[1] & 0x7F)
    return start, start + int.from_bytes(data[2:start])


def _der_items(sequence: bytes) -> list[bytes]:
    rest, items = sequence[_der_bounds(sequence)[0] :], []
    while rest:
        end = _der_bounds(rest)[1]
        items.append(rest[:end])
        rest = rest[end:]
    return items
