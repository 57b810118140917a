"""Finds TLS configurations that will not work, before any peer or client connects.

The check runs real handshakes in memory, between a member's own server side and client side. It
therefore sees only this member's certificates, and assumes that other members have similar
certificates. This module never decides whether a connection is trusted. It traces a certificate's
chain of issuers only to explain why verification failed.
"""

import datetime
import ssl
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from petcd.transport.tls import go_rules
from petcd.transport.tls.certificate import Certificate
from petcd.transport.tls.client_context import new_client_context
from petcd.transport.tls.go_rules import Usage
from petcd.transport.tls.handshake_errors import HandshakeFailed, reason_of
from petcd.transport.tls.pem_files import read_certificates, read_trusted
from petcd.transport.tls.server_session import ServerContext, ServerSession
from petcd.transport.tls.settings import TlsSettings
from petcd.transport.tls.verification import CertificateRejected, Verifier

_ROUND_TRIPS_MAX = 4


class Problem(NamedTuple):
    """A problem that the check found in a certificate file, with its cause and a suggested fix."""

    file: str
    cause: str
    fix: str
    is_unsupported: bool = False
    """True if etcd would work with this configuration and petcd does not."""

    def __str__(self) -> str:
        return f"{self.file}: {self.cause}; {self.fix}"


def check_client_port(settings: TlsSettings) -> list[Problem]:
    """Return the problems with the server certificate of the client port. Raises TlsError if a
    configured file is unusable."""
    problems = _negotiation_problems(settings)
    if settings.trusted_ca_file:
        # Clients may trust a different CA than the server does, so a chain that fails against the
        # server's CA file is not necessarily an error. Report only chains that etcd supports and
        # petcd does not.
        problem = _chain_problem(settings, Usage.SERVER)
        problems += [problem] if problem and problem.is_unsupported else []
    return problems


def check_peers(serving: TlsSettings, dialing: TlsSettings) -> list[Problem]:
    """Check that two members could connect if one listens with the settings `serving` and the other
    connects with `dialing`. Raises TlsError for unusable files."""
    problems = _negotiation_problems(serving)
    problem = _chain_problem(serving, Usage.SERVER)
    if problem is None and serving.requires_client_certificate():
        problem = _chain_problem(dialing, Usage.CLIENT)
        if problem is None and not problems:
            problem = _mutual_handshake_problem(serving, dialing)
    return problems if problem is None else [*problems, problem]


def handshake_failure(
    server: TlsSettings, client: TlsSettings, host: str | None = None
) -> str | None:
    """Run a handshake in memory, and return why it fails, or None. Raises TlsError.

    Without a `host`, the client does not verify the server.
    """
    session = ServerSession(ServerContext(server))
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = new_client_context(client, verify=host is not None)
    connection = context.wrap_bio(to_client, to_server, server_hostname=host)
    for _ in range(_ROUND_TRIPS_MAX):
        try:
            connection.do_handshake()
            is_client_done = True
        except ssl.SSLWantReadError:
            is_client_done = False
        except ssl.SSLError as error:
            return reason_of(error, "the server")
        session.receive(to_server.read())
        try:
            if session.handshake() and is_client_done:
                return session.rejection
        except HandshakeFailed as error:
            return str(error)
        to_client.write(session.take_output())
    return "the handshake does not complete"


def _negotiation_problems(settings: TlsSettings) -> list[Problem]:
    """Check that the certificate works with the configured TLS versions and cipher suites."""
    server = replace(settings, trusted_ca_file="", client_cert_auth=False)
    failure = handshake_failure(server, replace(server, cert_file="", key_file=""))
    leaf = read_certificates(settings.cert_file)[0]
    if settings.min_version != "TLS1.3" and _is_ecdsa_without_signing(leaf):
        cause = "an ECDSA certificate without the key usage digitalSignature needs TLS 1.3"
        fix = "reissue it with digitalSignature, or use TLS 1.3 only"
        return [Problem(settings.cert_file, cause, fix, is_unsupported=failure is not None)]
    if failure is None:
        return []
    fix = "check that the cipher suites and TLS versions fit the certificate's key type"
    return [Problem(settings.cert_file, f"no handshake is possible: {failure}", fix)]


