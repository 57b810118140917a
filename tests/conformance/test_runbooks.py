"""Runs the commands of the runbooks in docs/operating/, and compares the output with the pages."""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

from doc_examples import DOCS, Shell, section

from testkit.ports import free_port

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
        shell.run("stop_member m4; rm -r m4.etcd")
        shell.check(runbook("cluster.md", "Change the membership by hand"))
        shell.check(runbook("cluster.md", "Remove a member"))
        shell.check(runbook("cluster.md", "Rolling restart"))
        assert shell.run("etcdctl --endpoints $ENDPOINTS member list")[1].count("started") == 3


def assert_three_members_have_one_hash(shell: Shell) -> None:
    shell.run("etcdctl --endpoints $ENDPOINTS endpoint health")  # waits for the last write
    _, output = shell.run("etcdctl --endpoints $ENDPOINTS endpoint hashkv")
    hashes = re.findall(r", (\d+)", output)
    assert len(hashes) == 3 and len(set(hashes)) == 1, output


def test_a_cluster_recovers_from_permanent_quorum_loss(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("disaster-recovery.md", "Recover from permanent quorum loss"))
        assert_three_members_have_one_hash(shell)


def test_a_lost_cluster_is_restored_from_its_backup(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("disaster-recovery.md", "Restore a lost cluster"))
        assert_three_members_have_one_hash(shell)
        shell.run("until [ $(ls -d backups/*/ | wc -l) -ge 2 ]; do sleep 0.2; done")  # timelines


def test_a_member_is_replaced(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("disaster-recovery.md", "Replace a member"))
        assert_three_members_have_one_hash(shell)


def test_a_wrong_delete_is_undone(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("restore.md", "Undo from a backup"))
        shell.check(runbook("restore.md", "Undo from the key history"))
        assert shell.run("etcdctl --endpoints $ENDPOINTS get greeting") == (0, "greeting\nhello\n")


def test_a_nospace_alarm_is_cleared(tmp_path: Path) -> None:
    steps = runbook("maintenance.md", "Clear a NOSPACE alarm")
    (variable, quota), _ = re.findall(r"`export (\w+)=(\d+)`", steps)
    with local_cluster(tmp_path, **{variable: quota}) as shell:
        shell.check(steps)


def test_a_nospace_alarm_is_cleared_by_raising_the_quota(tmp_path: Path) -> None:
    steps = runbook("maintenance.md", "Clear a NOSPACE alarm")
    (variable, quota), (_, raised) = re.findall(r"`export (\w+)=(\d+)`", steps)
    with local_cluster(tmp_path, **{variable: quota}) as shell:
        shell.check(steps[: steps.index("\n3. ")])
        shell.run(f"export {variable}={raised}")
        for name, port in zip(("m1", "m2", "m3"), CLIENT_PORTS, strict=False):
            shell.run(f"stop_member {name}; start_member {name} {port} {port + 1}")
            shell.run(f"until etcdctl --endpoints 127.0.0.1:{port} endpoint status; do :; done")
        shell.check(steps[steps.index("\n5. ") :])


def test_continuous_backup_is_enabled(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("backup.md", "Enable continuous backup"))
        _, metrics = shell.run("curl -s 127.0.0.1:12379/metrics")
        assert re.search(r"^petcd_backup_restorable_age_seconds \d", metrics, re.MULTILINE)


def test_a_snapshot_is_saved_and_restored(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("backup.md", "Save a snapshot"))
        # The restore must undo this write.
        assert shell.run("etcdctl --endpoints $ENDPOINTS del greeting") == (0, "1\n")
        shell.check(runbook("backup.md", "Restore a cluster from a snapshot"))


def test_the_ca_is_rotated_while_the_cluster_serves(tmp_path: Path) -> None:
    with shell_with_free_ports(tmp_path) as shell:
        shell.check(runbook("tls.md", "Create a cluster with mutual TLS"))
        # The section ends with a rolling restart, whose new peer connections need the new peer CA.
        shell.check(runbook("tls.md", "Rotate the CA"))
        # Start another rotation in a copy of the files, which the members never receive.
        assert shell.run("mkdir copy && cp -rp petcd-tls copy/")[0] == 0
        assert shell.run("cd copy && petcd init --new-ca && ctl endpoint health")[0] == 0
        for port, name in (12379, "server"), (12380, "peer"):
            _, output = shell.run(f"cd copy && check_port 127.0.0.1:{port} m1/{name}.pem")
            assert output.endswith(" OUTDATED\n"), output
        assert "UNREACHABLE" in shell.run("check_port 127.0.0.1:14379 m1/server.pem")[1]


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
