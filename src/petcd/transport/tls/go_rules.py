"""The certificate checks of Go's `crypto/x509` that OpenSSL and `cryptography` omit or apply
differently.

Each `*_problem` function returns why Go would reject a certificate or chain, or None. These checks
never make a chain trusted: the `verification` module applies them in addition to the path
validation of OpenSSL or `cryptography`.
"""

import datetime
import enum
import ipaddress
from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.x509.oid import (
    ExtendedKeyUsageOID,
    ExtensionOID,
    PublicKeyAlgorithmOID,
    SignatureAlgorithmOID,
)

from petcd.transport.tls.certificate import Certificate

RSA_BITS_MIN, RSA_BITS_MAX = 1024, 8192
_CURVES = (ec.SECP224R1, ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
_HASHES = (hashes.SHA256, hashes.SHA384, hashes.SHA512)
_MAY_BE_CRITICAL = (
    *(ExtensionOID.KEY_USAGE, ExtensionOID.EXTENDED_KEY_USAGE, ExtensionOID.BASIC_CONSTRAINTS),
    *(ExtensionOID.CRL_DISTRIBUTION_POINTS, ExtensionOID.CERTIFICATE_POLICIES),
    *(ExtensionOID.POLICY_CONSTRAINTS, ExtensionOID.POLICY_MAPPINGS),
    ExtensionOID.INHIBIT_ANY_POLICY,
)
_NAME_TYPES = (x509.DNSName, x509.IPAddress, x509.RFC822Name, x509.UniformResourceIdentifier)
"""The types of alternative names and name constraints that Go understands."""


class Usage(enum.Enum):
    """Whether a certificate authenticates a server or a client. The value is the name of the
    extended key usage."""

    SERVER = "serverAuth"
    CLIENT = "clientAuth"


_USAGE_OIDS = {
    Usage.SERVER: ExtendedKeyUsageOID.SERVER_AUTH,
    Usage.CLIENT: ExtendedKeyUsageOID.CLIENT_AUTH,
}


def validity_problem(certificate: Certificate, now: datetime.datetime) -> str | None:
    """Checks the validity period."""
    if now < certificate.not_before:
        return "certificate is not yet valid"
    return "certificate has expired" if now > certificate.not_after else None


def certificate_problem(certificate: Certificate, usage: Usage) -> str | None:
    """Checks the rules that apply to every certificate in a chain. The key usage extension is not
    checked here, because Go ignores it in a leaf."""
    if certificate.serial_number < 0:
        return "negative serial number"
    for extension in certificate.extensions:
        if extension.critical and not _is_understood(extension):
            return f"unhandled critical extension {extension.oid.dotted_string}"
    usages = certificate.extension(x509.ExtendedKeyUsage)
    if usages and not {_USAGE_OIDS[usage], ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE} & {*usages}:
        return f"certificate specifies an incompatible key usage: it lacks {usage.value}"
    return _key_problem(certificate)


def issuer_problem(issuer: Certificate, *, is_root: bool) -> str | None:
    """Checks that a certificate may sign other certificates."""
    constraints = issuer.extension(x509.BasicConstraints)
    is_old_root = is_root and issuer.x509.version is x509.Version.v1
    if not (constraints.ca if constraints else is_old_root):
        return f'the issuer "{issuer.name}" is not a CA: it lacks basicConstraints CA:TRUE'
    key_usage = issuer.extension(x509.KeyUsage)
    if key_usage is not None and not key_usage.key_cert_sign:
        return f'the issuer "{issuer.name}" lacks the key usage keyCertSign'
    return None


def chain_problem(chain: Sequence[Certificate], usage: Usage, now: datetime.datetime) -> str | None:
    """Return why Go would reject a chain that has passed path validation, or None. `chain` runs
    from the leaf to the trusted certificate."""
    for depth, certificate in enumerate(chain):
        problem = validity_problem(certificate, now) or certificate_problem(certificate, usage)
        if problem:
            return f'{problem} (in the CA "{certificate.name}")' if depth else problem
    for depth, issuer in enumerate(chain[1:], 1):
        problem = (
            issuer_problem(issuer, is_root=depth == len(chain) - 1)
            or _signature_problem(chain[depth - 1])
            or _constraint_problem(issuer, chain[:depth])
        )
        if problem:
            return problem
    return None


def subtrees(constraints: x509.NameConstraints) -> list[x509.GeneralName]:
    """Return both the permitted and the excluded names of a name constraints extension."""
    return [*(constraints.permitted_subtrees or ()), *(constraints.excluded_subtrees or ())]


def _is_understood(extension: x509.Extension[x509.ExtensionType]) -> bool:
    value = extension.value
    if isinstance(value, x509.SubjectAlternativeName):
        return any(isinstance(name, _NAME_TYPES) for name in value)
    if isinstance(value, x509.NameConstraints):
        return all(isinstance(name, _NAME_TYPES) for name in subtrees(value))
    return extension.oid in _MAY_BE_CRITICAL


def _key_problem(certificate: Certificate) -> str | None:
    unsupported = "unsupported public key type: use RSA, Ed25519, or ECDSA with a NIST P curve"
    try:
        key = certificate.x509.public_key()
    except ValueError, UnsupportedAlgorithm:
        return unsupported
    if certificate.x509.public_key_algorithm_oid == PublicKeyAlgorithmOID.RSASSA_PSS:
        return unsupported
    if isinstance(key, rsa.RSAPublicKey):
        if RSA_BITS_MIN <= key.key_size <= RSA_BITS_MAX:
            return None
        return f"the RSA key has {key.key_size} bits, not {RSA_BITS_MIN} to {RSA_BITS_MAX}"
    if isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, _CURVES):
        return None
    return None if isinstance(key, ed25519.Ed25519PublicKey) else unsupported