def _is_ecdsa_without_signing(leaf: Certificate) -> bool:
    usage = leaf.extension(x509.KeyUsage)
    is_ecdsa = isinstance(leaf.x509.public_key(), ec.EllipticCurvePublicKey)
    return is_ecdsa and usage is not None and not usage.digital_signature


def _mutual_handshake_problem(serving: TlsSettings, dialing: TlsSettings) -> Problem | None:
    """Check a handshake with mutual TLS. It can fail even if both chains are valid, because the
    server checks the client's leaf certificate before it sees the rest of the chain."""
    failure = handshake_failure(serving, dialing)
    if failure is None:
        return None
    fix = "reissue it with the current CA certificate, or add its issuer to the trusted CA file"
    return Problem(dialing.cert_file, f"members cannot connect: {failure}", fix, True)


def _chain_problem(settings: TlsSettings, usage: Usage) -> Problem | None:
    chain = read_certificates(settings.cert_file)
    verifier = Verifier(read_trusted(settings.trusted_ca_file), usage)
    try:
        verifier.verify(chain)
    except CertificateRejected as error:
        reason = error.verify_message
    else:
        return None
    path = _signed_path(chain, verifier.possible_roots(chain))
    now = datetime.datetime.now(datetime.UTC)
    if path and not go_rules.chain_problem(path, usage, now) and (known := _limitation(path)):
        return Problem(settings.cert_file, *known, is_unsupported=True)
    trusted = settings.trusted_ca_file or "the system's CAs"
    cause = f"members that trust {trusted} reject it for {usage.value}: {reason}"
    return Problem(settings.cert_file, cause, "reissue the certificate, or correct the CA file")


def _signed_path(chain: Sequence[Certificate], roots: Sequence[Certificate]) -> list[Certificate]:
    """Return a path from the leaf of `chain` to one of `roots` in which each certificate is signed
    by the next, or an empty list if none is found. Only issuer names and signatures are checked."""
    path = [chain[0]]
    while path[-1] not in roots:
        unused = (each for each in (*roots, *chain) if each not in path)
        issuer = next(filter(path[-1].is_signed_by, unused), None)
        if issuer is None:
            return []
        path.append(issuer)
    return path


def _limitation(path: Sequence[Certificate]) -> tuple[str, str] | None:
    """Explain why petcd rejects a correctly signed certificate path. Return (cause, fix) if the
    path has a feature that Go supports and petcd does not, and None if Go would reject the path
    too."""
    if cause := go_rules.mapped_address_problem(path):
        return cause, "reissue the certificate with the IPv4 address"
    if any(each.extension(x509.PolicyConstraints) for each in path[:-1]):
        return (
            "petcd does not support a chain that requires an explicit certificate policy",
            "add the intermediate CA to the trusted CA file, or reissue it without "
            "policyConstraints",
        )
    if any(each.subject == each.issuer for each in path[:-1]):
        return (
            "a certificate has the same subject as its CA, which petcd supports only in chains of "
            "version 3 certificates with ECDSA keys or RSA keys of at least 2048 bits, and "
            "without name constraints or critical policies",
            "reissue the certificate with a subject of its own",
        )
    for each in path[1:]:
        if constraints := each.extension(x509.NameConstraints):
            subtrees = go_rules.subtrees(constraints)
            if not any(isinstance(name, x509.DirectoryName) for name in subtrees):
                # Go also enforces name constraints other than directory names, so etcd would reject
                # this chain too.
                return None
    return (
        "the chain's signatures are valid, but its key identifiers or directory name constraints "
        "do not match, which etcd ignores and petcd does not",
        "reissue the certificate with the current CA certificate",
    )
