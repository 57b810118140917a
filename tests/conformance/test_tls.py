"""A port with TLS as curl and the real etcdctl use it, beside a plain one of the same member."""

import asyncio
import os
import subprocess
from collections.abc import Iterator

import pytest

from tests.support.comparison.etcdctl_runs import program
from tests.support.tls.secure_servers import SecureServer

pytestmark = pytest.mark.real_etcd
WAIT_S = 30


class Member(SecureServer):
    """petcd, and the programs that talk to it."""

    def run(self, *command: str) -> str:
        """What a command prints, on either output."""
        env = {k: v for k, v in os.environ.items() if not k.startswith("ETCD")}
        done = subprocess.run(
            command, capture_output=True, text=True, env=env, timeout=WAIT_S, check=False
        )
        return done.stdout + done.stderr

    def etcdctl(self, *words: str) -> str:
        where = ("--endpoints", f"https://{self.secure}", "--cacert", self.authority.ca)
        return self.run(*program("etcd"), *where, "--command-timeout", "3s", *words)


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    member = Member("petcd", tmp_path_factory.mktemp("tls"))
    asyncio.run(member.server.start())
    yield member
    member.server.close()


def test_etcdctl_writes_and_reads_with_a_certificate(member: Member) -> None:
    pair = ("--cert", member.client.cert, "--key", member.client.key)
    assert member.etcdctl(*pair, "put", "k", "v") == "OK\n"
    assert member.etcdctl(*pair, "get", "k") == "k\nv\n"
    assert "is healthy" in member.etcdctl(*pair, "endpoint", "health")


def test_etcdctl_without_a_certificate_is_rejected(member: Member) -> None:
    assert "DeadlineExceeded" in member.etcdctl("get", "k")
    assert "peer did not return a certificate" in (member.server.folder / "log").read_text()


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_curl_is_served_in_both_versions_of_http(member: Member, version: str) -> None:
    pair = ("--cert", member.client.cert, "--key", member.client.key)
    url = f"https://{member.secure}/health"
    out = member.run("curl", "-s", version, "--cacert", member.authority.ca, *pair, url)
    assert out == '{"health":"true","reason":""}'


def test_curl_reports_an_untrusted_certificate_and_a_plaintext_request(member: Member) -> None:
    out = member.run("curl", "-sS", f"https://{member.secure}/health")
    assert "certificate" in out and "curl: (60)" in out
    plain = member.run("curl", "-sS", "--http0.9", f"http://{member.secure}/health")
    assert "Client sent an HTTP request to an HTTPS server." in plain


def test_the_log_names_each_reason(member: Member) -> None:
    member.server.stop()
    text = (member.server.folder / "log").read_text()
    asyncio.run(member.server.start())
    assert "the client ended the handshake: unknown ca" in text
    assert "the client does not speak TLS" in text
