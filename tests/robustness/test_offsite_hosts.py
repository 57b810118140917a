"""The production guide's off-site copy on real hosts, with the real rclone."""

import re
import shutil
from pathlib import Path

import pytest

from devtools.packaging.development import current_deb
from testkit.hosts.manual import blocks
from testkit.hosts.production import ProductionCluster, production_hosts
from tests.support.harness.external_tools import require_tool
from tests.support.tools.real_hosts import require_hosts

pytestmark = pytest.mark.timeout(1200)  # The test may have to build the image.
INSTALL_RCLONE = "install /mnt/rclone /usr/bin"


def follow(cluster: ProductionCluster, heading: str) -> str:
    """Run a section's commands. The hosts have petcd already, and no internet."""
    (block,) = blocks(heading)
    script = re.sub(r"backup-remote=\S+", "backup-remote=:local:/mnt/far/etcd", block.script)
    script = script.replace("apt-get install -y rclone", INSTALL_RCLONE)
    script = script.replace(" --package ./petcd_*.deb", "")
    return cluster.operator.run(script.replace("petcd apply", "petcd apply --yes"), timeout_s=900)


def test_the_loss_of_all_hosts_is_recovered_from_the_destination_alone(tmp_path: Path) -> None:
    require_hosts()
    require_tool("rclone")
    with production_hosts(tmp_path, current_deb(), 6) as cluster:
        shutil.copy(shutil.which("rclone"), cluster.shared)
        cluster.operator.run("mkdir -m 777 /mnt/far; mkdir -m 777 /mnt/far/etcd")
        old = list(cluster.members.values())
        for host in old:
            host.run(INSTALL_RCLONE)
        cluster.install(blocks("Install a cluster")[0].script.splitlines()[1])
        cluster.admin("etcdctl put before the-setting")
        follow(cluster, "Keep an off-site copy")
        written = cluster.admin("etcdctl put last write -w fields")
        revision = re.search(r'"Revision" : (\d+)', written)[1]
        cluster.operator.wait_for(f"ls /mnt/far/etcd/*/segment-*-r*-{revision}-*")
        assert "offsite_copy" not in cluster.attempt("petcd doctor -wjson").stdout
        for host in old:
            host.power_off()

        print(follow(cluster, "Restore from the off-site copy"))
        values = cluster.admin("etcdctl get --prefix '' --print-value-only")
        assert values.split() == ["the-setting", "write"]
        cluster.operator.wait_for("[ $(ls /mnt/far/etcd | wc -l) = 2 ]")  # the new timeline

        # The lost hosts return as a second cluster, which shares no address with the new one.
        for host in old:
            host.power_on()
        critical = "petcd doctor -wjson >/tmp/report || [ $? = 2 ]; grep -E"
        cluster.hosts["h4"].wait_for(f"{critical} 'second cluster.*10.0.0.1:2380' /tmp/report")
        cluster.hosts["h1"].wait_for(f"{critical} 'second cluster.*10.0.0.4:2380' /tmp/report")
