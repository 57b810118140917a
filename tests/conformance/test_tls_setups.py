"""TLS setups that etcd accepts work in every role, and unsupported ones are reported early."""

import asyncio
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

import petcd
from petcd.transport.tls.contexts import TlsSettings
from testkit.clusters import Cluster, fresh_members
from testkit.ports import free_ports
from testkit.servers import Server, ServerFailed
from tests.support.comparison.etcdctl_runs import program
from tests.support.members.stored_data import unpack
from tests.support.tls.certificate_chains import LEAF, ROOT, Chain, chain, issue, key_usage

NAMED_LIKE_ITS_CA = LEAF.but(name="root", key_name="leaf")
ENCIPHERMENT_ONLY = key_usage("key_encipherment", "data_encipherment")


def from_guides() -> Chain:
    """Has the CA's subject and no digitalSignature. The CA is second of two with one subject, and
    has the serial number 0."""
    one = chain(NAMED_LIKE_ITS_CA.but(ENCIPHERMENT_ONLY, key="rsa2048"), ROOT.but(serial=0))
    return one._replace(trusted=[issue(ROOT.but(key_name="old root")), *one.trusted])


def unsupported() -> Chain:
    return chain(NAMED_LIKE_ITS_CA.but(key="ed25519"), ROOT.but(key="ed25519"))


def flags(files: TlsSettings, prefix: str = "") -> tuple[str, ...]:
    return (
        *(f"--{prefix}cert-file", files.cert_file, f"--{prefix}key-file", files.key_file),
        *(f"--{prefix}trusted-ca-file", files.trusted_ca_file),
    )


def secure(member: Server, files: TlsSettings) -> str:
    """Use TLS between peers, and both schemes on the client port. Returns the https URL."""
    member.peer_url = f"https://127.0.0.1:{member.peer_port}"
    # etcd 3.5.1 does not serve plaintext gRPC on a port that also has TLS.
    port = member.port if member.kind == "petcd" else free_ports(1)[0]
    url = f"https://127.0.0.1:{port}"
    member.flags = (
        *("--listen-peer-urls", member.peer_url, *flags(files, "peer-"), *flags(files)),
        *("--listen-client-urls", f"http://127.0.0.1:{member.port},{url}", "--log-level", "warn"),
        *member.flags,
    )
    return url


def full_log(member: Server) -> str:
    return (member.folder / "log").read_text()


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.mark.real_etcd
def test_certificates_from_common_guides_work_in_every_role(
    stack: ExitStack, tmp_path: Path
) -> None:
    files, members = from_guides().write(tmp_path), fresh_members(["petcd", "petcd", "etcd"])
    urls = [secure(member, files) for member in members]
    cluster = Cluster(members)
    stack.callback(cluster.close)
    asyncio.run(cluster.start())
    tls = petcd.Tls(ca=files.trusted_ca_file, cert=files.cert_file, key=files.key_file)
    options = ("--cacert", tls.ca, "--cert", tls.cert, "--key", tls.key, "--dial-timeout", "20s")

    async def get(url: str) -> str:
        async with petcd.AsyncClient(url, tls=tls) as client:
            return (await client.get("key")).value

    for member, url in zip(members, urls, strict=True):
        for kind in ("petcd", "etcd"):
            command = [*program(kind), "--endpoints", url, *options, "put", "key", url]
            assert subprocess.check_output(command, text=True) == "OK\n"
        plain_url = f"http://127.0.0.1:{member.port}"
        with petcd.Client(url, tls=tls) as client, petcd.Client(plain_url) as plain:
            assert client.get("key").value == plain.get("key").value == url
        assert asyncio.run(get(url)) == url
    assert "TLS connections will fail" not in full_log(members[0])


def test_a_port_with_both_schemes_still_requires_certificates_of_tls_clients(
    stack: ExitStack, tmp_path: Path
) -> None:
    files, (member,) = chain().write(tmp_path), fresh_members(["petcd"])
    member.flags = ("--cipher-suites", "TLS_RSA_WITH_RC4_128_SHA,TLS_AES_128_GCM_SHA256")
    url = secure(member, files)
    stack.callback(Cluster([member]).close)
    asyncio.run(member.start())  # sends a plaintext request
    command = [*program("petcd"), "--endpoints", url, "--cacert", files.trusted_ca_file, "get", "a"]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode != 0 and "certificate required" in result.stderr
    assert "TLS_RSA_WITH_RC4_128_SHA is ignored" in full_log(member)


@pytest.mark.parametrize(
    ("generate", "cause"),
    [
        (unsupported, "same subject as its CA"),
        (lambda: chain(LEAF.but(ENCIPHERMENT_ONLY)), "digitalSignature needs TLS 1.3"),
        (lambda: chain(LEAF.but(days=(-2, -1))), "certificate has expired"),
    ],
)
def test_a_member_warns_about_its_certificate_at_startup(
    stack: ExitStack, tmp_path: Path, generate, cause: str
) -> None:
    (member,) = fresh_members(["petcd"])
    secure(member, generate().write(tmp_path))
    stack.callback(Cluster([member]).close)
    asyncio.run(member.start())
    assert cause in full_log(member) and "reissue" in full_log(member)


def test_nothing_is_taken_over_with_an_unsupported_certificate(
    stack: ExitStack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    good, bad = from_guides().write(tmp_path), unsupported().write(tmp_path)
    (member,) = fresh_members(["petcd"])
    stack.callback(member.close)
    data = member.folder / "data"
    unpack("etcd-3.5.1", data)

    def take_over(*words: str) -> tuple[int, str]:
        command = [sys.executable, "-m", "petcd.cli.etcdutl", "take-over", str(data), *words]
        result = subprocess.run(command, capture_output=True, text=True)
        return result.returncode, result.stdout + result.stderr

    assert "not checked" in take_over("--dry-run")[1]
    code, output = take_over("--dry-run", *flags(good), *flags(good, "peer-"))
    assert code == 0 and "the certificates work with petcd" in output
    for words in (("--dry-run", *flags(bad)), flags(bad, "peer-")):
        code, output = take_over(*words)
        assert code == 1 and "same subject as its CA" in output and "reissue" in output
    monkeypatch.setenv("ETCD_PEER_CERT_FILE", bad.cert_file)
    monkeypatch.setenv("ETCD_PEER_KEY_FILE", f"{good.key_file}\r")  # as from a Windows file
    code, output = take_over("--dry-run")
    assert code == 1 and "does not match the certificate" in output

    member.flags = ("--take-over",)
    secure(member, bad)
    Cluster([member])
    with pytest.raises(ServerFailed):
        asyncio.run(member.start())
    assert "cannot take over, nothing was changed" in full_log(member)
    assert sorted(path.name for path in data.iterdir()) == ["member"]
