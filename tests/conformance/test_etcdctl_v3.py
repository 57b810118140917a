"""The same command lines with the real etcdctl and with ours, against the real etcd and petcd.

Everything is compared with the real program at the real server: stdout, stderr and exit code.
petcd's etcdctl runs mostly in the test's process. At petcd, each command also runs as a process.
"""

from contextlib import closing

import pytest

from tests.support.comparison.etcdctl_runs import (
    Run,
    RunHere,
    RunRepeatsHere,
    Seen,
    StartServer,
    assert_same,
    etcdctl_of_server,
)
from tests.support.comparison.etcdctl_script import SCRIPT

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(600)]


def played(start_server: StartServer, ctl: str, server: str, run_by: type[Run] = Run) -> list[Seen]:
    with closing(start_server(server)) as started:
        run = run_by(ctl, started)
        run.identities()
        return run.play(SCRIPT)


@pytest.fixture(scope="module")
def reference(start_server: StartServer) -> list[Seen]:
    return played(start_server, "etcd", "etcd")


def test_our_etcdctl_at_etcd_gives_the_same(
    start_server: StartServer, reference: list[Seen]
) -> None:
    assert_same(reference, played(start_server, "petcd", "etcd", RunHere))


def test_etcdctl_at_petcd_gives_the_same(start_server: StartServer, reference: list[Seen]) -> None:
    ctl = etcdctl_of_server()
    wanted = reference if ctl == "etcd" else played(start_server, ctl, "etcd")
    assert_same(wanted, played(start_server, ctl, "petcd"))


def test_our_etcdctl_at_petcd_gives_the_same(
    start_server: StartServer, reference: list[Seen]
) -> None:
    assert_same(reference, played(start_server, "petcd", "petcd", RunRepeatsHere))


def test_etcdctl_through_a_proxy_gives_the_same(
    start_server: StartServer, reference: list[Seen]
) -> None:
    member = start_server("petcd")
    proxy = start_server("petcd", "--proxy", "on", "--initial-cluster", f"m={member.peer_url}")
    run = Run("etcd", proxy)
    run.names += [
        (f"127.0.0.1:{member.port}", "CLIENT"),
        (f"127.0.0.1:{member.peer_port}", "PEER"),
    ]
    run.identities()
    assert_same(reference, run.play(SCRIPT))
