"""Repairs between this version and petcd 0.3.0, in both directions."""

import asyncio
import sys
from contextlib import closing
from pathlib import Path

import pytest

from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from testkit.clusters import Cluster, call, fresh_members
from testkit.requests import PUT, RANGE
from testkit.servers import Server
from tests.support.harness.released import extract_release
from tests.support.tls.certificates import Authority

WAIT_S = 90.0
VALUE = b"a-value-to-corrupt"


def corrupt(member: Server) -> None:
    member.stop()
    path = member.folder / "data/member/snap/db"
    assert VALUE in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(VALUE, VALUE.upper()))


async def value_at(member: Server) -> bytes:
    found = RangeResponse.decode(await call(member, RANGE, RangeRequest(key=b"k").encode(), WAIT_S))
    return found.kvs[0].value


@pytest.mark.timeout(600)
@pytest.mark.parametrize("scheme", ["https", "http"])
def test_a_mixed_cluster_repairs_or_says_why_it_cannot(tmp_path: Path, scheme: str) -> None:
    source = extract_release("src", version="0.3.0") / "src"
    older = ["env", f"PYTHONPATH={source}", sys.executable, "-m", "petcd.cli.etcd"]
    a, b, c = members = fresh_members(["petcd"] * 3)
    a.program = b.program = older
    authority = Authority(tmp_path)
    for member in members if scheme == "https" else ():
        pair, member.peer_url = authority.sign(member.name), f"https://127.0.0.1:{member.peer_port}"
        member.flags += ("--listen-peer-urls", member.peer_url, "--peer-cert-file", pair.cert)
        member.flags += ("--peer-key-file", pair.key, "--peer-trusted-ca-file", authority.ca)

    async def scenario(cluster: Cluster) -> None:
        await cluster.start()
        await call(c, PUT, PutRequest(key=b"k", value=VALUE).encode(), WAIT_S)
        assert await value_at(a) == VALUE
        corrupt(c)
        await c.start()
        assert await value_at(c) == VALUE

        corrupt(a)
        b.stop()
        b.program = []
        await b.start()
        if scheme == "http":
            assert await asyncio.to_thread(a.spawn().wait, WAIT_S) == 1
            assert "upgrade the corrupt member" in (a.folder / "log").read_text()
            a.program = []
        await a.start()
        assert await value_at(a) == VALUE

    with closing(Cluster(members)) as cluster:
        asyncio.run(scenario(cluster))
