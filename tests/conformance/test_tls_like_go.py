"""petcd accepts the certificate chains that Go's `crypto/x509` accepts, and no others.

Each generated chain is checked by the Go program in `clients/go_verify` and by petcd, as a server
certificate and as a client certificate. `UNSUPPORTED` lists the known exceptions: Go accepts these
chains, and petcd rejects them and explains why at startup. petcd also accepts a certificate with an
IPv4-mapped address, as Go did before 1.27, unless a CA constrains IP addresses.
"""

import base64
import ipaddress
import json
import os
import random
import shutil
import subprocess
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID as Eku

from petcd.transport.tls.contexts import TlsError, TlsSettings
from petcd.transport.tls.go_rules import Usage
from petcd.transport.tls.self_check import check_client_port, check_peers, handshake_failure
from petcd.transport.tls.verification import CertificateRejected, Verifier, parse_chain
from tests.support.tls.certificate_chains import (
    CA,
    INTERMEDIATE,
    LEAF,
    ROOT,
    Chain,
    Spec,
    alternative_names,
    chain,
    issue,
    key_usage,
)

SOURCE = Path(__file__).parent / "clients" / "go_verify"
RANDOM_CHAINS = int(os.environ.get("PETCD_TLS_CHAINS", "1000"))
SEED = int(os.environ.get("PETCD_TLS_SEED", "1"))

Go = Callable[[Iterable[Chain], Usage], list[str]]


def permit(*names: x509.GeneralName) -> x509.NameConstraints:
    return x509.NameConstraints(list(names), None)


def exclude(*names: x509.GeneralName) -> x509.NameConstraints:
    return x509.NameConstraints(None, list(names))


def usages(*oids: x509.ObjectIdentifier) -> x509.ExtendedKeyUsage:
    return x509.ExtendedKeyUsage(oids)


def network(text: str) -> x509.IPAddress:
    return x509.IPAddress(ipaddress.ip_network(text))


DNS = x509.DNSName
OID = x509.ObjectIdentifier("1.3.6.1.4.1.32473.1")  # reserved for documentation
UNKNOWN = x509.UnrecognizedExtension(OID, b"\x05\x00")
POLICY = x509.CertificatePolicies([x509.PolicyInformation(OID, None)])
EXPLICIT_POLICY = x509.PolicyConstraints(0, None)
DIRECTORY = x509.DirectoryName(x509.Name.from_rfc4514_string("O=other"))
NETSCAPE_EMAIL_ONLY = x509.UnrecognizedExtension(
    x509.ObjectIdentifier("2.16.840.1.113730.1.1"), bytes.fromhex("03020520")
)
KEY_ID = x509.SubjectKeyIdentifier(b"1" * 20)
OTHER_KEY_ID = x509.AuthorityKeyIdentifier(b"2" * 20, None, None)
NAMED_LIKE_ROOT = LEAF.but(name="root", key_name="leaf")

