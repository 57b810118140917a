"""The production cluster on real hosts. `./dev faults lifecycle` runs all of its operations."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from devtools.packaging.development import current_deb
from faults.lifecycle import admin, failures, origins, sequences, verdict
from faults.lifecycle.site import Layout, Site
from testkit.hosts import manual
from tests.support.harness.external_tools import require_tool
from tests.support.tools.real_hosts import real_hosts, require_hosts

pytestmark = pytest.mark.timeout(1200)  # The first test may have to build the image.

SEQUENCE = sequences.Sequence(
    Layout(has_data_volume=True, has_shared_backup=True),
    (origins.install, failures.lose_data_volume, failures.reboot),
)
UNIT = "/etc/systemd/system/etcd.service"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    require_hosts()
    require_tool("nft")
    with sequences.running_site("ci", SEQUENCE, current_deb(), tmp_path) as found:
        yield found


def test_the_cluster_survives_a_lost_disk_and_a_reboot_and_the_verdict_sees_damage(
    site: Site,
) -> None:
    assert sequences.run_steps(site, SEQUENCE) == []

    site.cluster.admin(f"etcdctl del {site.cluster.acknowledged()[0]}")
    site.members["m3"].run("systemctl disable --now etcd")
    site.run(site.operator, "petcd init --set backup-retention=9d")
    site.quota = admin.change_quota(site)
    site.expect_refusal(site.operator, site.install_line("m1"), "cost the cluster its quorum")

    site.shared_settings["backup-retention"] = "9d"
    del site.members["m2"]
    site.members["m1"].run("find /backup/etcd -name '*.backup' -exec truncate -s -1 {} +")
    site.members["m3"].run(
        "cd /etc/etcd/m3; chmod a+rx .. . peer.pem; chown etcd etcd.yaml; echo >> ca.pem"
    )
    assert {text.partition(":")[0] for text in verdict.problems(site, lag_s=0)} == {
        *("lost writes", "wrong members", "unhealthy", "not enabled", "lost setting", "bad backup"),
        *("wrong files", "wrong quota", "needless secret", "readable secret"),
        "writable configuration",
    }


def test_without_a_package_the_installation_adds_the_user_and_the_unit(tmp_path: Path) -> None:
    with real_hosts(tmp_path, 1) as hosts:
        host = hosts["h1"]
        host.copy(current_deb(), "/tmp")
        host.run(
            "dpkg-deb --extract /tmp/petcd_*.deb /tmp/files; mv /tmp/files/usr/lib/petcd /opt\n"
            + manual.blocks("Install with pip", "deployment.md")[0].script.splitlines()[-1]
        )
        host.run("petcd init --member m1=10.0.0.1 --backup-dir /var/backups/etcd")
        install = "petcd install petcd-tls/members/m1"
        host.run("mkdir -p /var/backups/etcd; mount -t tmpfs -o size=100m small /var/backups/etcd")
        first = host.run(install)
        assert "waits for its cluster" in first and "has 105 MB, but needs 11 GB" in first, first
        assert "created the cluster" in host.run(f"{install} --new-cluster")
        assert "ExecStart=/opt/petcd/bin/etcd\n" in host.run(f"cat {UNIT}")
        host.run(". /etc/etcd/etcdctl.env; etcdctl put kept here")

        lines = host.run(f"{install} --new-cluster").splitlines()
        assert next(x for x in lines if "too small" not in x).startswith("m1 is healthy")
        assert f"kept the edited {UNIT}" in host.run(f"echo Nice=1 >> {UNIT}; {install}")
        host.reboot()
        get = "systemctl start etcd; . /etc/etcd/etcdctl.env; etcdctl get kept"
        assert host.run(get) == "kept\nhere\n"
