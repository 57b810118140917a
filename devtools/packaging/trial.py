"""Tests both packages on a real Debian host: `./dev package --try`, run as root.

    installation  replaces Debian's etcd without a network, and takes over its data on request
    upgrade       keeps modified configuration; removal and purge keep the data
    the .rpm      serves the same data when unpacked on that host

tests/robustness/test_systemd_hosts.py tests the unit and the .deb's scripts in detail.
"""

import subprocess
from pathlib import Path

from devtools.packaging.steps import check, step
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE
from testkit.hosts.host import Host
from testkit.hosts.image import DEBIAN_ETCD, base_image
from testkit.hosts.network import running_hosts


def run(deb: Path, rpm: Path, folder: Path) -> None:
    """Tries both packages. Raises Failed and CommandFailed."""
    with step("preparing the Debian image, which takes minutes the first time"):
        base_image()
    with running_hosts(folder, 1) as hosts:
        host = hosts["h1"]
        host.copy(deb, "/tmp")
        install = f"apt-get -qq -y --reinstall install /tmp/{deb.name}"
        with step("replacing Debian's etcd with petcd"):
            host.run(f"dpkg --install {DEBIAN_ETCD}/*.deb; etcdctl put kept here; {install}")
            host.run(f"echo ETCD_TAKE_OVER=true >> {CONFIG_FILE}")
            check_data(host)
        with step("upgrading, removing and reinstalling"):
            settings = host.run(f"cat {CONFIG_FILE}")
            host.run(f"{install}; dpkg --remove petcd; test ! -e /usr/lib/petcd; {install}")
            check(host.run(f"cat {CONFIG_FILE}") == settings, "the configuration was changed")
            check_data(host)
        with step("purging the .deb and running the contents of the .rpm"):
            host.run(f"dpkg --purge petcd; test ! -e {CONFIG_FILE}")
            archive = folder / "rpm.tgz"
            with rpm.open("rb") as source, archive.open("wb") as target:
                subprocess.run(["rpm2archive", "-"], stdin=source, stdout=target, check=True)
            host.copy(archive, "/tmp")
            host.run("tar -xzf /tmp/rpm.tgz -C / --keep-directory-symlink; systemctl daemon-reload")
            host.write(CONFIG_FILE, settings)
            check_data(host)


def check_data(host: Host) -> None:
    """Starts the member, and reads the key that Debian's etcd wrote."""
    kept = host.run("systemctl start etcd; etcdctl get kept")
    check(kept == "kept\nhere\n", "the data has changed")