FEATURES: dict[str, Callable[[Spec], Spec]] = {
    **{
        f"{key} key": lambda spec, key=key: spec.but(key=key)
        for key in ("rsa1024", "rsa2048", "p384", "p521", "k256", "ed25519", "ed448")
    },
    **{
        f"{name} signature": lambda spec, name=name: spec.but(signature=name)
        for name in ("sha1", "sha224", "sha384", "sha512", "pss", "pss-max-salt")
    },
    "version 1": lambda spec: spec.but(version=1),
    "serial number 0": lambda spec: spec.but(serial=0),
    "negative serial number": lambda spec: spec.but(serial=-5),
    "expired": lambda spec: spec.but(days=(-2, -1)),
    "not yet valid": lambda spec: spec.but(days=(1, 2)),
    "valid after 2049": lambda spec: spec.but(days=(-1, 36500)),
    "CA:TRUE": lambda spec: spec.but(CA),
    "CA:FALSE": lambda spec: spec.but(x509.BasicConstraints(False, None)),
    "path length 0": lambda spec: spec.but(x509.BasicConstraints(True, 0)),
    "path length 1": lambda spec: spec.but(x509.BasicConstraints(True, 1)),
    "no extensions": lambda spec: replace(spec, extensions=(), critical=()),
    "only keyCertSign": lambda spec: replace(spec, extensions=(key_usage("key_cert_sign"),)),
    "keyCertSign": lambda spec: spec.but(key_usage("key_cert_sign", "digital_signature")),
    "only encipherment": lambda spec: spec.but(key_usage("key_encipherment", "data_encipherment")),
    "serverAuth": lambda spec: spec.but(usages(Eku.SERVER_AUTH)),
    "clientAuth": lambda spec: spec.but(usages(Eku.CLIENT_AUTH)),
    "any usage": lambda spec: spec.but(usages(Eku.ANY_EXTENDED_KEY_USAGE)),
    "unknown usage": lambda spec: spec.but(usages(OID)),
    "critical usage": lambda spec: spec.but(critical=(usages(Eku.SERVER_AUTH, Eku.CLIENT_AUTH),)),
    "Netscape type": lambda spec: spec.but(NETSCAPE_EMAIL_ONLY),
    "critical Netscape type": lambda spec: spec.but(critical=(NETSCAPE_EMAIL_ONLY,)),
    "unknown extension": lambda spec: spec.but(UNKNOWN),
    "critical unknown extension": lambda spec: spec.but(critical=(UNKNOWN,)),
    "critical key identifier": lambda spec: spec.but(critical=(KEY_ID,)),
    "critical OCSP no check": lambda spec: spec.but(critical=(x509.OCSPNoCheck(),)),
    "policy": lambda spec: spec.but(POLICY),
    "critical policy": lambda spec: spec.but(critical=(POLICY,)),
    "explicit policy": lambda spec: spec.but(EXPLICIT_POLICY),
    "permits etcd": lambda spec: spec.but(critical=(permit(DNS("etcd")),)),
    "permits .etcd": lambda spec: spec.but(critical=(permit(DNS(".etcd")),)),
    "permits other": lambda spec: spec.but(permit(DNS("other"))),
    "excludes m1.etcd": lambda spec: spec.but(exclude(DNS("m1.etcd"))),
    "excludes m2.etcd": lambda spec: spec.but(exclude(DNS("m2.etcd"))),
    "permits loopback": lambda spec: spec.but(permit(network("127.0.0.0/8"))),
    "permits 10/8": lambda spec: spec.but(permit(network("10.0.0.0/8"))),
    "permits IPv6 only": lambda spec: spec.but(permit(network("fd00::/8"))),
    "excludes loopback": lambda spec: spec.but(exclude(network("127.0.0.0/8"))),
    "critical directory constraint": lambda spec: spec.but(critical=(exclude(DIRECTORY),)),
    "wildcard name": lambda spec: spec.but(alternative_names("*.etcd")),
    "other name": lambda spec: spec.but(alternative_names("m1.other")),
}
RARE_FEATURES: dict[str, Callable[[Spec], Spec]] = {
    "subject of the root": lambda spec: spec.but(name="root", key_name=spec.key_name or spec.name),
    "issuer in upper case": lambda spec: spec.but(issuer_name="ROOT"),
    "key identifier": lambda spec: spec.but(KEY_ID),
    "wrong authority key identifier": lambda spec: spec.but(OTHER_KEY_ID),
}

TRUE_TO_FALSE = (b"\x01\x01\xff", b"\x01\x01\x00")
ROOT_CN = b"\x55\x04\x03\x0c\x04root"
ODD_NAMES = {
    "a long country": (ROOT_CN, b"\x55\x04\x06\x13\x04Peru"),
    "an asterisk in a PrintableString": (ROOT_CN, b"\x55\x04\x03\x13\x04*.ca"),
    "an underscore in a PrintableString": (ROOT_CN, b"\x55\x04\x03\x13\x04a_ca"),
    "a Latin-1 T61String": (ROOT_CN, b"\x55\x04\x03\x14\x04caf\xe9"),
    "a BMPString": (ROOT_CN, b"\x55\x04\x03\x1e\x04\x00c\x00a"),
    "an IA5String": (ROOT_CN, b"\x55\x04\x03\x16\x04a@ca"),
}
HOST_NAMES = [
    *("m1.etcd", "M1.Etcd", "m1.etcd.", "*.etcd", "*.etcd.", "*.ETCD", "*", "*.", "m*.etcd"),
    *("*1.etcd", "*.*", "m1.*", "*.m1.etcd", "a.m1.etcd", "etcd", ".etcd", "m_1.etcd", "-m.etcd"),
    *("m1..etcd", "m1.etcd..", "xn--mnchen-3ya.etcd", "127.0.0.1", "::ffff:127.0.0.1", "fd00::1"),
    *("FD00:0:0:0:0:0:0:1", "[fd00::1]", "*.0.0.1", "127.0.0.01", "leaf"),
]


