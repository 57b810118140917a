"""Verifies a peer's certificate chain with the same result as Go's `crypto/x509`.

petcd leaves the validation of certification paths to libraries. No single library accepts every
chain that Go accepts, so petcd tries two path validators:

| validator | needed for |
| --- | --- |
| `cryptography` | a leaf with its CA's subject; several CAs or intermediates with one subject |
| OpenSSL | version 1 certificates, Ed25519, RSA below 2048 bits, policies, non-strict DER |

A chain is trusted if one validator finds a valid path to a trusted certificate and that path also
passes the additional checks in `go_rules`. A leaf that is itself in the trusted CA file needs no
path, as in Go. A chain that combines features from both rows of the table is rejected, because
neither validator accepts it. The `self_check` module reports such a chain at startup.

This module does not check that the peer holds the leaf's private key. The TLS handshake proves
that.
"""

import datetime
import ssl
from collections.abc import Iterable, Iterator, Sequence

from cryptography import x509
from cryptography.x509 import verification
from cryptography.x509.oid import ExtensionOID

from petcd.transport.tls import go_rules
from petcd.transport.tls.certificate import Certificate, MalformedCertificate
from petcd.transport.tls.go_rules import Usage

CHAIN_MAX = 32
"""The most certificates that a peer may present. Real chains have two to four."""
CANDIDATES_MAX = 100
"""The most issuers that are tried for one chain. Go has the same limit."""

# OpenSSL's X509_V_ERR codes, which callers know from `ssl.SSLCertVerificationError`.
UNSPECIFIED, BAD_SIGNATURE, NOT_YET_VALID, EXPIRED = 1, 7, 9, 10
SELF_SIGNED, UNKNOWN_ISSUER, HOST_MISMATCH = 18, 20, 62

Chain = Sequence[Certificate]


