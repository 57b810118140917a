"""The ways in which a sequence gets its cluster. Each function also starts the write load."""

import re
from pathlib import Path

from devtools.packaging.development import previous_deb
from faults.lifecycle import admin, exposure
from faults.lifecycle.site import DATA_VOLUME, LOAD_INTERVAL_S, Site
from testkit.hosts import manual
from testkit.hosts.image import DEBIAN_ETCD

SETTINGS = "/etc/etcd/etcd.conf"
_MEMBERS = "--member m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3"
_KEEP_COPY = "cp -a petcd-tls first-copy"


def install(site: Site) -> None:
    """Leads from empty hosts to the production cluster, with two commands."""
    site.prepare_all()
    has_petcd = not site.operator.attempt("command -v petcd").returncode
    (site.deliver if has_petcd else site.install_package)(site.operator)
    flags = site.layout.backup_dir + f" --data-dir {DATA_VOLUME}" * site.layout.has_data_volume
    describe, apply = admin.commands("Install a cluster", {"/var/backups/etcd": flags})
    site.run(site.operator, describe)
    site.run(site.operator, _KEEP_COPY)
    admin.apply(site, apply)
    site.run_block(manual.blocks("Connect")[1])
    site.cluster.start_load("app", LOAD_INTERVAL_S)


def upgrade_previous_release(site: Site) -> None:
    """Installs the production cluster with the previous release, and upgrades it under load."""
    current, site.package = site.package, previous_deb()
    install(site)
    exposure.remember_secrets(site)
    site.package, before = current, site.starts()
    site.deliver(site.operator)
    admin.follow(site, "Upgrade")
    assert all(map(site.has_package, site.members.values())), "a host has the old package"
    assert not before.items() & site.starts().items(), "a member has not restarted"


def add_production_setup(site: Site) -> None:
    """Installs a cluster that has only TLS, and adds the production setup."""
    site.prepare_all()
    site.run(site.operator, f"petcd init {_MEMBERS}")
    for name, host in site.members.items():
        copy = f"tar -C petcd-tls/members -c {name} | ssh {host.address} sudo tar -C /etc/etcd -x"
        site.run(site.operator, copy)
        host.write(SETTINGS, f'ETCD_CONFIG_FILE="/etc/etcd/{name}/etcd.yaml"\n')
        site.run(host, "chown -R etcd: /etc/etcd; systemctl enable --now --no-block etcd")
    site.cluster.start_load("root", LOAD_INTERVAL_S)
    for host in site.members.values():
        host.wait_for("systemctl is-active etcd")
    site.deliver(site.operator)

    heading = "Add the production setup to a TLS cluster"
    describe, apply, *authentication = admin.commands(heading, limit=6)
    site.run(site.operator, describe)
    admin.apply(site, apply)
    site.run_block(manual.blocks("Connect")[1])
    site.run(site.operator, "\n".join(authentication))
    site.cluster.stop_load()
    site.cluster.start_load("app", LOAD_INTERVAL_S)


def replace_debians_etcd(site: Site) -> None:
    """Converts a plaintext cluster of Debian's etcd-server, one member at a time.

    Two members have the default name, which is the hostname. The third has a configuration file.
    """
    site.is_production = False
    hosts = site.cluster.members = {host.name: host for host in site.members.values()}
    for name, host in hosts.items():
        host.run(f"dpkg --install {DEBIAN_ETCD}/*.deb; systemctl stop etcd; rm -r /var/lib/etcd/*")
        for path, text in _debian_files(site, name).items():
            host.write(str(path), text)
        host.run("systemctl start --no-block etcd")
    urls = ",".join(f"http://{host.address}:2379" for host in hosts.values())
    site.operator.write("petcd-tls/etcdctl.env", f"export ETCDCTL_ENDPOINTS={urls}\n")
    site.install_package(site.operator)
    site.cluster.start_load("root", LOAD_INTERVAL_S)
    describe, apply = admin.commands("Install a cluster")
    site.run(site.operator, f"{describe} mistake")
    admin.expect_refusal(site, f"{apply} mistake", "runs etcd", "Migrate from etcd")

    for host in hosts.values():
        output = site.install_package(host)
        [(line, path)] = re.findall(r"petcd: to convert etcd's data, add (\S+) to (\S+)", output)
        [command] = re.findall(r"petcd: .* then run: (.*\S)", output)
        host.run(f"echo ETCD_BACKUP_DIR=/var/lib/etcd/backup >> {path}")  # for the final verdict
        site.run(host, f"echo {line} >> {path}")
        site.run(host, command)
        site.cluster.wait_for_write()


def _debian_files(site: Site, name: str) -> dict[Path, str]:
    client, peer = (f"http://{site.members[name].address}:{port}" for port in (2379, 2380))
    peers = [f"{other}=http://{host.address}:2380" for other, host in site.members.items()]
    flags = {
        **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), client),
        **dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), peer),
        "initial-cluster": ",".join(peers),
    }
    defaults, config = Path("/etc/default/etcd"), Path("/etc/etcd.yaml")
    if name != "h3":
        lines = [f"ETCD_{flag.upper().replace('-', '_')}={text}\n" for flag, text in flags.items()]
        return {defaults: "".join(lines)}
    flags |= {"name": name, "data-dir": "/var/lib/etcd/from-file", "enable-grpc-gateway": "false"}
    return {
        defaults: f'DAEMON_ARGS="--config-file {config}"\n',
        config: "".join(f"{flag}: {text}\n" for flag, text in flags.items()),
    }
