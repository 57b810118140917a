"""Runs the commands of the operating pages on the hosts of the production setup.

The pages use a local test cluster, and cluster.md has a table that translates them to production.
This module applies that table. The data and the backup are in a directory that all hosts share, so
`m1.etcd` and `backups` are the real directories. Every shell has loaded the host's etcdctl.env,
but a `petcd` command without endpoints gets no connection variables, as after sudo.
"""

import re
from collections.abc import Mapping

from testkit.hosts.production import ProductionCluster
from tests.support.docs.examples import DOCS, Shell
from tests.support.docs.pages import Page

WORK = "/mnt/work"
INIT = (
    "petcd init --member m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3 "
    f"--data-dir {WORK} --backup-dir {WORK}/backups"
)
ADDRESSES = {
    f"{scheme}127.0.0.1:{port + offset}": f"https://10.0.0.{number}:{2379 + offset}"
    for scheme in ("http://", "")
    for number, port in enumerate((12379, 22379, 32379, 14379), 1)
    for offset in (0, 1)
}
TIMEOUTS = "ETCDCTL_DIAL_TIMEOUT=20s ETCDCTL_COMMAND_TIMEOUT=30s"
_FUNCTIONS = """
on() { ssh -nq root@10.0.0.${1#m} "${@:2}"; }
start_member() { on $1 systemctl start --no-block etcd; }
stop_member() { on $1 systemctl stop etcd; }
ENDPOINTS=https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379
CLUSTER=m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380
"""
_NOTICE = re.compile(r"(?m)^Using the cluster of this host's installed member: .*\n")


class HostShell(Shell):
    """Runs each command on the host whose data directory it names, or else on the first host."""

    def __init__(self, cluster: ProductionCluster, replace: Mapping[str, str]) -> None:
        super().__init__(cluster.shared, replace={str(cluster.shared): "/mnt", **replace})
        self._cluster = cluster
        (cluster.shared / "variables").write_text(_FUNCTIONS + TIMEOUTS)

    def run(self, command: str) -> tuple[int, str]:
        if "--endpoints" not in command:
            command = re.sub(r"^(\{ exec )?petcd ", rf"\1env -i {TIMEOUTS} petcd ", command)
        named = re.search(r"--data-dir (m\d)\.etcd", command)
        output = self._cluster.shared / "output"
        output.unlink(missing_ok=True)  # A background process may still write to the old file.
        script = (
            f"set +e -a; exec </dev/null >/mnt/output 2>&1; . /mnt/variables; cd {WORK}\n"
            ". /etc/etcd/etcdctl.env; trap '{ export -p; declare -f; } >/mnt/variables' EXIT\n"
        )
        host = self._cluster.members[named[1] if named else "m1"]
        code = host.attempt(script + self.replaced(command)).returncode
        return code, _NOTICE.sub("", output.read_text(errors="replace"))


class ProductionPage(Page):
    """An operating page, with the texts in `replace` replaced."""

    def __init__(self, name: str, cluster: ProductionCluster, replace: Mapping[str, str]) -> None:
        text = (DOCS / "operating" / name).read_text()
        for old, new in replace.items():
            assert old in text, f"{name} no longer has {old!r}"
            text = text.replace(old, new)
        for log in cluster.shared.glob("background-*.log"):
            log.unlink()
        super().__init__(text, HostShell(cluster, ADDRESSES), cluster.shared)
        self.cluster = cluster

    def omit(self, *texts: str) -> None:
        """Run the commands up to the last of `texts`, except the one command with each text."""
        for text in texts:
            self.run_until(text)
            self._remaining.popleft()

    def configure(self, name: str, value: str) -> None:
        """Restart all members with a setting, or without it if `value` is empty."""
        for member, host in self.cluster.members.items():
            path = f"/etc/etcd/{member}/etcd.yaml"
            line = f"{name}: {value}" if value else ""
            host.run(f"sed -i '/^{name}:/d' {path}; echo '{line}' >>{path}; systemctl restart etcd")
        self.cluster.wait_until_healthy()
