"""Compares petcd's and etcd's proxy modes with TLS on both sides, for one etcd member."""

import asyncio
import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from testkit.ports import free_ports
from testkit.servers import command_of
from tests.support.comparison.etcdctl_runs import program
from tests.support.tls.certificates import Authority, Pair
from tests.support.tls.secure_servers import SecureServer

pytestmark = pytest.mark.real_etcd
WAIT_S = 20.0


class Place:
    """A real member that demands certificates on both ports, and proxies before it."""

    def __init__(self, folder: Path) -> None:
        (folder / "peers").mkdir()
        self.folder = folder
        self.peers = Authority(folder / "peers", "peers")
        self.secure = SecureServer("etcd", folder)
        self.clients, self.client = self.secure.authority, self.secure.client
        self.member = member = self.secure.server
        pair = self.peers.sign("member")
        member.peer_url = f"https://127.0.0.1:{member.peer_port}"
        member.initial_cluster = f"bench={member.peer_url}"
        member.flags += (
            *("--listen-peer-urls", member.peer_url, "--peer-trusted-ca-file", self.peers.ca),
            *("--peer-cert-file", pair.cert, "--peer-key-file", pair.key),
        )

    def files(self, prefix: str, pair: Pair, ca: str) -> tuple[str, ...]:
        named = (f"--{prefix}cert-file", pair.cert, f"--{prefix}key-file", pair.key)
        return (*named, f"--{prefix}trusted-ca-file", ca)

    @contextlib.contextmanager
    def proxy(self, kind: str, name: str, *flags: str) -> Iterator[str]:
        """Its URL, once it listens; its lines are in `folder/name.log`."""
        (port,) = free_ports(1)
        url = f"https://127.0.0.1:{port}"
        command = [
            *(*command_of(kind), "--proxy", "on", "--data-dir", str(self.folder / name)),
            *("--initial-cluster", f"bench={self.member.peer_url}", "--listen-client-urls", url),
            *("--log-outputs", f"stderr,{self.folder / name}.log", *flags),
        ]
        process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        assert process.stderr is not None
        try:
            assert any("started listening" in line for line in process.stderr)
            yield url
        finally:
            process.terminate()
            process.communicate(timeout=WAIT_S)

    def run(self, *command: str) -> str:
        done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=False)
        return done.stdout + done.stderr

    def curl(self, url: str, *more: str) -> str:
        pair = ("--cert", self.client.cert, "--key", self.client.key)
        return self.run("curl", "-sS", "--cacert", self.clients.ca, *pair, url, *more)


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    place = Place(tmp_path_factory.mktemp("proxies"))
    asyncio.run(place.member.start())
    yield place
    place.member.close()


def test_both_proxies_use_the_same_flags_on_both_sides(place: Place) -> None:
    peer, server = place.peers.sign("proxy"), place.clients.sign("proxy")
    flags = (
        *place.files("peer-", peer, place.peers.ca),
        *place.files("", server, place.clients.ca),
    )
    for kind in ("etcd", "petcd"):
        with place.proxy(kind, kind, *flags) as url:
            made = json.loads(place.curl(f"{url}/v2/keys/{kind}", "-XPUT", "-dvalue=1"))
            assert made["node"]["value"] == "1", kind
            assert "certificate" in place.run("curl", "-sS", f"{url}/health")
            if kind == "petcd":
                files = ("--cacert", place.clients.ca, "--cert", server.cert, "--key", server.key)
                ctl = (*program("etcd"), "--endpoints", url, *files)
                assert place.run(*ctl, "put", "k", "v") == "OK\n"
                assert place.run(*ctl, "get", "k") == "k\nv\n"
        assert place.member.peer_url in (place.folder / kind / "proxy" / "cluster").read_text()


def test_a_proxy_logs_an_untrusted_certificate(place: Place) -> None:
    server = place.clients.sign("server")
    strange = place.files("peer-", place.peers.sign("proxy"), place.clients.ca)
    with place.proxy("petcd", "strange", *strange, *place.files("", server, place.clients.ca)):
        log = (place.folder / "strange.log").read_text()
        assert "failed to get cluster from remote peers" in log
        assert "not signed by a trusted CA" in log


def test_a_proxy_makes_its_own_certificate(place: Place) -> None:
    peer = place.files("peer-", place.peers.sign("proxy"), place.peers.ca)
    with place.proxy("petcd", "auto", "--auto-tls", *peer) as url:
        made = place.folder / "auto" / "proxy" / "clientCerts" / "cert.pem"
        answer = place.run("curl", "-sS", "--cacert", str(made), f"{url}/v2/config/local/proxy")
        assert place.secure.secure in answer