def structures() -> dict[str, Chain]:
    """Chains in which the right path has to be found, or does not exist."""
    root, twin = issue(ROOT), issue(ROOT.but(key_name="twin"))
    expired_root, other = issue(ROOT.but(days=(-2, -1))), issue(ROOT.but(name="other"))
    middle, cross = issue(INTERMEDIATE, root), issue(INTERMEDIATE, other)
    expired_middle = issue(INTERMEDIATE.but(days=(-2, -1)), root)
    leaf, deep_leaf = issue(LEAF, root), issue(LEAF, middle)
    old_leaf, self_signed = issue(LEAF.but(version=1), root), issue(LEAF)
    like_middle = LEAF.but(name="intermediate", key_name="leaf")
    loop = [issue(INTERMEDIATE, other), issue(ROOT.but(name="other"), middle)]
    return {
        "leaf with the subject of its CA": chain(NAMED_LIKE_ROOT),
        "leaf with the subject of its intermediate": chain(like_middle, INTERMEDIATE, ROOT),
        "self-signed leaf with the subject of the CA": Chain([issue(NAMED_LIKE_ROOT)], [root]),
        "leaf of a CA with the trusted CA's subject": Chain([issue(LEAF, twin), twin], [root]),
        "all three with one subject": Chain([issue(NAMED_LIKE_ROOT, twin), twin], [root]),
        "two CAs with one subject": Chain([leaf], [twin, root]),
        "two CAs with one subject, version 1 leaf": Chain([old_leaf], [twin, root]),
        "renewed CA": Chain([leaf], [expired_root, root]),
        "renewed intermediate": Chain([deep_leaf, expired_middle, middle], [root]),
        "cross-signed intermediate": Chain([deep_leaf, cross, middle], [root]),
        "root is presented too": Chain([deep_leaf, root, middle], [root]),
        "unrelated certificate is presented": Chain([leaf, other], [root]),
        "missing intermediate": Chain([deep_leaf], [root]),
        "trusted intermediate": Chain([deep_leaf], [middle]),
        "untrusted root is presented": Chain([deep_leaf, middle, root], [other]),
        "loop of intermediates": Chain([deep_leaf, *loop], [root]),
        "trusted leaf": Chain([leaf], [leaf]),
        "trusted self-signed leaf": Chain([self_signed], [self_signed]),
        "untrusted self-signed leaf": Chain([self_signed], [root]),
        "trusted leaf with another key": Chain([issue(LEAF.but(key_name="x"))], [self_signed]),
        "leaf signed by a leaf": Chain([issue(LEAF.but(name="x"), leaf), leaf], [root]),
        "leaf signed by a trusted leaf": Chain([issue(LEAF.but(name="x"), leaf)], [leaf]),
        "wrong key identifier": chain(LEAF.but(OTHER_KEY_ID), ROOT.but(KEY_ID)),
        "self-issued intermediate over the path length": chain(
            LEAF, ROOT.but(key_name="twin"), ROOT.but(x509.BasicConstraints(True, 0))
        ),
        "wildcard covers an excluded name": chain(
            LEAF.but(alternative_names("*.etcd")), ROOT.but(exclude(DNS("m2.etcd")))
        ),
        "common name outside the constraints": chain(
            LEAF.but(alternative_names("127.0.0.1"), name="m1.other"),
            ROOT.but(permit(DNS("etcd"))),
            host="127.0.0.1",
        ),
        "explicit non-critical": chain(LEAF.but(critical=(KEY_ID,), patch=TRUE_TO_FALSE)),
        "explicit CA:FALSE": chain(LEAF.but(CA, patch=TRUE_TO_FALSE)),
        "explicit CA:FALSE in an issuer": chain(LEAF, INTERMEDIATE.but(patch=TRUE_TO_FALSE), ROOT),
        "empty DNS name, as cfssl writes": chain(LEAF.but(alternative_names("", "m1.etcd"))),
        **{
            f"name with {what}": chain(*(each.but(patch=patch) for each in (LEAF, ROOT)))
            for what, patch in ODD_NAMES.items()
        },
        **{
            f"RSA CA, {name}": chain(LEAF.but(signature=name), ROOT.but(key="rsa2048"))
            for name in ("sha1", "pss", "pss-max-salt")
        },
    }


def single_features() -> dict[str, Chain]:
    """Each feature in each position of an otherwise ordinary chain."""
    chains = {}
    for name, change in (FEATURES | RARE_FEATURES).items():
        chains[f"leaf: {name}"] = chain(change(LEAF))
        chains[f"intermediate: {name}"] = chain(LEAF, change(INTERMEDIATE), ROOT)
        chains[f"root: {name}"] = chain(LEAF, change(ROOT))
        chains[f"root of an intermediate: {name}"] = chain(LEAF, INTERMEDIATE, change(ROOT))
    return chains


