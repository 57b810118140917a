"""A cluster that is migrated from a real etcd opens no access to keys, by any method.

`tests/unit/server/test_migrated_compaction.py` covers compaction, which needs a simulated clock.
"""

import asyncio
import io
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from petcd.cli import etcdctl
from petcd.cli.ctl.console import Console
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind

pytestmark = pytest.mark.timeout(300)

New = Callable[[str, str], Server]
ROOT = {"Authorization": "Basic cm9vdDpzZWNyZXQ="}


@pytest.fixture
def new() -> Iterator[New]:
    def create(kind: str, name: str) -> Server:
        server = Server(kind, "--bcrypt-cost=4", "--strict-reconfig-check=false", name=name)
        stack.callback(server.close)
        stack.callback(server.kill)
        return server

    with ExitStack() as stack:
        yield create


def ctl(server: Server, line: str) -> str:
    """Retry an etcdctl command until it succeeds, and return its output."""
    words = [f"--endpoints=127.0.0.1:{server.port}", "--user=root:secret", "--command-timeout=30s"]
    outputs = []

    def succeeds() -> bool:
        out = io.BytesIO()
        console = Console(io.BytesIO(), out, out)
        code = etcdctl.run([*words, *line.split()], {}, console)
        console.flush()
        outputs.append(out.getvalue().decode())
        return not code

    wait_until(succeeds, lambda: outputs[-1] + server.log(), interval_s=0.2)
    return outputs[-1]


def start_etcd(server: Server, *flags: str) -> Server:
    server.flags += flags
    asyncio.run(server.start())
    for line in (
        "put /shop/price 42",
        "role add guest",
        "role grant-permission guest --prefix readwrite /shop/",
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
    ):
        ctl(server, line)
    return server


def start_petcd(server: Server, *flags: str) -> Server:
    server.kill()
    server.kind, server.flags = "petcd", (*server.flags, *flags)
    server.spawn()
    assert "42" in ctl(server, "get /shop/price")
    return server


def status(server: Server, target: str, method: str = "GET", **headers: str) -> int:
    url = f"http://127.0.0.1:{server.port}/v2/keys/shop{target}"
    try:
        with urllib.request.urlopen(urllib.request.Request(url, None, headers, method=method)):
            return 200
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def anonymous_statuses(server: Server) -> set[int]:
    assert status(server, "/price", **ROOT) == 200
    reads = ("/price", "/price?quorum=true", "?recursive=true", "/price?wait=true&waitIndex=2")
    return {status(server, target) for target in reads}


def test_a_take_over_opens_the_guest_role_only_on_request(new: New) -> None:
    # etcd's own --enable-v2 serves a separate store, so the flag is no such request.
    member = start_etcd(new(etcd_kind("3.5"), "a"), "--enable-v2=true")
    assert anonymous_statuses(start_petcd(member, "--take-over")) == {401}
    assert status(member, "/price", "DELETE") == 401
    assert anonymous_statuses(start_petcd(member)) == {401}
    assert anonymous_statuses(start_petcd(member, "--v2-guest-access")) == {200}


@pytest.mark.parametrize("entries", [1, 5000], ids=["snapshot", "log"])
def test_a_member_that_joins_etcd_stays_closed_after_etcd_has_left(new: New, entries: int) -> None:
    flags = (f"--snapshot-count={entries}", f"--snapshot-catchup-entries={entries}")
    etcd, member = start_etcd(new(etcd_kind("3.6"), "a"), *flags), new("petcd", "b")
    ctl(etcd, f"member add b --peer-urls={member.peer_url}")
    member.initial_cluster += f",{etcd.initial_cluster}"
    member.initial_cluster_state = "existing"
    assert anonymous_statuses(start_petcd(member)) == {401}
    etcd.kill()
    assert anonymous_statuses(start_petcd(member, "--force-new-cluster")) == {401}


def test_a_restored_etcd_snapshot_stays_closed_over_restores(new: New, tmp_path: Path) -> None:
    member = start_etcd(new(etcd_kind("3.7"), "a"))
    for generation in (1, 2):
        assert anonymous_statuses(restore(member, tmp_path / f"{generation}.db")) == {401}


def restore(member: Server, snapshot: Path) -> Server:
    """Restore the member from its own snapshot, with a new member ID."""
    ctl(member, f"snapshot save {snapshot}")
    member.kill()
    shutil.rmtree(data := member.folder / "data")
    ctl(
        member,
        f"snapshot restore {snapshot} --data-dir={data} --name={member.name} "
        f"--initial-cluster={member.initial_cluster} --initial-cluster-token={snapshot.stem} "
        f"--initial-advertise-peer-urls={member.peer_url}",
    )
    return start_petcd(member)


def test_a_take_over_keeps_the_keys_from_http_clients_if_etcd_has(new: New) -> None:
    member = start_etcd(new(etcd_kind("3.5"), "a"), "--enable-grpc-gateway=false", "--enable-v2")
    member.kill()
    member.kind, member.flags = "petcd", (*member.flags, "--take-over")
    rejected = subprocess.run(member.command(), capture_output=True, text=True, timeout=120)
    assert rejected.returncode and "remove --enable-v2" in rejected.stderr
    assert not (member.folder / "data" / "member.etcd").exists()
    member.flags = tuple(flag for flag in member.flags if flag != "--enable-v2")
    assert status(start_petcd(member), "/price", **ROOT) == 404
    assert status(start_petcd(member, "--enable-v2"), "/price", **ROOT) == 200
