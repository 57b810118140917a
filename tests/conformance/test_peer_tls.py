"""Clusters with peer TLS: three petcd members, and one petcd member with two etcd members."""

import asyncio
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from testkit.clusters import Cluster, fresh_members
from testkit.ports import free_ports
from testkit.requests import PUT, RANGE
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import program
from tests.support.tls.certificates import Authority, trusting

pytestmark = pytest.mark.real_etcd


def secured(kinds: list[str], peers: Authority) -> Cluster:
    """Members that demand certificates of each other; each has its own. The last one is at a socket
    file where all are petcd's: etcd has no TLS there."""
    members = fresh_members(kinds)
    for member in members:
        pair = peers.sign(member.name)
        member.peer_url = f"https://127.0.0.1:{member.peer_port}"
        if member is members[-1] and "etcd" not in kinds:
            member.peer_url = f"unixs://{peers.folder}/peers"
        member.flags = (
            *("--listen-peer-urls", member.peer_url, "--log-level", "warn"),
            *("--peer-cert-file", pair.cert, "--peer-key-file", pair.key),
            *("--peer-trusted-ca-file", peers.ca, "--peer-client-cert-auth"),
        )
    return Cluster(members)


def self_made(kinds: list[str]) -> Cluster:
    """Members that make their certificates themselves; clients find TLS beside the plain port."""
    members = fresh_members(kinds)
    for member, port in zip(members, free_ports(len(members)), strict=True):
        member.peer_url = f"https://127.0.0.1:{member.peer_port}"
        urls = f"http://127.0.0.1:{member.port},https://127.0.0.1:{port}"
        member.flags = (
            *("--listen-peer-urls", member.peer_url, "--peer-auto-tls", "--auto-tls"),
            *("--listen-client-urls", urls, "--advertise-client-urls", urls),
        )
    return Cluster(members)


async def write_and_read_everywhere(members: list[Server]) -> None:
    """Check that a write at each member is readable at all others."""
    for member in members:
        name = member.name.encode()
        connection = await member.connect()
        await connection.call(PUT, PutRequest(key=name, value=b"of " + name).encode())
        connection.close()
    for member in members:
        connection = await member.connect()
        request = RangeRequest(key=b"m", range_end=b"n")
        found = RangeResponse.decode(await connection.call(RANGE, request.encode()))
        connection.close()
        assert [pair.value for pair in found.kvs] == [b"of m1", b"of m2", b"of m3"]


def knock(url: str, authority: Authority, *pair: str) -> str:
    """The response of a peer port to a client with this certificate."""
    context = trusting(authority.ca)
    if pair:
        context.load_cert_chain(*pair)
    try:
        with urllib.request.urlopen(f"{url}/members", timeout=10, context=context) as answer:
            return answer.read().decode()
    except (OSError, urllib.error.URLError) as error:
        return str(error)


@pytest.mark.parametrize("kinds", [["petcd"] * 3, ["petcd", "etcd", "etcd"]], ids=" ".join)
def test_members_find_each_other_and_replicate_over_tls(kinds: list[str], tmp_path: Path) -> None:
    (tmp_path / "clients").mkdir()
    peers, clients = Authority(tmp_path), Authority(tmp_path / "clients", "clients")
    client = clients.sign("client")
    cluster = secured(kinds, peers)

    async def run() -> None:
        await cluster.start()
        await write_and_read_everywhere(cluster.members)
        leader = await cluster.leader()
        leader.kill()
        await cluster.leader()
        await leader.start()
        await write_and_read_everywhere(cluster.members)

    try:
        asyncio.run(run())
        url = cluster.members[0].peer_url
        assert "m3" in knock(url, peers, peers.sign("m4").cert, f"{tmp_path}/m4.key")
        assert "certificate" in knock(url, peers).lower()
        assert "unknown ca" in knock(url, peers, client.cert, client.key).lower()
    finally:
        cluster.close()


def test_members_of_both_kinds_make_their_own_certificates() -> None:
    cluster = self_made(["petcd", "etcd", "petcd"])

    async def run() -> None:
        await cluster.start()
        await write_and_read_everywhere(cluster.members)

    try:
        asyncio.run(run())
        first = cluster.members[0]
        secure = first.flags[-1].split(",")[1]
        cert = str(first.folder / "data" / "fixtures" / "client" / "cert.pem")
        command = [*program("etcd"), "--endpoints", secure, "--cacert", cert, "get", "m1"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert done.stdout == "m1\nof m1\n", done.stderr
    finally:
        cluster.close()
