"""POSTs to a v2 directory with an imported in-order key, in a cluster with petcd 0.4.0."""

import asyncio
import json
import sys
from contextlib import closing

from http_calls import HttpCalls
from released import extract_release

from testkit.clusters import Cluster, fresh_members
from testkit.servers import Server


def request(member: Server, method: str, path: str = "") -> dict:
    with closing(HttpCalls("127.0.0.1", member.port)) as http:
        reply = http(method, f"/v2/keys/q{path}", b"")
    assert reply.status in (200, 201), reply.body
    return json.loads(reply.body)["node"]


def test_each_post_creates_one_key_on_both_releases_and_after_a_rollback() -> None:
    source = extract_release("src", version="0.4.0") / "src"
    a, b, old = members = fresh_members(["petcd"] * 3)
    old.program = ["env", f"PYTHONPATH={source}", sys.executable, "-m", "petcd.cli.etcd"]
    old.flags += ("--election-timeout=50000",)  # An older leader would not name the keys.

    async def scenario(cluster: Cluster) -> None:
        await asyncio.gather(a.start(), b.start())
        await old.start()
        created = [request(a, "PUT", f"/{10**6:020d}?prevExist=false")]
        created += [request(member, "POST", "?value=1") for member in (a, b, a, b)]
        created.insert(0, request(old, "POST"))
        follower = b if await cluster.leader() is a else a
        cluster.kill(follower)
        follower.program = old.program
        await follower.start()
        for member in members:
            assert request(member, "GET", "?sorted=true&quorum=true")["nodes"] == created
        hashes = await cluster.hashes(created[0]["createdIndex"])
        assert len({each.hash for each in hashes.values()}) == 1

    with closing(Cluster(members)) as cluster:
        asyncio.run(scenario(cluster))
