"""The same etcdctl commands give the same results through petcd's and etcd's gRPC proxy.

Each proxy has its own etcd member. One difference is intentional: errors keep the member's status
code, whereas etcd's proxy changes it to Unknown.
"""

import contextlib
import subprocess
import urllib.request
from collections.abc import Iterator
from typing import NamedTuple

import pytest

import petcd
from testkit.ports import free_ports
from testkit.servers import command_of
from tests.support.comparison.etcdctl_runs import FOLLOW, Run, Seen, StartServer, Step, assert_same
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
WAIT_S = 20.0
CODE = (r"code = \w+ desc",)
FLAGS = ("--namespace", "ns/")


class ProxyPort(NamedTuple):
    """What `Run` asks of a server."""

    port: int
    peer_port: int


@contextlib.contextmanager
def proxy_of(kind: str, member_port: int, *flags: str) -> Iterator[int]:
    """The port of a proxy that serves, in front of one member."""
    (port,) = free_ports(1)
    address = f"127.0.0.1:{port}"
    command = [
        *(*command_of(kind), "grpc-proxy", "start", "--endpoints", f"127.0.0.1:{member_port}"),
        *("--listen-addr", address, "--advertise-client-url", address, *flags),
    ]
    process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    try:
        assert process.stderr is not None
        assert any("started gRPC proxy" in line for line in process.stderr)
        yield port
    finally:
        process.terminate()
        process.communicate(timeout=WAIT_S)


STEPS = [
    Step("put a 1"),
    Step("put a 2 --prev-kv"),
    Step("put b 3"),
    Step("get a b -w json", hide=(r'"(cluster|member)_id":\d+', r'"raft_term":\d+')),
    Step('get "" --from-key'),
    Step('put "" x', hide=CODE),
    Step("txn", stdin='value("a") = "2"\n\nput c 4\nget a z\n\nget a\n\n'),
    Step("txn", stdin='version("c") = "0"\n\nput c 5\n\ndel a c --prev-kv\n\n'),
    Step('watch "" --prefix --rev 2 --prev-kv', kind=FOLLOW, lines=20),
    Step('get "" --prefix --keys-only'),
    Step("member list -w json", hide=(r"127.0.0.1:\d+",)),
    Step("compact 4"),
    Step("get a --rev 2", hide=CODE),
    Step("watch a --rev 2"),
    Step('del "" --prefix'),
]


def outputs_of(kind: str, start_server: StartServer) -> list[Seen]:
    """What the lines print through the proxy of a kind, and what lies in the member then."""
    member = start_server("etcd")
    direct = Run("etcd", member)
    seen = [direct.do(Step("put nothing-of-theirs 1"))]
    with proxy_of(kind, member.port, *FLAGS) as port:
        seen += Run("etcd", ProxyPort(port, member.peer_port)).play(STEPS)
    return [*seen, direct.do(Step('get "" --prefix'))]


TOLD = {
    "/health": b'"health":"true"',
    "/proxy/health": b'"health":"true"',
    "/metrics": b"etcd_server_has_leader 1",
    "/proxy/metrics": b"etcd_proxy_handled_total",
}
"""What the proxy says of its member, and of itself."""


def test_etcd_and_petcd_leasing_proxies_transfer_key_ownership(start_server: StartServer) -> None:
    member = start_server("etcd")
    flags = ("--experimental-leasing-prefix", "leasing/")
    with (
        proxy_of("etcd", member.port, *flags) as theirs,
        proxy_of("petcd", member.port, *flags) as ours,
        petcd.Client(f"127.0.0.1:{theirs}") as one,
        petcd.Client(f"127.0.0.1:{ours}") as other,
    ):
        for number, client in enumerate((one, other, other, one, other)):
            client["k"] = str(number)
            assert [each["k"] for each in (one, other, one, other)] == [str(number)] * 4
        for path, told in TOLD.items():
            with urllib.request.urlopen(f"http://127.0.0.1:{ours}{path}", timeout=WAIT_S) as page:
                assert told in page.read()


def test_a_watch_takes_no_cached_revision_for_a_restore(start_server: StartServer) -> None:
    member = start_server("etcd")
    with (
        proxy_of("etcd", member.port, "--experimental-leasing-prefix", "leasing/") as port,
        petcd.Client(f"127.0.0.1:{port}") as client,
        petcd.Client(f"127.0.0.1:{member.port}") as direct,
        client.watch(prefix="/a/") as watch,
    ):
        for number in range(4):
            direct["/a/1"] = str(number)
            assert watch.next(WAIT_S).value == str(number)
            watch._feed.watcher.close()


def test_a_script_gets_the_same_results_through_both_proxies(start_server: StartServer) -> None:
    assert_same(outputs_of("etcd", start_server), outputs_of("petcd", start_server))


@pytest.mark.parametrize("kind", ["petcd", "etcd"])
def test_the_python_client_classifies_errors_behind_a_proxy(kind: str) -> None:
    with (
        contextlib.closing(start("etcd", "--max-txn-ops=6")) as peer,
        proxy_of(kind, peer.server.port) as port,
        petcd.Client(f"127.0.0.1:{port}", timeout=WAIT_S) as client,
        client.queue("q", ttl=600, attempts=1, max_age=3600) as queue,
    ):
        with pytest.raises(petcd.errors.NotFound):
            client.put("a", "1", lease=7)
        with pytest.raises(petcd.errors.OutOfRange):
            client.get("a", revision=1000)
        queue.push("expired")
        client.leases.revoke(client.range(prefix="q/jobs/")[0].lease)
        queue.push("failing")  # The queue has to replace its lease.
        assert queue.pull(0).again(error="does not fit the limit") and queue.pull(0) is None
        assert [pair.value for pair in queue.dead()] == ["failing"]
