"""The cluster of docs/operating/production.md on real hosts.

    with production_hosts(directory, current_deb()) as cluster:
        cluster.install("petcd init --member m1=h1,m2=h2,m3=h3 --backup-dir /var/backups/etcd")
        cluster.start_load()
        cluster.members["m1"].reboot()
        cluster.wait_until_healthy()
        assert cluster.admin("etcdctl put key value") == "OK\\n"
        assert not cluster.lost_writes()

The member mN runs on the host hN. Several clusters can run at once, in threads or processes.
"""

import contextlib
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from testkit.hosts.host import TIMEOUT_S, Host
from testkit.hosts.image import package_layer
from testkit.hosts.network import OPERATOR, running_hosts
from testkit.polling import wait_until

LOAD_PREFIX = "/app/load/"
_CONNECT = ". petcd-tls/etcdctl.env\n"
_DELIVER = "rm -rf application; cp -r petcd-tls application\n"
_IS_DELIVERED = "for f in ca.pem clients etcdctl.env; do diff -r {petcd-tls,application}/$f; done"


class ProductionCluster:
    """Hosts, an admin machine, and the cluster that `install` creates on them.

    Attributes:
        hosts: All hosts except the admin machine, by hostname.
        operator: The admin machine. It has the directory /root/petcd-tls.
        members: The host of each member. A caller that adds or retires members updates this map.
        shared: The directory that every host sees at /mnt.
        has_load: Whether the application of `start_load` runs.
    """

    def __init__(self, hosts: Mapping[str, Host], shared: Path) -> None:
        self.hosts = {name: host for name, host in hosts.items() if name != OPERATOR}
        self.operator = hosts[OPERATOR]
        self.members = {f"m{n}": hosts[f"h{n}"] for n in (1, 2, 3)}
        self.shared = shared
        self.has_load = False

    def install(self, init_command: str) -> None:
        """Creates the cluster that a `petcd init` command describes."""
        self.operator.run(f"{init_command}; petcd apply --yes")

    def admin(self, script: str) -> str:
        """Runs a script on the admin machine, connected as root. Raises CommandFailed."""
        return self.operator.run(_CONNECT + script)

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script on the admin machine, connected as root, and returns how it ended."""
        return self.operator.attempt(_CONNECT + script)

    def wait_until_healthy(self) -> None:
        """Waits until every member serves clients. Asks systemd first, which costs little CPU."""
        for host in self.members.values():
            status = "systemctl show -P StatusText etcd | tee >(cat >&2) | grep '^serving'"
            host.wait_for(f"{status}; systemctl is-active etcd")
        self.operator.wait_for(f"{_CONNECT}etcdctl endpoint health --cluster || ! sleep 2")

    def cpu_s(self) -> float:
        """Returns the CPU time that the hosts have used."""
        cgroup = Path((self.shared.parent / "cgroup").read_text())
        return int((cgroup / "cpu.stat").read_text().split()[1]) / 1e6

    def start_load(self, client: str = "root", interval_s: float = 0.2) -> None:
        """Writes new keys below LOAD_PREFIX until `stop_load`, and waits for the first write."""
        shutil.copy(Path(__file__).with_name("writer.py"), self.shared)
        self.operator.run(
            f"{_DELIVER}systemd-run --quiet --collect --unit=load --property=Restart=always "
            f"/usr/lib/petcd/bin/python -I /mnt/writer.py {client} {LOAD_PREFIX} {interval_s} "
            "/mnt/acknowledged"
        )
        self.has_load = True
        self.wait_for_write()

    def update_application(self) -> None:
        """Gives the application the current endpoints and certificates, if they have changed."""
        if self.has_load and self.operator.attempt(_IS_DELIVERED).returncode:
            self.operator.run(f"{_DELIVER}systemctl restart load")
            self.wait_for_write()

    def stop_load(self) -> None:
        """Stops the writes. `acknowledged` keeps its record."""
        self.operator.run("systemctl stop load")
        self.has_load = False

    def wait_for_write(self) -> None:
        """Waits until the cluster acknowledges a write that the load sends after this call."""
        wanted = len(self.acknowledged()) + 2
        wait_until(
            lambda: len(self.acknowledged()) >= wanted,
            lambda: "no write succeeds:\n" + self.operator.run("journalctl -u load -n 5 -o cat"),
            timeout_s=TIMEOUT_S,
            interval_s=0.2,
        )

    def acknowledged(self) -> list[str]:
        """Returns the keys of the acknowledged writes, in order. Each key is also its value."""
        path = self.shared / "acknowledged"
        return path.read_text().split("\n")[:-1] if path.exists() else []

    def lost_writes(self, flags: str = "") -> list[str]:
        """Returns the acknowledged keys that `etcdctl get` with these `flags` does not find."""
        expected = self.acknowledged()
        lines = self.admin(f"etcdctl get --command-timeout=60s --prefix {LOAD_PREFIX} {flags}")
        found = dict(zip(lines.split()[::2], lines.split()[1::2], strict=True))
        return [key for key in expected if found.get(key) != key]


@contextlib.contextmanager
def production_hosts(
    directory: Path, deb: Path | None, count: int = 3
) -> Iterator[ProductionCluster]:
    """Boots `count` hosts and the admin machine below `directory`, and deletes them afterwards.

    Every machine, also one from `Host.replace`, starts with the package `deb` installed.
    """
    layer = package_layer(deb) if deb else None
    try:
        with running_hosts(directory, count, operator=True, layer=layer) as hosts:
            yield ProductionCluster(hosts, directory / "hosts" / "shared")
    finally:
        shutil.rmtree(directory / "hosts", ignore_errors=True)
