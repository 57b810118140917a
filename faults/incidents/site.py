"""The production cluster on three real hosts, and a client on the admin machine.

The cluster is installed once. `Site.reset` returns the hosts to the state after the installation,
so a trial does not depend on earlier trials. m3's URLs have a host name, and the others' have
addresses. The data and the backup are on separate volumes in memory, whose size can change.
"""

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from testkit.hosts.host import TIMEOUT_S, Host
from testkit.hosts.production import ProductionCluster
from testkit.polling import wait_until
from testkit.servers import ROOT

NAMES = ("m1", "m2", "m3")
WAIT_S = 120.0
REQUEST_TIMEOUT_S = 6.0
_INIT = (
    "petcd init --member m1=10.0.0.1,m2=10.0.0.2,m3=h3 "
    "--data-dir /data/etcd --backup-dir /backup/daily/etcd"
)
Json = dict[str, Any]


class Node:
    """A host, and the member that it runs. The admin machine is a node without a member."""

    def __init__(self, name: str, host: Host) -> None:
        self.name, self.host = name, host
        self.url = f"https://{host.name if name == 'm3' else host.address}:2379"
        self.member_id = ""

    @property
    def alias_pattern(self) -> str:
        aliases = filter(None, (self.name, self.host.name, self.host.address, self.member_id))
        return rf"(?<![\w.])(?:{'|'.join(map(re.escape, aliases))})(?!\w)"

    def is_mentioned(self, text: str) -> bool:
        return re.search(self.alias_pattern, text) is not None

    def run(self, script: str, variables: Mapping[str, str] | None = None) -> str:
        return self.host.run(_with_functions(script, variables))

    def succeeds(self, script: str, variables: Mapping[str, str] | None = None) -> bool:
        return not self.host.attempt(_with_functions(script, variables)).returncode


def _with_functions(script: str, variables: Mapping[str, str] | None) -> str:
    assignments = " ".join(f"{name}={value}" for name, value in (variables or {}).items())
    return f". /mnt/functions.sh; {assignments}\n{script}"


def at_once[T](action: Callable[[Node], T], nodes: Iterable[Node]) -> list[T]:
    with ThreadPoolExecutor() as pool:
        return list(pool.map(action, nodes))


class Site:
    """The hosts. `acknowledged` has the keys that the cluster has accepted since the reset."""

    def __init__(self, cluster: ProductionCluster) -> None:
        self._cluster = cluster
        self.nodes = [Node(name, cluster.members[name]) for name in NAMES]
        self.admin = Node("admin", cluster.operator)
        self.acknowledged: set[str] = set()
        self.backed_up: set[str] = set()
        scripts = Path(__file__).with_name("on_hosts")
        for path in (*scripts.glob("*.sh"), *scripts.glob("*.py"), ROOT / "testkit/shim.py"):
            shutil.copy(path, cluster.shared)
        self._client: subprocess.Popen[str] | None = None

    def install(self) -> None:
        """Create the cluster, and save its state."""
        for node in self.nodes:
            node.run("create_volume data; create_volume backup; mkdir /backup/daily")
        self._cluster.install(_INIT)
        self._cluster.wait_until_healthy()
        self.admin.run("retry etcdctl put marker $MARKER; cp -r petcd-tls /mnt/original")
        at_once(lambda node: node.run("save"), [*self.nodes, self.admin])

    def reset(self) -> None:
        """Stop the members, and restore all hosts."""
        for node in self.nodes:
            node.host.filter_packets()
        at_once(lambda node: node.run(f"reset {node.host.address}"), [*self.nodes, self.admin])
        self.acknowledged, self.backed_up = set(), set()

    def start(self, leader: Node) -> None:
        """Start the members, and wait until each has served a write."""
        at_once(lambda node: node.run("systemctl start etcd"), self.nodes)
        self.wait(lambda: not self.failing())
        for node in self.nodes:
            node.member_id = self._call("member_id", node.url)
        self.wait(lambda: self._call("make_leader", leader.url, [each.url for each in self.nodes]))
        self.wait(lambda: not self.failing())

    def wait_for_backups(self) -> None:
        revision = self._call("revision", self.nodes[0].url)
        at_once(lambda node: node.run(f"wait_for_backup {revision}"), self.nodes)
        self.backed_up = set(self.acknowledged)

    def close(self) -> None:
        if self._client:
            self._client.communicate()

    def wait(self, condition: Callable[[], Any]) -> Any:
        return wait_until(condition, timeout_s=WAIT_S, interval_s=0.5)

    def _call(self, *words: object) -> Any:
        """Call a function of on_hosts/client.py."""
        if self._client is None:
            command = self.admin.host.command(_with_functions("exec $PYTHON /mnt/client.py", {}))
            pipe = subprocess.PIPE
            self._client = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        assert self._client.stdin
        assert self._client.stdout
        print(json.dumps(words), file=self._client.stdin, flush=True)
        return json.loads(self._client.stdout.readline())

    def probe(
        self, nodes: list[Node], timeout_s: float = REQUEST_TIMEOUT_S
    ) -> tuple[set[Node], set[Node]]:
        """Return the members that serve a linearizable read, and those that also serve a write."""
        results = self._call("probe", [node.url for node in nodes], timeout_s)
        self.acknowledged |= {key for _, key in results if key}
        pairs = list(zip(nodes, results, strict=True))
        return {n for n, (has_read, _) in pairs if has_read}, {n for n, (_, key) in pairs if key}

    def failing(self, timeout_s: float = REQUEST_TIMEOUT_S) -> set[Node]:
        """Return the members through which a read or a write fails."""
        return set(self.nodes) - self.probe(self.nodes, timeout_s)[1]

    def missing_keys(self, node: Node) -> set[str] | None:
        """Return the acknowledged writes that a linearizable read lacks, or None if it fails."""
        keys = self._call("intact_keys", node.url)
        return None if keys is None else self.acknowledged - set(keys)

    def stored_keys(self, node: Node) -> set[str]:
        """Return the acknowledged writes whose values are in a member's own files."""
        return self.acknowledged & set(node.run("stored_keys").split())

    def doctor(self, flags: str = "--ssh root") -> Json:
        """Return doctor's report. An error message instead of a report counts as one finding."""
        ended = self._cluster.attempt(f"petcd doctor {flags} -wjson")
        if ended.stdout.startswith("{"):
            return dict(json.loads(ended.stdout))
        error = {"code": "error", "kind": "incident", "problem": ended.stderr, "params": {}}
        findings: list[Json] = [error | {"commands": [], "fallback": []}]
        return {"verdict": "error", "failure_tolerance": 0, "findings": findings}

    def run_advice(self, node: Node | None, command: str) -> subprocess.CompletedProcess[str]:
        """Run a command in root's login shell on a host, or else where doctor ran."""
        hosts = len(self.nodes) if command.startswith("petcd apply") else 1
        limit_s = min(100 * hosts, TIMEOUT_S - 20)  # `attempt` raises after TIMEOUT_S
        script = f"EDITOR=true timeout {limit_s} bash -c {shlex.quote(command)}"
        return node.host.attempt(script) if node else self._cluster.attempt(script)