class CertificateRejected(ssl.SSLCertVerificationError):
    """A peer's certificate is not trusted. `verify_message` says why."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(ssl.SSL_ERROR_SSL, f"certificate verify failed: {message}")
        self.reason = "CERTIFICATE_VERIFY_FAILED"
        self.verify_code = code
        self.verify_message = message


def parse_chain(presented: Sequence[bytes]) -> list[Certificate]:
    """Parse the DER certificates that a peer presented, leaf first. Raises CertificateRejected."""
    if len(presented) > CHAIN_MAX:
        raise CertificateRejected(UNSPECIFIED, f"more than {CHAIN_MAX} certificates in the chain")
    try:
        return [Certificate(der) for der in dict.fromkeys(presented)]
    except MalformedCertificate as error:
        raise CertificateRejected(UNSPECIFIED, f"malformed certificate: {error}") from None


class Verifier:
    """Verifies either server or client certificate chains, depending on `usage`, against a fixed
    set of trusted certificates."""

    def __init__(self, trusted: Iterable[Certificate], usage: Usage) -> None:
        self._usage = usage
        self._trusted: dict[bytes, list[Certificate]] = {}
        for certificate in trusted:
            self._trusted.setdefault(certificate.subject, []).append(certificate)

    def trusts_directly(self, certificate: Certificate) -> bool:
        """Whether this exact certificate is trusted."""
        same_subject = self._trusted.get(certificate.subject, ())
        return any(each.der == certificate.der for each in same_subject)

    def possible_roots(self, presented: Chain) -> list[Certificate]:
        """Return the trusted certificates whose subject is the issuer name of any certificate in
        the chain `presented`."""
        issuers = dict.fromkeys(each.issuer for each in presented)
        return [root for issuer in issuers for root in self._trusted.get(issuer, ())]

    def verify(self, presented: Chain, host: str | None = None) -> None:
        """Raise CertificateRejected unless the leaf certificate is trusted and, if `host` is given,
        valid for that host."""
        if not presented:
            raise CertificateRejected(UNSPECIFIED, "no certificate was presented")
        leaf, now = presented[0], datetime.datetime.now(datetime.UTC)
        if problem := go_rules.validity_problem(leaf, now):
            is_early = now < leaf.not_before
            raise CertificateRejected(NOT_YET_VALID if is_early else EXPIRED, problem)
        self._verify_path(presented, now)
        if host is not None and not leaf.identity.is_valid_for(host):
            raise CertificateRejected(HOST_MISMATCH, f"certificate is not valid for '{host}'")

    def _verify_path(self, presented: Chain, now: datetime.datetime) -> None:
        failures: list[CertificateRejected] = []
        for path in self._validated_paths(presented, now):
            if isinstance(path, CertificateRejected):
                failures.append(path)
            elif problem := (
                go_rules.chain_problem(path, self._usage, now)
                or go_rules.mapped_address_problem(path)
            ):
                failures.insert(0, CertificateRejected(UNSPECIFIED, problem))
            else:
                return
        # Report the first failure that is not a bad signature, or "unknown issuer" if there is
        # none. A bad signature usually means that a trusted CA merely has the same name as the real
        # issuer, so reporting it would mislead.
        specific = (each for each in failures if each.verify_code != BAD_SIGNATURE)
        unknown = CertificateRejected(UNKNOWN_ISSUER, "unable to get local issuer certificate")
        raise next(specific, unknown)

    def _validated_paths(
        self, presented: Chain, now: datetime.datetime
    ) -> Iterator[Chain | CertificateRejected]:
        """Try to find a path from the leaf to a trusted certificate, first with `cryptography` and
        then with OpenSSL. Yield each path found, and a CertificateRejected for each failed OpenSSL
        attempt. This is a generator, so later attempts run only if the caller asks for another
        result."""
        if self.trusts_directly(presented[0]):
            yield presented[:1]
            return
        roots = self.possible_roots(presented)
        if roots and (path := _validate_with_cryptography(presented, roots, self._usage, now)):
            yield path
        # OpenSSL tries only the first trusted certificate with a matching name, so run it once for
        # each candidate root.
        for root in roots[: CANDIDATES_MAX // len(presented)]:
            yield _validate_with_openssl(presented, root)


def _validate_with_cryptography(
    presented: Chain, roots: Chain, usage: Usage, now: datetime.datetime
) -> Chain | None:
    """Return the path from the leaf to one of `roots`, leaf first, as validated by the
    `cryptography` library. Return None if that library cannot validate the chain."""
    if not all(each.is_strict for each in (*presented, *roots)):
        return None
    known = {each.x509: each for each in (*presented, *roots)}
    candidates = 0

    def check_issuer(_: object, issuer: x509.Certificate, __: x509.BasicConstraints) -> None:
        """Apply Go's rules to a candidate issuer. Raising an error makes the validator try the next
        candidate."""
        nonlocal candidates
        candidates += 1
        if candidates > CANDIDATES_MAX:
            raise ValueError("too many candidate issuers")
        problem = go_rules.issuer_problem(known[issuer], is_root=False)
        if problem := problem or go_rules.certificate_problem(known[issuer], usage):
            raise ValueError(problem)

    # By default, `cryptography` enforces the public Web PKI's rules for certificate extensions.
    # Private CAs do not follow those rules, so allow any extensions.
    any_extensions = verification.ExtensionPolicy.permit_all()
    ca_policy = any_extensions.require_present(
        x509.BasicConstraints, verification.Criticality.AGNOSTIC, check_issuer
    )
    validator = (
        verification.PolicyBuilder()
        .store(verification.Store([root.x509 for root in roots]))
        .time(now)
        .extension_policies(ca_policy=ca_policy, ee_policy=any_extensions)
        .build_client_verifier()  # unlike the server verifier, it does not match host names
    )
    try:
        verified = validator.verify(presented[0].x509, [each.x509 for each in presented[1:]])
    except verification.VerificationError, ValueError, x509.UnsupportedGeneralNameType:
        return None
    path = [known[each] for each in verified.chain]
    # `cryptography` ignores policy constraints. If the path has any, return None so that OpenSSL
    # validates the chain instead.
    return None if any(map(_constrains_policies, path[:-1])) else path


def _constrains_policies(certificate: Certificate) -> bool:
    constraints = (ExtensionOID.POLICY_CONSTRAINTS, ExtensionOID.POLICY_MAPPINGS)
    return any(extension.oid in constraints for extension in certificate.extensions)


def _validate_with_openssl(presented: Chain, root: Certificate) -> Chain | CertificateRejected:
    """The validated path from the leaf to `root`, or why there is no such path."""
    from OpenSSL import crypto  # slow to import, and most clients never get here

    known = {each.der: each for each in (*presented, root)}
    try:
        anchor, leaf, *intermediates = (
            crypto.load_certificate(crypto.FILETYPE_ASN1, each.der) for each in (root, *presented)
        )
        store = crypto.X509Store()
        store.add_cert(anchor)
        # PARTIAL_CHAIN: as in Go, a trusted certificate need not be self-signed.
        store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN | crypto.X509StoreFlags.POLICY_CHECK)
        path = crypto.X509StoreContext(store, leaf, intermediates).get_verified_chain()
        return [known[crypto.dump_certificate(crypto.FILETYPE_ASN1, each)] for each in path]
    except crypto.X509StoreContextError as error:
        return CertificateRejected(error.errors[0], error.errors[2])
    except crypto.Error, KeyError:
        return CertificateRejected(UNSPECIFIED, "malformed certificate")
