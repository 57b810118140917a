"""etcd rejects a token before it has applied the login, and after a password change."""

import asyncio
import io
import signal
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

import petcd
from petcd.cli import petcd_runner
from petcd.cli.ctl import check
from petcd.cli.ctl.console import Console
from petcd.client.errors import ClientError
from testkit.clusters import Cluster, fresh_members, running_cluster, status
from testkit.polling import wait_until
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import call_etcdctl
from tests.support.harness.external_tools import etcd_kind

DELAY_S = 0.5
FLAGS = ("--bcrypt-cost=4", "--election-timeout=3000")
LOGIN = {"user": "root", "password": "secret", "timeout": 60}


@pytest.fixture
def endpoints() -> Iterator[list[str]]:
    """The leader, and a follower that receives each further entry `DELAY_S` late."""
    members = fresh_members([etcd_kind("3.7")] * 3, *FLAGS)
    cluster = ProxiedCluster(members, free_ports(3))
    with asyncio.Runner() as runner, ThreadPoolExecutor(1) as thread:
        loop, stop = runner.get_loop(), asyncio.Event()
        try:
            found = runner.run(start(cluster))
            proxying = thread.submit(loop.run_until_complete, stop.wait())
            yield found
            loop.call_soon_threadsafe(stop.set)
            proxying.result()
        finally:
            runner.run(cluster.aclose())


async def enable_auth(member: Server) -> None:
    async with petcd.AsyncClient(f"127.0.0.1:{member.port}", timeout=60) as client:
        await client.roles.add("root")
        await client.users.add("root", "secret")
        await client.users.grant("root", "root")
        await client.users.enable()


async def start(cluster: ProxiedCluster) -> list[str]:
    await cluster.start()
    leader, follower = await cluster.leader(), await cluster.follower()
    await enable_auth(follower)
    cluster.network.link(leader.name, follower.name).delay_s = DELAY_S
    return [f"127.0.0.1:{member.port}" for member in (leader, follower)]


def test_a_snapshot_of_a_follower_succeeds_right_after_a_login(endpoints, tmp_path) -> None:
    leader, follower = endpoints
    with petcd.Client(leader, **LOGIN) as client:
        client.get("a")
        assert client.maintenance.snapshot(tmp_path / "db", follower) > 0


def test_concurrent_snapshots_of_two_members_succeed(endpoints, tmp_path) -> None:
    async def main() -> list[int]:
        async with petcd.AsyncClient(endpoints, **LOGIN) as client:
            snapshot = client.maintenance.snapshot
            return await asyncio.gather(*(snapshot(tmp_path / each, each) for each in endpoints))

    assert min(asyncio.run(main())) > 0


def test_a_snapshot_with_a_new_token_needs_no_quorum(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.aio.channel.UNUSED_S", 600.0)

    async def main() -> int:
        async with running_cluster([etcd_kind("3.7")] * 2, *FLAGS) as cluster:
            first, second = cluster.members
            await enable_auth(first)
            async with petcd.AsyncClient(f"127.0.0.1:{first.port}", **LOGIN) as client:
                await client.get("a")
                cluster.kill(second)
                return await client.maintenance.snapshot(tmp_path / "db")

    assert asyncio.run(main()) > 0


def applied_index(member: Server) -> float:
    with urllib.request.urlopen(f"http://127.0.0.1:{member.port}/metrics", timeout=60) as page:
        return float(page.read().split(b"\netcd_server_proposals_applied_total ")[1].split()[0])


def test_a_snapshot_of_a_learner_uses_the_token_of_a_voter(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.channel.UNUSED_S", 600.0)
    voter, learner = both = fresh_members([etcd_kind("3.5")] * 2, *FLAGS)

    def snapshot(revokes: bool) -> int:
        with petcd.Client(f"127.0.0.1:{voter.port}", **LOGIN) as client:
            client.get("a")
            if revokes:
                client.users.set_password("root", "secret")
            index = admin.maintenance.status().raft_index
            wait_until(lambda: applied_index(learner) >= index)
            return client.maintenance.snapshot(tmp_path / "db", f"127.0.0.1:{learner.port}")

    with closing(Cluster(both)), petcd.Client(f"127.0.0.1:{voter.port}", **LOGIN) as admin:
        voter.initial_cluster = f"{voter.name}={voter.peer_url}"
        learner.initial_cluster_state = "existing"
        asyncio.run(voter.start())
        admin.members.add(learner.peer_url, learner=True)
        learner.spawn()
        wait_until(lambda: asyncio.run(status(learner)))
        asyncio.run(enable_auth(voter))
        assert snapshot(revokes=False) > 0
        with pytest.raises(ClientError, match="invalid auth token"):  # not a timeout
            snapshot(revokes=True)


@pytest.mark.parametrize("release", ["3.5", "3.6", "3.7"])
def test_maintenance_calls_replace_a_revoked_token(release, tmp_path) -> None:
    async def main() -> None:
        async with running_cluster([etcd_kind(release)], "--bcrypt-cost=4") as cluster:
            (member,) = cluster.members
            await enable_auth(member)
            async with petcd.AsyncClient(f"127.0.0.1:{member.port}", **LOGIN) as client:
                calls = client.maintenance
                snapshot = partial(calls.snapshot, tmp_path / "db")
                for call in (calls.status, calls.alarms, calls.hash, calls.defragment, snapshot):
                    await client.users.set_password("root", "secret")  # revokes the token
                    await call()
                assert (tmp_path / "db").exists()

    asyncio.run(main())


def test_check_perf_uses_a_token_that_every_endpoint_accepts(endpoints, monkeypatch) -> None:
    endpoints.append(f"127.0.0.1:{free_ports(1)[0]}")  # a member that is down
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keeps pytest's SIGINT handler
    monkeypatch.setattr(check, "PERF_S", 1)
    flags = [f"--endpoints={','.join(endpoints)}", "--user=root:secret", "--dial-timeout=15s"]
    _, out, err = call_etcdctl(["check", "perf", *flags], "", {})
    assert b"Throughput" in out and b"FAIL: ERROR(" not in out, (out, err)


def test_migrate_check_waits_for_the_follower(endpoints) -> None:
    out, words = io.BytesIO(), ["migrate", "check", f"--endpoints={endpoints[0]}"]
    words += ["--user=root:secret", "--dial-timeout=60s", "--command-timeout=60s"]
    assert petcd_runner.run(words, {}, Console(io.BytesIO(), out, out)) == 0, out.getvalue()
