"""A member's database commits hang, with TLS, authentication and latency between the members."""

import asyncio
import urllib.request

import pytest

from petcd.server.durability.committer import BACKLOG_BYTES
from testkit.clusters import enable_tls
from testkit.member import Member
from testkit.polling import async_wait_until
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.proxy import Link
from tests.support.harness.external_tools import etcd_release

pytestmark = pytest.mark.timeout(300)
VALUE = b"v" * (1 << 20)


async def etcdctl(url: str, line: str, stdin: bytes = b"") -> str:
    """Runs etcd 3.7's etcdctl, which logs in first. Returns its standard output and error."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *(etcd_release("3.7") / "etcdctl", f"--endpoints={url}", "--user=root:secret"),
        *("--insecure-transport=false", "--insecure-skip-tls-verify"),
        *("--dial-timeout=60s", "--command-timeout=60s", *line.split()),
        stdin=pipe,
        stdout=pipe,
        stderr=asyncio.subprocess.STDOUT,
    )
    return (await process.communicate(stdin))[0].decode()


async def is_paused(member: Member) -> bool:
    url = f"http://127.0.0.1:{member.port}/metrics"
    with await asyncio.to_thread(urllib.request.urlopen, url, timeout=60) as page:
        return b"\npetcd_proposals_paused 1" in await asyncio.to_thread(page.read)


async def check_pause(member: Member, url: str) -> None:
    for line in ("role add root", "user add root:secret", "user grant-role root root"):
        await etcdctl(url, line)
    assert "Authentication Enabled" in await etcdctl(url, "auth enable")
    member.set_faults(commit="hang")
    written_bytes = 0
    while not await is_paused(member):
        assert written_bytes < 2 * BACKLOG_BYTES
        assert await etcdctl(url, f"put large{written_bytes}", VALUE) == "OK\n"
        written_bytes += len(VALUE)

    lease = (await etcdctl(url, "lease grant 20")).split()[1]
    assert await etcdctl(url, f"put --lease={lease} leased 1") == "OK\n"
    assert "request timed out" in await etcdctl(url, "put dropped", VALUE)

    async def has_expired() -> bool:
        return await etcdctl(url, "get leased") == ""

    async def has_resumed() -> bool:
        return not await is_paused(member)

    await async_wait_until(has_expired, interval_s=1)
    assert await is_paused(member)
    member.set_faults()
    await async_wait_until(has_resumed)
    assert await etcdctl(url, "put last", VALUE) == "OK\n"
    assert await etcdctl(url, "get dropped") == ""


def test_only_large_writes_wait_for_a_hung_commit() -> None:
    members = [Member("petcd", "--election-timeout=3000", name=name) for name in "abc"]
    urls = {member: enable_tls(member) for member in members}
    cluster = ProxiedCluster(members, free_ports(3))
    cluster.network.unidentified = link = Link()  # the proxies cannot read TLS traffic

    async def main() -> None:
        try:
            await cluster.start()
            link.delay_s = 0.02
            leader = await cluster.leader()
            await check_pause(leader, urls[leader])
        finally:
            for member in members:
                member.set_faults()
            await cluster.aclose()

    asyncio.run(main())
