"""`petcd recover` between real processes that were killed."""

import asyncio
import contextlib
import http.client
import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from petcd.wire.member_report import REPORT_PATH, MemberReport, ReportRequest, Section
from testkit.clusters import Cluster, fresh_members
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.comparison.v2_calls import Call, Player, put
from tests.support.harness.external_tools import etcd_kind

pytestmark = pytest.mark.slow

TIMEOUT_S = 90
# Without database commits, a killed follower has no record that its last entry was committed.
FLAGS = ("--enable-v2", "--backend-batch-interval", "1h", "--log-level", "warn")


def run(name: str, *words: str) -> tuple[int, str]:
    command = [sys.executable, "-m", f"petcd.cli.{name}", *words]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    return ended.returncode, ended.stdout + ended.stderr


def ctl(member: Server, *words: str) -> str:
    flags = ("--endpoints", f"127.0.0.1:{member.port}", "--command-timeout", "60s")
    code, output = run("etcdctl", *flags, *words)
    assert code == 0, output
    return output


def recover(member: Server, *flags: str) -> tuple[int, str]:
    return run("petcd", "recover", "--data-dir", str(member.folder / "data"), *flags)


def log_position(member: Server) -> tuple[int, int] | None:
    connection = http.client.HTTPConnection("127.0.0.1", member.peer_port, timeout=TIMEOUT_S)
    try:
        connection.request("POST", REPORT_PATH, ReportRequest(sections=Section.POSITION).encode())
        position = MemberReport.decode(connection.getresponse().read()).position
        return None if position is None else (position.term, position.index)
    except OSError:
        return None
    finally:
        connection.close()


@pytest.fixture
def start() -> Iterator[Callable[..., Cluster]]:
    clusters = []

    def start(size: int) -> Cluster:
        clusters.append(Cluster(fresh_members(["petcd"] * size, *FLAGS)))
        asyncio.run(clusters[0].start())
        return clusters[0]

    yield start
    for cluster in clusters:
        cluster.close()


def members_of(*kinds: str) -> list[Server]:
    resolved = [etcd_kind("3.7") if kind == "etcd" else kind for kind in kinds]
    return fresh_members(resolved, "--log-level", "warn")


def test_a_leftover_flag_on_an_etcd_member_does_not_stop_the_majority():
    stale, *majority = members = members_of("etcd", "petcd", "petcd")
    with contextlib.closing(Cluster(members)) as cluster:
        asyncio.run(cluster.start())
        stale.kill()
        ctl(majority[0], "get", "key")  # waits for an election, unlike a write
        ctl(majority[0], "put", "key", "acknowledged")
        stale.flags = ("--force-new-cluster",)
        for member in majority:
            cluster.pause(member)
        asyncio.run(stale.start())
        for member in majority:
            cluster.resume(member)
        logs = [member.folder / "log" for member in majority]
        wait_until(lambda: all("permanently removed" in log.read_text() for log in logs))
        majority[0].kill()
        asyncio.run(majority[0].start())
        for member in majority:
            assert ctl(member, "get", "key", "--print-value-only") == "acknowledged\n"


@pytest.mark.parametrize(("forced", "other"), [("petcd", "etcd"), ("etcd", "petcd")])
def test_lost_members_of_the_other_kind_exit_when_they_return_after_a_recovery(forced, other):
    survivor, *lost = members = members_of(forced, other, other)
    with contextlib.closing(Cluster(members)) as cluster:
        asyncio.run(cluster.start())
        for member in members:
            member.kill()
        survivor.flags = ("--force-new-cluster",)
        asyncio.run(survivor.start())
        ctl(survivor, "put", "key", "recovered")
        for member, process in [(member, member.spawn()) for member in lost]:
            process.wait(TIMEOUT_S)  # etcd's exit code varies if it stops during its startup.
            assert "permanently removed" in (member.folder / "log").read_text()
        assert ctl(survivor, "get", "key", "--print-value-only") == "recovered\n"


def test_a_write_after_the_stored_commit_index_survives_both_kinds_of_recovery(start):
    cluster = start(3)
    leader = asyncio.run(cluster.leader())
    survivor, stale = (member for member in cluster.members if member is not leader)
    stale.kill()
    lease = ctl(leader, "lease", "grant", "100000").split()[1]
    ctl(leader, "put", "leased", "v", "--lease", lease)
    ctl(leader, "user", "add", "root:secret")
    assert Player(leader.port).ask(put("/dir/file", "value=old&ttl=100000"))[0] == 201
    before = json.loads(ctl(leader, "put", "last", "acknowledged", "-w", "json"))["header"]
    survivor.kill()
    leader.kill()

    forced = Server("petcd", "--force-new-cluster", name=survivor.name)
    try:
        shutil.copytree(survivor.folder / "data", forced.folder / "data")
        asyncio.run(forced.start())
        assert ctl(forced, "get", "leased", "--print-value-only") == "v\n"
        assert ctl(forced, "get", "last", "--print-value-only") == "acknowledged\n"
    finally:
        forced.close()

    code, output = recover(survivor)
    assert code == 0, output
    asyncio.run(survivor.start())  # with the flags of the old cluster
    assert ctl(survivor, "get", "last", "--print-value-only") == "acknowledged\n"
    after = json.loads(ctl(survivor, "get", "last", "-w", "json"))["header"]
    assert after["revision"] == before["revision"] + 1_000_000_000
    assert after["cluster_id"] != before["cluster_id"]
    assert "attached keys([leased])" in ctl(survivor, "lease", "timetolive", lease, "--keys")
    assert ctl(survivor, "user", "list") == "root\n"
    _, _, body = Player(survivor.port).ask(Call("GET", "/v2/keys/dir"))
    [node] = json.loads(body)["node"]["nodes"]
    assert node["value"] == "old" and node["ttl"] > 90_000
    assert ctl(survivor, "get", "/dir", "--prefix", "--keys-only").split() == ["/dir/file"]

    stale.spawn()
    wait_until(lambda: "cluster ID mismatch" in (stale.folder / "log").read_text())
    assert ctl(survivor, "put", "new", "write") == "OK\n"
    assert ctl(survivor, "member", "list").count("\n") == 1


def test_running_survivors_are_counted_and_compared(start):
    cluster = start(4)
    leader = asyncio.run(cluster.leader())
    stale, better, lost = (member for member in cluster.members if member is not leader)
    stale.kill()
    ctl(leader, "put", "missed", "by one survivor")
    code, output = recover(stale)
    assert code == 1 and "4 of its 4 voting members survived" in output, output
    leader.kill()
    code, output = recover(stale)
    assert code == 1 and "3 of its 4 voting members survived" in output, output
    lost.kill()
    code, output = recover(stale)
    assert code == 1 and f"{better.name} has a more recent log" in output, output

    better.kill()
    stale.spawn()  # Without a quorum, the member opens only its peer port.
    wait_until(lambda: log_position(stale))
    term, index = log_position(stale)
    code, output = recover(better)
    assert code == 0 and f"{stale.name}  running, log position {term}/{index}\n" in output, output
    asyncio.run(better.start())
    assert ctl(better, "get", "missed", "--print-value-only") == "by one survivor\n"
