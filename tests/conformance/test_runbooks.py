"""Runs the commands of the runbooks in docs/operating/, and compares the output with the pages."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

from doc_examples import DOCS, Shell, section

from bench.ports import free_port

CLIENT_PORTS = (12379, 22379, 32379, 14379)
"""The client ports on the pages. Each member's peer port is the next port."""


def runbook(page: str, heading: str) -> str:
    return section((DOCS / "operating" / page).read_text(), heading)


def shell_with_free_ports(directory: Path, **environment: str) -> Shell:
    ports = {}
    for port in CLIENT_PORTS:
        free = free_port(row=2)
        # `Shell` replaces one port after another, so a free port must not look like a page's.
        while any(abs(free - other) < 2 for other in CLIENT_PORTS):
            free = free_port(row=2)
        ports |= {str(port): str(free), str(port + 1): str(free + 1)}
    return Shell(directory, replace=ports, environment=environment)


@contextlib.contextmanager
def local_cluster(directory: Path, **environment: str) -> Iterator[Shell]:
    with shell_with_free_ports(directory, **environment) as shell:
        shell.check(runbook("cluster.md", "Start a local test cluster"))
        yield shell


def test_members_are_added_removed_and_restarted(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("cluster.md", "Change the membership"))
        shell.check(runbook("cluster.md", "Rolling restart"))
        assert shell.run("etcdctl --endpoints $ENDPOINTS member list")[1].count("started") == 3


def test_a_cluster_recovers_from_permanent_quorum_loss(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("disaster-recovery.md", "Recover from permanent quorum loss"))
        shell.run("etcdctl --endpoints $ENDPOINTS endpoint health")  # waits for the last write
        _, output = shell.run("etcdctl --endpoints $ENDPOINTS endpoint hashkv")
        hashes = re.findall(r", (\d+)", output)
        assert len(hashes) == 3 and len(set(hashes)) == 1, output


def test_a_member_is_replaced(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("disaster-recovery.md", "Replace a member"))


def test_a_nospace_alarm_is_cleared(tmp_path: Path) -> None:
    steps = runbook("maintenance.md", "Clear a NOSPACE alarm")
    [(variable, quota)] = re.findall(r"`export (\w+)=(\d+)`", steps)
    with local_cluster(tmp_path, **{variable: quota}) as shell:
        shell.check(steps)


def test_a_snapshot_is_saved_and_restored(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("backup.md", "Save a snapshot"))
        # The restore must undo this write.
        assert shell.run("etcdctl --endpoints $ENDPOINTS del greeting") == (0, "1\n")
        shell.check(runbook("backup.md", "Restore a cluster from a snapshot"))


def test_the_ca_is_rotated_while_the_cluster_serves(tmp_path: Path) -> None:
    with shell_with_free_ports(tmp_path) as shell:
        shell.check(runbook("tls.md", "Create a cluster with mutual TLS"))
        shell.check(runbook("tls.md", "Rotate the CA"))
        # A restarted member opens new peer connections, which need the new peer CA.
        shell.run("kill $(cat m1.pid); while kill -0 $(cat m1.pid); do sleep 0.2; done")
        shell.run("etcd --config-file petcd-tls/members/m1/etcd.yaml >m1.log 2>&1 &")
        assert shell.run("until ctl endpoint health; do sleep 1; done")[0] == 0


def test_a_member_is_checked_and_authentication_is_enabled(tmp_path: Path) -> None:
    client, peer = (f"127.0.0.1:{free_port()}" for _ in range(2))
    environment = {"ETCDCTL_ENDPOINTS": client}
    with Shell(tmp_path, replace={"127.0.0.1:2379": client}, environment=environment) as shell:
        shell.run(
            f"etcd --listen-client-urls http://{client} --advertise-client-urls http://{client} "
            f"--listen-peer-urls http://{peer} >etcd.log 2>&1 &\n"
            "until etcdctl endpoint health; do sleep 0.2; done"
        )
        shell.check(runbook("monitoring.md", "Health checks"))
        shell.check(runbook("authentication.md", "Enable authentication"))


def test_the_deployment_files_are_generated(tmp_path: Path) -> None:
    with Shell(tmp_path) as shell:
        shell.check((DOCS / "operating/deployment.md").read_text())
