"""POSTs to a v2 directory with an imported in-order key, in a cluster with petcd 0.4.0."""

import asyncio
import json
import sys
from contextlib import closing

from testkit.clusters import Cluster, fresh_members
from testkit.servers import Server
from tests.support.harness.released import extract_release
from tests.support.protocols.http_calls import HttpCalls


def request(member: Server, method: str, path: str = "") -> dict:
    with closing(HttpCalls("127.0.0.1", member.port)) as http:
        reply = http(method, f"/v2/keys/q{path}", b"")
    assert reply.status in (200, 201), reply.body
    return json.loads(reply.body)["node"]


def test_a_busy_queue_regains_its_order_in_a_mixed_cluster_and_after_a_rollback() -> None:
    source = extract_release("src", version="0.4.0") / "src"
    older = ["env", f"PYTHONPATH={source}", sys.executable, "-m", "petcd.cli.etcd"]
    a, b, c = members = fresh_members(["petcd"] * 3)
    newer, c.program = c.program, older
    c.flags += ("--election-timeout=50000",)  # An older leader would never name a key.
    created = []

    def post_to_each() -> list[int]:
        """Return by how much each new name exceeds its revision."""
        created.extend(request(member, "POST", "?value=1") for member in members)
        return [int(node["key"][-20:]) - node["createdIndex"] for node in created[-3:]]

    async def restart(member: Server, program: list[str]) -> None:
        cluster.kill(member)
        member.program = program
        await member.start()
        await cluster.wait_healthy(30)

    async def check_members_agree() -> None:
        expected = sorted(created, key=lambda node: node["key"])
        for member in members:
            assert request(member, "GET", "?sorted=true&quorum=true")["nodes"] == expected
        hashes = await cluster.hashes(created[-1]["createdIndex"])
        assert len({each.hash for each in hashes.values()}) == 1

    async def scenario() -> None:
        await asyncio.gather(a.start(), b.start())
        await c.start()
        created.append(request(a, "PUT", f"/{30:020d}?prevExist=false"))
        assert post_to_each() == [0] * 3
        await restart(c, newer)
        assert post_to_each() == [25] * 3
        await restart(c, older)
        assert post_to_each() == [0] * 3
        await check_members_agree()
        for member in (a, b):
            await restart(member, older)
        for _ in range(22):
            request(a, "PUT", "-other")
        assert post_to_each() == [0] * 3
        assert created[-3]["key"] > max(node["key"] for node in created[:-3])
        await check_members_agree()

    with closing(Cluster(members)) as cluster:
        asyncio.run(scenario())
