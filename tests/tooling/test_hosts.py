"""The real hosts of `testkit.hosts`: their isolation, their controls and their cleanup."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.hosts.network import ROOT
from testkit.polling import wait_until
from tests.support.tools.real_hosts import real_hosts, require_hosts

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]  # A test may have to build the image.

OWNER = """
import pathlib, sys
from testkit.hosts.network import running_hosts
with running_hosts(pathlib.Path(sys.argv[1]), 1):
    print("up", flush=True)
    sys.stdin.read()
"""


def test_hosts_are_isolated_and_keep_their_files_through_a_power_cut(tmp_path: Path) -> None:
    with real_hosts(tmp_path, 1, operator=True) as hosts:
        host, operator = hosts["h1"], hosts["operator"]
        assert host.run("ip -o route").split()[0::9] == ["10.0.0.0/24"]
        assert host.run("find /dev -type b") == ""
        assert host.run("findmnt -no OPTIONS /proc/sys").startswith("ro,")
        assert "sys_module" not in host.run("setpriv --dump | grep bounding")

        volume = host.add_volume("/data")
        for each in (host, operator):
            each.add_volume("/backup", shared=True)
        operator.run("echo 1 > file; scp file 10.0.0.1:/data; ssh h1 cp /data/file /backup")
        assert operator.run("cat /backup/file") == "1\n"

        host.power_off()
        volume.detach()
        host.power_on()
        assert host.run("ls /data") == ""
        volume.attach()
        assert host.wait_for("cat /data/file") == "1\n"


def test_the_hosts_and_their_cgroups_end_when_their_owner_is_killed(tmp_path: Path) -> None:
    require_hosts()
    command, pipe = [sys.executable, "-c", OWNER, str(tmp_path)], subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT, stdin=pipe, stdout=pipe, process_group=0) as owner:
        assert owner.stdout.readline() == b"up\n"
        cgroup = Path((tmp_path / "hosts" / "cgroup").read_text())
        assert (cgroup / "h1" / "init.scope").exists()
        os.killpg(owner.pid, signal.SIGKILL)
    wait_until(lambda: not cgroup.exists())


def test_a_temporary_directory_on_an_overlay_is_an_obstacle(tmp_path: Path) -> None:
    """A container's /tmp is such a directory, unless it is a volume."""
    require_hosts()
    script = (
        'cd "$1"; mkdir a b c d; mount -t overlay none -o lowerdir=a,upperdir=b,workdir=c d; '
        'cd "$2"; TMPDIR="$1/d" "$0" -m testkit.hosts.image'
    )
    command = ["unshare", "--mount", "sh", "-ec", script, sys.executable, tmp_path, ROOT]
    assert subprocess.check_output(command, text=True).startswith("this machine cannot isolate")