def _signature_problem(certificate: Certificate) -> str | None:
    signed = certificate.x509
    if signed.signature_algorithm_oid == SignatureAlgorithmOID.ED25519:
        return None
    try:
        digest, parameters = signed.signature_hash_algorithm, signed.signature_algorithm_parameters
    except ValueError, UnsupportedAlgorithm:
        return f"unsupported signature algorithm {signed.signature_algorithm_oid.dotted_string}"
    if not isinstance(digest, _HASHES):
        name = digest.name if digest else signed.signature_algorithm_oid.dotted_string
        return f"insecure or unsupported signature algorithm {name}: sign with SHA-256"
    if isinstance(parameters, padding.PSS) and not _is_plain_pss(parameters, digest):
        return "unsupported RSA-PSS parameters: the salt must be as long as the hash"
    return None


def _is_plain_pss(parameters: padding.PSS, digest: hashes.HashAlgorithm) -> bool:
    """Whether the RSA-PSS parameters use the hash `digest` in their mask generation function, and
    specify a salt as long as that hash's output. This function reads two private attributes,
    because `cryptography` has no public accessors for them."""
    mask_digest = getattr(parameters.mgf, "_algorithm", None)
    salt_bytes = getattr(parameters, "_salt_length", None)
    return isinstance(mask_digest, type(digest)) and salt_bytes == digest.digest_size


def _constraint_problem(issuer: Certificate, issued: Sequence[Certificate]) -> str | None:
    """Return why Go would not accept `issuer` as the CA of the certificates in `issued`, or None.
    `issued` is the part of the chain below the issuer, leaf first.

    Three things are checked: that the issuer's subject equals the issuer name in the last
    certificate of `issued`, the issuer's path length limit, and its name constraints on DNS names.
    """
    # Go compares the names byte for byte. OpenSSL ignores case, spaces and string types.
    if issued[-1].issuer != issuer.subject:
        return f'the issuer name differs from the subject of the CA "{issuer.name}"'
    basic = issuer.extension(x509.BasicConstraints)
    # Unlike RFC 5280, Go also counts intermediates whose subject equals their issuer.
    if basic and basic.path_length is not None and len(issued) - 1 > basic.path_length:
        return "too many intermediates for path length constraint"
    constraints = issuer.extension(x509.NameConstraints)
    if constraints and any(isinstance(name, _NAME_TYPES) for name in subtrees(constraints)):
        # For OpenSSL, `a.example.com.` is not in the excluded domain `example.com`.
        for name in (name for each in issued for name in each.identity.dns_names):
            if name.endswith("."):
                return f'the CA "{issuer.name}" has name constraints, and {name} ends with a dot'
    for excluded in (constraints and constraints.excluded_subtrees) or ():
        if isinstance(excluded, x509.DNSName):
            # Go rejects a certificate whose wildcard name (`*.example.com`) matches a name that the
            # CA excludes (`a.example.com`). OpenSSL accepts it.
            wildcard = "*." + excluded.value.lower().partition(".")[2]
            if not excluded.value.startswith(".") and any(
                name.lower() == wildcard for each in issued for name in each.identity.dns_names
            ):
                return f'the CA "{issuer.name}" excludes {excluded.value}, which {wildcard} covers'
    return None


def mapped_address_problem(chain: Sequence[Certificate]) -> str | None:
    """Return a problem if an IPv4-mapped address is below a CA that constrains IP addresses.

    `::ffff:10.0.0.1` is valid for the host `10.0.0.1`, but path validation compares it only with
    IPv6 constraints. Go 1.27 rejects every such certificate. Without a constraint petcd accepts it,
    as earlier Go versions do, so that an upgrade does not disconnect a member. This check is not
    part of `chain_problem`, because etcd's releases use those earlier versions.
    """
    for depth, issuer in enumerate(chain):
        constraints = issuer.extension(x509.NameConstraints)
        if constraints and any(isinstance(name, x509.IPAddress) for name in subtrees(constraints)):
            for address in (each for one in chain[:depth] for each in one.identity.ip_addresses):
                if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped:
                    return (
                        f'the CA "{issuer.name}" constrains IP addresses, and the certificate '
                        f"lists {address.ipv4_mapped} as an IPv4-mapped IPv6 address"
                    )
    return None