UNSUPPORTED: dict[str, tuple[Callable[[], Chain], str]] = {
    "leaf with the subject of its version 1 CA": (
        lambda: chain(NAMED_LIKE_ROOT, ROOT.but(version=1)),
        "same subject as its CA",
    ),
    "Ed25519 leaf with the subject of its CA": (
        lambda: chain(NAMED_LIKE_ROOT.but(key="ed25519"), ROOT.but(key="ed25519")),
        "same subject as its CA",
    ),
    "explicit policy": (
        lambda: chain(LEAF.but(POLICY), INTERMEDIATE.but(POLICY, EXPLICIT_POLICY), ROOT),
        "explicit certificate policy",
    ),
    "wrong key identifier of an intermediate": (
        lambda: chain(LEAF.but(OTHER_KEY_ID), INTERMEDIATE.but(KEY_ID), ROOT),
        "members cannot connect",
    ),
}


@pytest.fixture(scope="module")
def go(tmp_path_factory: pytest.TempPathFactory) -> Go:
    """Returns Go's error for each chain, or an empty string if Go accepts the chain."""
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    program = tmp_path_factory.mktemp("go") / "go_verify"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program], cwd=SOURCE, check=True)

    def check(chains: Iterable[Chain], usage: Usage) -> list[str]:
        cases = [
            {
                "Presented": [base64.b64encode(each.der).decode() for each in one.presented],
                "Trusted": [base64.b64encode(each.der).decode() for each in one.trusted],
                "Usage": usage.value,
                "Host": one.host if usage is Usage.SERVER else "",
            }
            for one in chains
        ]
        output = subprocess.check_output([program], input=json.dumps(cases).encode())
        return json.loads(output)

    return check


def verify(one: Chain, usage: Usage) -> str:
    """The verifier's error, or an empty string."""
    try:
        verifier = Verifier(parse_chain([each.der for each in one.trusted]), usage)
        presented = parse_chain([each.der for each in one.presented])
        verifier.verify(presented, one.host if usage is Usage.SERVER else None)
    except CertificateRejected as error:
        return error.verify_message
    return ""


def handshake(one: Chain, usage: Usage, directory: Path, version: str) -> str:
    """The error of a real handshake between petcd's server side and client side."""
    files = one.write(directory)
    presenting = replace(files, trusted_ca_file="", max_version=version)
    try:
        if usage is Usage.SERVER:
            trusting = TlsSettings(trusted_ca_file=files.trusted_ca_file)
            return handshake_failure(presenting, trusting, one.host) or ""
        server = replace(chain().write(directory), trusted_ca_file=files.trusted_ca_file)
        return handshake_failure(server, presenting) or ""
    except TlsError as error:
        return str(error)


def disagreements(names: Iterable[str], theirs: list[str], ours: list[str]) -> list[str]:
    assert "" in theirs and any(theirs)
    return [
        f"{name}: Go says {go_error or 'OK'}; petcd says {error or 'OK'}"
        for name, go_error, error in zip(names, theirs, ours, strict=True)
        if bool(go_error) != bool(error)
    ]


@pytest.mark.parametrize("usage", Usage)
def test_the_verifier_agrees_with_go(go: Go, usage: Usage) -> None:
    chains = structures() | single_features()
    ours = [verify(one, usage) for one in chains.values()]
    assert disagreements(chains, go(chains.values(), usage), ours) == []


@pytest.mark.parametrize("version", ["TLS1.2", "TLS1.3"])
@pytest.mark.parametrize("usage", Usage)
def test_handshakes_agree_with_go(go: Go, usage: Usage, version: str, tmp_path: Path) -> None:
    chains = structures() | single_features()
    if usage is Usage.SERVER and version == "TLS1.2":
        # OpenSSL's TLS 1.2 requires digitalSignature of ECDSA servers. The startup check warns.
        del chains["leaf: only encipherment"]
        encipherment = FEATURES["only encipherment"](LEAF.but(key="rsa2048"))
        chains["RSA leaf: only encipherment"] = chain(encipherment)
    ours = [handshake(one, usage, tmp_path, version) for one in chains.values()]
    assert disagreements(chains, go(chains.values(), usage), ours) == []


def test_host_names_match_as_in_go(go: Go) -> None:
    chains = {}
    for name in HOST_NAMES:
        for names in (alternative_names(name), x509.SubjectAlternativeName([DNS(name)])):
            one = chain(LEAF.but(names))
            chains |= {f"{host} in {names}": one._replace(host=host) for host in HOST_NAMES}
    ours = [verify(one, Usage.SERVER) for one in chains.values()]
    found = disagreements(chains, go(chains.values(), Usage.SERVER), ours)
    assert [each for each in found if "contains IPv4-mapped IPv6 address" not in each] == []


