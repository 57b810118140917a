"""`petcd doctor` on real members: two clusters after a recovery, and the off-site copy."""

from pathlib import Path

from petcd.storage.datadir import INSTALLED, RETIRED_URLS
from testkit.servers import ConfiguredServer, Server
from tests.support.harness.external_tools import require_tool
from tests.support.tools.doctor_reports import command, finding, has, running, until


def test_both_sides_report_a_second_cluster_on_a_retired_host(tmp_path: Path) -> None:
    with running([Server("petcd", name="old")]) as (old,):
        new = ConfiguredServer("petcd", f"--config-file={tmp_path}/etcd.yaml")
        old_url, new_url = (f"http://127.0.0.1:{each.peer_port}" for each in (old, new))
        client_url = f"http://127.0.0.1:{new.port}"
        (tmp_path / INSTALLED).mkdir()
        (tmp_path / RETIRED_URLS).write_text(f"{old_url}\n{new_url}\n")
        (tmp_path / "etcd.yaml").write_text(
            f"name: new\ndata-dir: {tmp_path}/data\ninitial-cluster: new={new_url}\n"
            f"listen-peer-urls: {new_url}\ninitial-advertise-peer-urls: {new_url}\n"
            f"listen-client-urls: {client_url}\nadvertise-client-urls: {client_url}\n"
        )
        with running([new]):
            finding(command(new), "second_cluster", "critical", others=old_url, own=client_url)
            finding(command(old), "cluster_replaced", "critical", others=new_url)


def test_a_missing_off_site_copy_is_reported_until_it_exists(tmp_path: Path) -> None:
    require_tool("rclone")
    (tmp_path / "far").write_text("not a directory")
    flags = f"--backup-dir={tmp_path}/backup", f"--backup-remote={tmp_path}/far/etcd"
    with running([Server("petcd", *flags)]) as (member,):
        finding(command(member), "offsite_copy_missing")
        (tmp_path / "far").unlink()
        until(command(member), lambda report: not has(report, "offsite_copy_missing"))
        assert list(tmp_path.glob("far/etcd/*/snapshot-*.backup"))
