"""A cluster survives writes while each member may use only 1.5 times its idle memory."""

import asyncio
import contextlib
import re
import resource
import sys
import urllib.request
from pathlib import Path

import pytest

from petcd.wire.kv import PutRequest
from testkit.clusters import fresh_members
from testkit.connection import GrpcError
from testkit.polling import async_wait_until
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.requests import PUT
from testkit.servers import Server

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the limit is set from outside")

# 80 MB in total, which is more than the members have left.
PUTS, VALUE = 400, bytes(200_000)


async def cap(member: Server) -> None:
    """Limits the memory, and waits until the member has noticed the limit."""
    assert member.process is not None
    status = Path(f"/proc/{member.process.pid}/status").read_text()
    limit_bytes = int(status.split("VmData:")[1].split()[0]) * 1024 * 3 // 2
    resource.prlimit(member.process.pid, resource.RLIMIT_DATA, (limit_bytes, limit_bytes))

    def has_noticed() -> bool:
        with urllib.request.urlopen(f"http://127.0.0.1:{member.port}/metrics") as response:
            free = re.search(rb"(?m)^petcd_memory_free_bytes (\S+)", response.read())
        return float(free[1]) < limit_bytes

    await async_wait_until(lambda: asyncio.to_thread(has_noticed), interval_s=0.5)


def test_the_leader_and_its_followers_survive_and_accept_writes() -> None:
    async def scenario() -> None:
        cluster = ProxiedCluster(fresh_members(["petcd"] * 3), free_ports(3))
        try:
            await cluster.start()
            await asyncio.gather(*map(cap, cluster.members))
            connection, accepted = await (await cluster.leader()).connect(), 0
            for _ in range(PUTS):
                with contextlib.suppress(GrpcError):
                    await connection.call(PUT, PutRequest(key=b"key", value=VALUE).encode())
                    accepted += 1
            connection.close()
            await cluster.wait_healthy(30.0)
            assert accepted > 0.9 * PUTS
        finally:
            await cluster.aclose()

    asyncio.run(scenario())