@pytest.mark.parametrize("usage", Usage)
@pytest.mark.parametrize(
    "constraint",
    [exclude(network("127.0.0.0/8")), permit(network("10.0.0.0/8"), network("::/0"))],
    ids=["excluded", "not permitted"],
)
def test_an_ipv4_mapped_address_does_not_evade_a_name_constraint(
    go: Go, usage: Usage, constraint: x509.NameConstraints, tmp_path: Path
) -> None:
    leaf = LEAF.but(alternative_names("::ffff:127.0.0.1"))
    free = chain(leaf)._replace(host="127.0.0.1")
    constrained = chain(leaf, INTERMEDIATE.but(constraint), ROOT)._replace(host="127.0.0.1")
    assert verify(free, usage) == ""
    assert go([constrained], usage) != [""]
    assert "IPv4-mapped" in verify(constrained, usage)
    assert handshake(constrained, usage, tmp_path, "TLS1.3")
    settings = constrained.write(tmp_path)  # etcd's releases accept it, so a take-over must stop
    for (problem,) in (check_peers(settings, settings), check_client_port(settings)):
        assert problem.is_unsupported and "IPv4-mapped" in problem.cause


@pytest.mark.parametrize("usage", Usage)
def test_name_constraints_apply_to_unusual_names_as_in_go(go: Go, usage: Usage) -> None:
    constraints = [exclude(DNS("m1.etcd")), exclude(DNS("etcd")), permit(DNS("other"))]
    chains = {
        f"{name} below {constraint}": chain(
            LEAF.but(x509.SubjectAlternativeName([DNS(name)])), INTERMEDIATE.but(constraint), ROOT
        )._replace(host=name)
        for name in ("m1.etcd", "M1.Etcd", "m1.etcd.", "*.etcd", "*.etcd.", "a.other", "a.other.")
        for constraint in constraints
    }
    ours = [verify(one, usage) for one in chains.values()]
    assert disagreements(chains, go(chains.values(), usage), ours) == []


@pytest.mark.parametrize("usage", Usage)
def test_no_combination_of_features_is_accepted_that_go_rejects(go: Go, usage: Usage) -> None:
    rng, features, chains = random.Random(SEED), FEATURES | RARE_FEATURES, {}
    for _ in range(RANDOM_CHAINS):
        specs = [LEAF, *[INTERMEDIATE, INTERMEDIATE.but(name="upper")][: rng.randrange(3)], ROOT]
        label = f"PETCD_TLS_SEED={SEED}, {len(specs)} certificates"
        for name in rng.sample(sorted(features), rng.randint(2, 4)):
            depth = rng.randrange(len(specs))
            specs[depth] = features[name](specs[depth])
            label += f", {name} at depth {depth}"
        chains[label] = chain(*specs)
    theirs, ours = go(chains.values(), usage), [verify(one, usage) for one in chains.values()]
    differences = disagreements(chains, theirs, ours)
    assert [each for each in differences if each.endswith("petcd says OK")] == []
    # The rest need the strengths of both path validators at once.
    assert len(differences) <= theirs.count("") // 40, "\n".join(differences)


def test_a_corrupt_certificate_is_rejected_without_any_other_exception() -> None:
    rng = random.Random(SEED)
    middle = INTERMEDIATE.but(permit(DNS("etcd"), network("127.0.0.0/8")), key="rsa2048")
    one = chain(LEAF.but(usages(Eku.CLIENT_AUTH), POLICY, signature="pss"), middle, ROOT)
    assert verify(one, Usage.CLIENT) == ""
    for _ in range(RANDOM_CHAINS):
        presented, depth = list(one.presented), rng.randrange(2)
        der = bytearray(presented[depth].der)
        der[rng.randrange(len(der) - 1)] ^= rng.randrange(1, 256)
        presented[depth] = presented[depth]._replace(der=bytes(der))
        assert verify(one._replace(presented=presented), Usage.CLIENT), der.hex()


@pytest.mark.parametrize("name", UNSUPPORTED)
def test_an_unsupported_chain_is_explained_at_startup(go: Go, name: str, tmp_path: Path) -> None:
    generate, cause = UNSUPPORTED[name]
    one = generate()
    assert go([one], Usage.SERVER) == go([one], Usage.CLIENT) == [""]
    settings = one.write(tmp_path)
    (problem,) = check_peers(settings, settings)
    assert problem.is_unsupported and cause in problem.cause
