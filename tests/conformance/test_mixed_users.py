"""Authentication in mixed clusters with peer TLS.

A petcd member exits, and does not start, if an etcd member skips permission checks on apply, as
3.5.1 does. With a current 3.5, all members have the same data. `test_mixed_cluster` (enabling auth)
and `test_etcd_joins` cover the other ways to get such a cluster.
"""

import asyncio
import io
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from testkit.clusters import Cluster
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.tls.certificates import Authority

TOO_OLD = "with authentication enabled, all members must run"
WAIT_S = 30
USERS = (
    *("user add root:p", "user grant-role root root", "user add ann:p", "role add some"),
    *("role grant-permission some readwrite a", "user grant-role ann some", "auth enable"),
)
DENIED = "etcdserver: permission denied"

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(300)]


def ctl(server: Server, line: str, user: str = "root:p", stdin: str = "") -> str:
    """Output and errors of petcd's etcdctl at a member."""
    words = ["--endpoints", f"127.0.0.1:{server.port}", *(["--user", user] if user else [])]
    out, err = io.BytesIO(), io.BytesIO()
    etcdctl.run([*words, *line.split()], {}, Console(io.BytesIO(stdin.encode()), out, err))
    return (out.getvalue() + err.getvalue()).decode()


class World:
    """Two etcd members with authentication, and a petcd member that will join."""

    def __init__(self, folder: Path) -> None:
        self._peers = Authority(folder)
        self.members = [self._member("etcd", name) for name in ("m1", "m2")]
        self.late = self._member("petcd", "late")

    def _member(self, kind: str, name: str) -> Server:
        member, pair = Server(kind, name=name), self._peers.sign(name)
        member.peer_url = f"https://127.0.0.1:{member.peer_port}"
        member.flags = (
            *("--listen-peer-urls", member.peer_url, "--log-level", "warn", "--bcrypt-cost=4"),
            "--strict-reconfig-check=false",  # else etcd adds no member in its first 5 s
            *("--peer-cert-file", pair.cert, "--peer-key-file", pair.key),
            *("--peer-trusted-ca-file", self._peers.ca, "--peer-client-cert-auth"),
        )
        return member

    def start(self) -> None:
        asyncio.run(Cluster(self.members).start())
        for line in USERS:
            assert "rror" not in ctl(self.members[0], line, user="")
        added = ctl(self.members[0], f"member add late --peer-urls {self.late.peer_url}")
        assert "added to cluster" in added
        everyone = [*self.members, self.late]
        self.late.initial_cluster = ",".join(f"{m.name}={m.peer_url}" for m in everyone)
        self.late.initial_cluster_state = "existing"

    def close(self) -> None:
        for member in (self.late, *self.members):
            member.close()


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    world = World(tmp_path)
    try:
        world.start()
        yield world
    finally:
        world.close()


def test_petcd_exits_if_auth_is_enabled_with_an_outdated_etcd_member(world: World) -> None:
    for _ in range(2):
        log = world.late.folder / "log"
        log.write_text("")
        world.late.spawn()
        wait_until(lambda: world.late.process.poll() is not None, log.read_text)
        assert TOO_OLD in log.read_text()
    assert ctl(world.members[0], "put a b") == "OK\n"


def test_members_that_check_all_permissions_have_the_same_data(world: World) -> None:
    world.late.spawn()
    ctl(world.late, f"get a --dial-timeout {WAIT_S}s --command-timeout {WAIT_S}s")  # await startup
    everyone = [*world.members, world.late]
    for member in everyone:
        assert ctl(member, f"put a {member.name}", "ann:p") == "OK\n"
        assert DENIED in ctl(member, "put b 1", "ann:p")
        assert DENIED in ctl(member, "txn", "ann:p", "\n\nput a 1\nput b 1\n\n\n")
        assert ctl(member, "get a --print-value-only") == f"{member.name}\n"
    hashes = [json.loads(ctl(each, "endpoint hashkv -w json"))[0]["HashKV"] for each in everyone]
    assert len({(each["hash"], each["compact_revision"]) for each in hashes}) == 1
    revisions = {each["header"]["revision"] for each in hashes}
    assert len(revisions) == 1
