"""Starts the node, and runs commands and opens connections inside its namespaces.

The node's addresses mean something else on the machine's own network. Every socket therefore comes
from `Node.connect`, and every command runs through `Node.run`.
"""

import contextlib
import ctypes
import http.client
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from testkit.polling import wait_until
from tests.support.harness.external_tools import etcd_release
from tests.support.local_kubernetes.images import pause_image

# With this variable, the tests share the node that `./dev kubernetes` runs in that directory.
NODE_VARIABLE = "PETCD_KUBERNETES_NODE"
NODE_IP = "10.244.0.1"
TOOLS = (
    *("helm", "kubectl", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"),
    *("kube-proxy", "coredns", "containerd", "ctr", "runc", "tini-static", "nft", "ip", "openssl"),
    *("cc", "unshare", "nsenter"),
)
_NAMESPACES = ("--net", "--mount", "--pid", "--uts", "--ipc")
_UNSHARE = ("unshare", *_NAMESPACES, "--fork", "--kill-child", "--mount-proc")
_PROBE = (
    "ip link add br0 type bridge; ip link add type veth; ls /dev/kmsg; "
    "nft 'add table t; add chain t c { type nat hook output priority 0; }'; "
    "mount -t tmpfs none /run; cd /run; mkdir a b c; mount -t overlay none -o lowerdir=a:b c"
)


class Rejected(Exception):
    """A command failed, or a server rejected a request."""


FAILURES = (OSError, http.client.HTTPException, Rejected)


def missing_tools() -> str:
    """Return a message that names the tools that are not installed, or ""."""
    missing = " ".join(tool for tool in TOOLS if not shutil.which(tool))
    return missing and f"these tools are missing (.ci/run shows how to install them): {missing}"


def machine_obstacle() -> str:
    """Return why this machine cannot run a node even with all tools, or ""."""
    if sys.platform != "linux" or os.geteuid():
        return "a Kubernetes node needs root on Linux"
    for path in (__file__, tempfile.gettempdir(), str(Path.home())):
        if path.startswith(("/opt/", "/run/", "/var/lib/")):
            return f"the node's private mounts would hide {path}"
    if missing_tools():
        return ""
    ended = subprocess.run([*_UNSHARE, "sh", "-ec", _PROBE], capture_output=True, text=True)
    return f"this machine cannot isolate a node: {ended.stderr}" if ended.returncode else ""


def _environment(directory: Path) -> dict[str, str]:
    """Inherit no other variable, so that no tool can find the developer's own cluster."""
    files = {"HOME": directory, "TMPDIR": directory, "KUBECONFIG": directory / "kubeconfig"}
    less_cpu = {"GOGC": "800", "GOMAXPROCS": "1"}
    return {"PATH": os.environ["PATH"], **less_cpu, **{k: str(v) for k, v in files.items()}}


@contextlib.contextmanager
def running_node(directory: Path, *, dns_ttl_s: int) -> Iterator[Node]:
    """Run a node with its files in `directory`. The node also ends if this process is killed."""
    etcd = etcd_release("3.6") / "etcd"
    plugins = Path(shutil.which("containerd")).parents[1] / "lib" / "cni"
    command = [*_UNSHARE, "bash", Path(__file__).with_suffix(".sh"), etcd, plugins]
    env, log = _environment(directory) | {"DNS_TTL_S": str(dns_ttl_s)}, directory / "node.log"
    with log.open("wb") as file:
        process = subprocess.Popen(
            command,
            cwd=directory,
            env=env,
            stdin=subprocess.PIPE,
            stdout=file,
            stderr=file,
            start_new_session=True,  # Ctrl-C must not end the node before the tests' cleanup.
        )
    with process:
        wait_until(lambda: (directory / "started").exists() or process.poll(), log.read_text)
        assert process.poll() is None, log.read_text()
        (directory / "pid").write_text(children(Path("/proc"), process.pid)[0])
        node = Node(directory)
        node.wait_for("/readyz", "kube-apiserver")
        os.write(process.stdin.fileno(), b"\n")
        node.load(pause_image(directory))
        node.wait_for("/api/v1/nodes/node", "kubelet")
        yield node


def children(proc: Path, pid: object) -> list[str]:
    """Return the IDs of the children of a process."""
    return (proc / f"{pid}/task/{pid}/children").read_text().split()


class Node:
    """A running node. `root` is the root of the file system as the node sees it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.root = Path(f"/proc/{self._pid}/root")
        self._token = (directory / "tokens").read_text().partition(",")[0]
        self._tls = ssl.create_default_context(cafile=directory / "api.crt")
        self._inside = ThreadPoolExecutor(1, initializer=self._enter_network)

    @property
    def _pid(self) -> str:
        """The ID of the node's process 1. If the node has ended, another process may have it."""
        pid = (self.directory / "pid").read_text()
        assert os.path.samefile(f"/proc/{pid}/cwd", self.directory), "the node has ended"
        return pid

    def _enter_network(self) -> None:
        with open(f"/proc/{self._pid}/ns/net") as file:
            if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0):
                raise OSError(ctypes.get_errno(), "cannot enter the node's network namespace")

    @contextlib.contextmanager
    def connect(
        self, ip: str, port: int, tls: ssl.SSLContext | None, timeout_s: float | None
    ) -> Iterator[http.client.HTTPConnection]:
        """Open a connection on the node's network."""
        with contextlib.closing(http.client.HTTPConnection(ip, port)) as connection:
            connection.auto_open = 0  # It would reconnect on the machine's network.
            connection.sock = self._inside.submit(socket.socket).result()
            connection.sock.settimeout(timeout_s)
            connection.sock.connect((ip, port))
            if tls:
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=ip)
            yield connection

    @contextlib.contextmanager
    def exchange(self, method: str, path: str, body: object = None) -> Iterator[Any]:
        """Send a request to the API server as the administrator, and yield the open response."""
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        with self.connect(NODE_IP, 6443, self._tls, None) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            with connection.getresponse() as response:
                if response.status >= 300:
                    raise Rejected(f"{method} {path}: {response.read().decode()}")
                yield response

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Return the API server's decoded response."""
        with self.exchange(method, path, body) as response:
            return json.load(response)

    def wait_for(self, path: str, server: str) -> None:
        """Wait until the API server has `path`. On a timeout, show the log of `server`."""

        def exists() -> bool:
            with contextlib.suppress(*FAILURES), self.exchange("GET", path):
                return True
            assert "command failed" not in log.read_text(), log.read_text()[-3000:]
            return False

        log = self.directory / "log" / f"{server}.log"
        wait_until(exists, lambda: log.read_text()[-3000:], timeout_s=300, interval_s=1)

    def run(self, *command: object, text: str = "") -> str:
        """Run a command on the node with the input `text`, and return its output."""
        ended = subprocess.run(
            ["nsenter", f"--target={self._pid}", *_NAMESPACES, "--wd", *map(str, command)],
            env=_environment(self.directory),
            input=text,
            start_new_session=True,  # for its own share of a busy CPU, like the servers
            capture_output=True,
            text=True,
        )
        if ended.returncode:
            raise Rejected(ended.stderr)
        return ended.stdout

    def load(self, archive: Path) -> None:
        """Move an image from an archive to the node."""
        self.run("ctr", "--connect-timeout=2m", "-n", "k8s.io", "images", "import", archive)
        archive.unlink()
