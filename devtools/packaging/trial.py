"""Tests the three packages on Debian hosts without Python: `./dev package --try`, run as root.

    .tar.gz   `./etcd` runs without root, and `petcd apply` makes a TLS cluster of unpacked archives
    .deb      `petcd apply` installs a TLS cluster; the package replaces Debian's etcd
    .rpm      dnf installs and removes the package, which serves the same data

tests/robustness/test_systemd_hosts.py tests the unit and the .deb's scripts in detail, and
`./dev faults lifecycle from-0.7` tests the rolling upgrade from the previous release's package.
"""

from pathlib import Path

from devtools.packaging.runtime import GLIBC_MINOR, HOME
from devtools.packaging.steps import check, run, step
from petcd.tools.cluster_files.systemd_files import CONFIG_FILE
from testkit.hosts import manual
from testkit.hosts.host import Host
from testkit.hosts.image import DEBIAN_DNF, DEBIAN_ETCD, base_image, installation_of
from testkit.hosts.network import running_hosts
from testkit.hosts.production import ProductionCluster, production_hosts

_INIT = "petcd init --member m1=h1,m2=h2,m3=h3 --backup-dir /var/backups/etcd"
_ETCDCTL = "etcdctl --command-timeout=60s"
_HANDSHAKE = """import socket, ssl
connection = socket.create_connection(("h1", 2379))
ssl.create_default_context().wrap_socket(connection, server_hostname="h1")
"""
# rpm's database is empty on Debian. This package declares what the oldest supported system has.
_BASE_SYSTEM = f"""\
Name: base-system
Version: 1
Release: 1
Summary: The base system
License: none
Provides: /bin/sh, /usr/sbin/useradd, libc.so.6(GLIBC_2.{GLIBC_MINOR})(64bit)
%description
%files
"""


def try_packages(archive: Path, deb: Path, rpm: Path, folder: Path) -> None:
    """Raises Failed and CommandFailed."""
    with step("preparing the Debian image, which takes minutes the first time"):
        base_image()
    with step("running a TLS cluster from the .tar.gz"), production_hosts(folder, None) as cluster:
        _try_archive(cluster, archive)
    with step("running a TLS cluster from the .deb"), production_hosts(folder, None) as cluster:
        cluster.operator.copy(deb, "/root")
        cluster.operator.run(f"dpkg --install {deb.name}")
        cluster.operator.run(f"{_INIT}; petcd apply --yes --package {deb.name}", timeout_s=900)
        _check_cluster(cluster)
        cluster.operator.run(f"/{HOME}/bin/python", stdin=_HANDSHAKE)
    with running_hosts(folder, 1) as hosts:
        with step("replacing Debian's etcd with the .deb, reinstalling and purging"):
            settings = _replace_debians_etcd(hosts["h1"], deb)
        with step("installing the .rpm with dnf"):
            _try_rpm(hosts["h1"], rpm, settings, folder)


def _try_archive(cluster: ProductionCluster, archive: Path) -> None:
    for host in (cluster.operator, *cluster.hosts.values()):
        host.copy(archive, "/root")
        host.run(manual.blocks("Install the archive", "deployment.md")[0].script)
    operator = cluster.operator
    operator.run(
        "cp -a /opt/petcd /home/own; chown nobody /home/own\n"
        "systemd-run --quiet --unit=own --uid=nobody --working-directory=/home/own sh -c ./etcd"
    )
    operator.wait_for(f"/home/own/{_ETCDCTL} put key value")
    operator.run("systemctl stop own")
    cluster.install(_INIT)
    _check_cluster(cluster)


def _check_cluster(cluster: ProductionCluster) -> None:
    """Also makes the cluster's CA one of the admin machine's system CAs."""
    cluster.wait_until_healthy()
    cluster.admin(f"{_ETCDCTL} put kept here")
    for host in cluster.members.values():
        check(bool(host.attempt("command -v python3").returncode), f"{host.name} has Python")
        kept = host.run(f". /etc/etcd/etcdctl.env; {_ETCDCTL} get kept")
        check(kept == "kept\nhere\n", f"{host.name} does not serve the write")
    report = cluster.attempt("petcd doctor")
    check(report.returncode <= 1 and "m3" in report.stdout, f"petcd doctor: {report}")
    without_ca = "unset ETCDCTL_CACERT; etcdctl get kept"
    check(bool(cluster.attempt(without_ca).returncode), "etcdctl trusts an unknown CA")
    cluster.admin("cp petcd-tls/ca.pem /usr/local/share/ca-certificates/own.crt")
    cluster.admin(f"update-ca-certificates; {without_ca} --command-timeout=60s")


def _replace_debians_etcd(host: Host, deb: Path) -> str:
    """Returns the member's settings, which the final purge deletes."""
    host.copy(deb, "/tmp")
    install = f"apt-get -qq -y --reinstall install /tmp/{deb.name}"
    host.run(f"dpkg --install {DEBIAN_ETCD}/*.deb; etcdctl put kept here; {install}")
    host.run(f"echo ETCD_TAKE_OVER=true >> {CONFIG_FILE}")
    _check_data(host)
    settings = host.run(f"cat {CONFIG_FILE}")
    host.run(f"{install}; dpkg --remove petcd; test ! -e /{HOME}; {install}")
    check(host.run(f"cat {CONFIG_FILE}") == settings, "the configuration was changed")
    _check_data(host)
    host.run(f"dpkg --purge petcd etcd-server; test ! -e {CONFIG_FILE}")
    return settings


def _try_rpm(host: Host, rpm: Path, settings: str, folder: Path) -> None:
    spec = folder / "base.spec"
    spec.write_text(_BASE_SYSTEM)
    folders = (f"_topdir {folder}/base", f"_rpmdir {folder}", "_rpmfilename base.rpm")
    run("rpmbuild", "-bb", spec, *(f"--define={each}" for each in folders))
    for package in (folder / "base.rpm", rpm):
        host.copy(package, "/tmp")
    dnf = "dnf --assumeyes --releasever=1"
    host.run(f"{installation_of(DEBIAN_DNF, 'dnf rpm')}; {dnf} install /tmp/base.rpm")
    host.run(f"{dnf} install /tmp/{rpm.name}")
    host.write(CONFIG_FILE, settings)
    _check_data(host)
    host.run(f"{dnf} reinstall /tmp/{rpm.name}")
    _check_data(host)
    host.run(f"{dnf} remove petcd; test ! -e /{HOME}; test -d /var/lib/etcd/default/member")
    check(bool(host.attempt("systemctl is-active etcd").returncode), "the member still runs")


def _check_data(host: Host) -> None:
    """Starts the member, and reads the key that Debian's etcd wrote."""
    kept = host.run(f"systemctl start etcd; {_ETCDCTL} get kept")
    check(kept == "kept\nhere\n", "the data has changed")
