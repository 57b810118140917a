"""etcd 3.7's clients use a voter and a learner with the default version, TLS and authentication."""

import asyncio
import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import petcd
from petcd.wire.health import HealthCheckRequest, HealthCheckResponse, ServingStatus
from testkit.clusters import Cluster, enable_tls, fresh_members, status
from testkit.go_programs import GoUnavailable, build_go_program
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.comparison.peers import Peer
from tests.support.harness.external_tools import etcd_release, missing_tool

pytestmark = pytest.mark.timeout(600)  # The first build of the Go client takes minutes.
TOKEN_TTL_S = 5


@pytest.fixture(scope="module")
def members() -> Iterator[dict[str, Server]]:
    """The voter and the learner, by TLS endpoint."""
    flags = (f"--auth-token-ttl={TOKEN_TTL_S}", "--log-level=debug")
    voter, learner = both = fresh_members(["petcd"] * 2, *flags)
    by_url = {enable_tls(member): member for member in both}
    with closing(Cluster(both)), petcd.Client(f"127.0.0.1:{voter.port}", timeout=60) as client:
        voter.initial_cluster = f"{voter.name}={voter.peer_url}"
        learner.initial_cluster_state = "existing"
        asyncio.run(voter.start())
        client.members.add(learner.peer_url, learner=True)
        learner.spawn()
        wait_until(lambda: asyncio.run(status(learner)), timeout_s=120)
        client.roles.add("root")
        client.users.add("root", "secret")
        client.users.grant("root", "root")
        client.users.enable()
        yield by_url


def run(*command: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=120, env={})


def test_a_go_service_connects_writes_and_adds_a_watch_after_the_token_ttl(members) -> None:
    try:
        program = build_go_program(Path(__file__).parent / "go_service")
    except GoUnavailable as error:
        missing_tool(str(error))
    done = run(program, "root", "secret", f"{TOKEN_TTL_S + 1}s", *members)
    assert done.returncode == 0, done.stderr


def test_a_learner_can_be_maintained_but_rejects_reads_and_writes(members, tmp_path) -> None:
    _, url = members
    etcdctl = [etcd_release("3.7") / "etcdctl", f"--endpoints={url}", "--user=root:secret"]
    etcdctl += ["--insecure-transport=false", "--insecure-skip-tls-verify"]
    etcdctl += ["--dial-timeout=60s", "--command-timeout=60s"]
    for line in ("endpoint status", "endpoint hashkv", "defrag", f"snapshot save {tmp_path}/db"):
        done = run(*etcdctl, *line.split())
        assert done.returncode == 0, done.stderr
    for line in ("get a", "put a b"):
        assert "rpc not supported for learner" in run(*etcdctl, *line.split()).stderr
    peer = Peer(members[url])
    with peer.channel:
        health = peer.call(
            "/grpc.health.v1.Health/Check", HealthCheckRequest(), HealthCheckResponse
        )
    assert health.message.status == ServingStatus.SERVING


def test_each_log_line_names_the_module_that_wrote_it(members) -> None:
    """The modules that log the peer connections are compiled in the wheel."""
    text = "".join((member.folder / "log").read_text() for member in members.values())
    lines = [json.loads(line) for line in re.findall(r"(?m)^{.*}$", text)]
    callers = {line["msg"]: line["caller"] for line in lines}
    modules = {f"{p.parent.name}/{p.name}" for p in Path(petcd.__file__).parent.rglob("*.py")}
    assert [each for each in callers.items() if each[1].partition(":")[0] not in modules] == []
    assert callers["peer became active"] == "rafthttp/context.py"
    assert callers["added remote peer"] == "rafthttp/network.py"
