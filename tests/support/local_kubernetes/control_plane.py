"""Runs kube-apiserver, with RBAC and etcd, and kube-controller-manager on 127.0.0.1."""

import contextlib
import http.client
import json
import os
import secrets
import ssl
import subprocess
import threading
from pathlib import Path
from typing import Any

from external_tools import require_tool

from testkit.polling import wait_until
from testkit.ports import free_ports
from testkit.servers import real_etcd

CONTROLLERS = (
    "statefulset,job,disruption,garbagecollector,serviceaccount,root-ca-cert-publisher,"
    "pvc-protection"
)


class Rejected(Exception):
    """A command failed, or the API server rejected a request."""


class ControlPlane:
    """The API server and the controllers, which run until `stack` is closed."""

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        self.directory, self._stack = directory, stack
        self.port, client, peer = free_ports(3)
        self._token = secrets.token_hex(16)
        # No variable is inherited, so that no tool can find the developer's own cluster.
        self._environment = {
            "PATH": os.environ["PATH"],
            "GOGC": "400",  # saves CPU time
            "HOME": str(directory),
            "KUBECONFIG": str(directory / "kubeconfig"),
        }
        self._write_credentials()
        tls = ssl.create_default_context(cafile=directory / "api.crt")
        self._connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=tls)
        self._lock = threading.Lock()
        stack.callback(self._connection.close)
        store = f"http://127.0.0.1:{client}"
        self._start(
            str(real_etcd() / "etcd"),
            f"--listen-client-urls={store} --advertise-client-urls={store} --unsafe-no-fsync "
            f"--listen-peer-urls=http://127.0.0.1:{peer}",
        )
        self.api_server = self._start(
            require_tool("kube-apiserver"),
            f"--etcd-servers={store} --secure-port={self.port} --bind-address=127.0.0.1 "
            "--advertise-address=127.0.0.1 --endpoint-reconciler-type=none "
            "--tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens "
            "--authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/24 "
            "--service-account-key-file=api.key --service-account-signing-key-file=api.key "
            "--service-account-issuer=https://127.0.0.1 --enable-priority-and-fairness=false",
        )
        log = directory / "kube-apiserver.log"
        wait_until(self._is_ready, lambda: log.read_text()[-3000:], timeout_s=240, interval_s=0.5)
        self._start(
            require_tool("kube-controller-manager"),
            "--kubeconfig=kubeconfig --root-ca-file=api.crt --secure-port=0 --leader-elect=false "
            f"--controllers={CONTROLLERS}",
        )

    def self_signed(self, name: str, alternative_names: str) -> None:
        """Write NAME.crt and NAME.key to the directory."""
        self.run(
            "openssl",
            *("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}"),
            *("-keyout", f"{name}.key", "-out", f"{name}.crt"),
            *("-addext", f"subjectAltName={alternative_names}"),
        )

    def _write_credentials(self) -> None:
        self.self_signed("api", "IP:127.0.0.1")
        (self.directory / "tokens").write_text(f"{self._token},admin,1,system:masters\n")
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": "api.crt"}
        config = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
        }
        (self.directory / "kubeconfig").write_text(json.dumps(config))

    def _start(self, program: str, flags: str) -> subprocess.Popen[bytes]:
        with open(self.directory / f"{Path(program).name}.log", "wb") as log:
            process = subprocess.Popen(
                [program, *flags.split()],
                cwd=self.directory,
                env=self._environment,
                stdout=log,
                stderr=log,
            )
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process

    def _is_ready(self) -> bool:
        with contextlib.suppress(OSError, Rejected):
            return self._exchange("GET", "/readyz", None) == b"ok"
        return False

    def _exchange(self, method: str, path: str, body: str | None) -> bytes:
        kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": f"application/{kind}"}
        with self._lock:
            try:
                self._connection.request(method, path, body, headers)
                response = self._connection.getresponse()
                text = response.read()
            except BaseException:
                self._connection.close()  # The next request reconnects.
                raise
        if response.status >= 300:
            raise Rejected(f"{method} {path}: {text.decode()}")
        return text

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request as the administrator, and return the decoded response."""
        return json.loads(self._exchange(method, path, None if body is None else json.dumps(body)))

    def run(self, tool: str, *arguments: object, text: str = "") -> str:
        """Run a tool such as helm or kubectl with the input `text`, and return its output."""
        ended = subprocess.run(
            [require_tool(tool), *map(str, arguments)],
            cwd=self.directory,
            env=self._environment,
            input=text,
            capture_output=True,
            text=True,
            check=False,
        )
        if ended.returncode:
            raise Rejected(ended.stderr)
        return ended.stdout
