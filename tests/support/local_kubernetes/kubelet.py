"""Stands in for the scheduler, the kubelet and cluster DNS in one namespace.

    the image      the Containerfile's entry point, with this Python
    a pod's IP     a new loopback address, which also replaces 0.0.0.0
    a volume       a directory, whose path replaces the mount path in arguments and variables
    DNS            `resolver/sitecustomize.py`

Security contexts, resource limits and the addresses of Services are not implemented.
"""

import base64
import contextlib
import http.client
import random
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from deployment_files import CMD, ENTRYPOINT

from local_kubernetes.control_plane import ControlPlane, Rejected

POLL_S, LIST_S = 0.3, 1.0


class Kubelet:
    """Runs the pods of a namespace. Call `close` at the end.

    Attributes:
        pods: The latest pod with each name.
        broken: The names of the pods whose containers cannot start.
        images: For an image's name, the source directory that replaces the installed petcd.
        on_start: Called when a pod gets its address.
        on_stop: Called when a deleted pod's process has exited, before the pod can be replaced.
    """

    def __init__(self, plane: ControlPlane, namespace: str, directory: Path) -> None:
        self.plane, self.namespace, self.directory = plane, namespace, directory
        self.pods: dict[str, Pod] = {}
        self.broken: set[str] = set()
        self.images: dict[str, Path] = {}
        self.on_start: Callable[[Pod], None] = lambda pod: None
        self.on_stop: Callable[[Pod], None] = lambda pod: None
        self.closed = threading.Event()
        self.failures: list[BaseException] = []
        self._threads: list[threading.Thread] = []
        (directory / "hosts").mkdir(parents=True)
        self.spawn(self._watch)

    def api(self, method: str, resource: str, body: object = None) -> Any:
        """Send a request for a core resource in the namespace."""
        return self.plane.request(method, f"/api/v1/namespaces/{self.namespace}/{resource}", body)

    def spawn(self, work: Callable[[], None]) -> None:
        """Run `work` in a thread, and record its exception in `failures`."""

        def run() -> None:
            try:
                work()
            except Exception as error:
                self.failures.append(error)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _watch(self) -> None:
        while not self.closed.wait(LIST_S):
            listed = {each["metadata"]["uid"]: each for each in self.api("GET", "pods")["items"]}
            for pod in self.pods.values():
                pod.is_listed = pod.uid in listed
                pod.metadata = listed.pop(pod.uid)["metadata"] if pod.is_listed else pod.metadata
            for each in listed.values():
                old, pod = self.pods.get(each["metadata"]["name"]), Pod(self, each)
                if old is None or old.is_gone:
                    self.pods = {**self.pods, pod.name: pod}
                    self.spawn(pod.run)

    def volume(self, claim: str) -> Path:
        """Return the directory of a claim. A recreated claim has a new directory."""
        metadata = self.api("GET", f"persistentvolumeclaims/{claim}")["metadata"]
        if "deletionTimestamp" in metadata:
            raise Rejected(f"the claim {claim} is being deleted")
        path = self.directory / f"{claim}-{metadata['uid']}"
        (path / "lost+found").mkdir(parents=True, exist_ok=True)
        return path

    def secret(self, name: str) -> dict[str, str]:
        """Return the decoded entries of a Secret."""
        data = self.api("GET", f"secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def close(self) -> None:
        """Kill all processes."""
        self.closed.set()
        for thread in self._threads:
            thread.join()


class Pod:
    """One pod with one container."""

    def __init__(self, kubelet: Kubelet, pod: Any) -> None:
        self.metadata, self._spec, self._kubelet = pod["metadata"], pod["spec"], kubelet
        (self._container,) = self._spec["containers"]
        assert "initContainers" not in self._spec
        assert not {"command", "lifecycle"} & set(self._container)
        self.name, self.uid = self.metadata["name"], self.metadata["uid"]
        self.ip = "127." + ".".join(str(random.SystemRandom().randint(2, 254)) for _ in range(3))
        self.is_member = self._spec["restartPolicy"] == "Always"
        self.is_listed, self.is_gone, self.is_ready = True, False, False
        self.process: subprocess.Popen[bytes] | None = None
        self._directory = kubelet.directory / f"{self.name}-{self.uid}"
        self._directory.mkdir(exist_ok=True)
        (self._directory / "log").touch()

    @property
    def is_deleted(self) -> bool:
        return not self.is_listed or "deletionTimestamp" in self.metadata

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def log(self) -> str:
        """Return the output of all runs of the container."""
        return (self._directory / "log").read_text()

    def kill(self) -> None:
        """Kill the container's process."""
        if (process := self.process) is not None:
            process.kill()
            process.wait()

    def run(self) -> None:
        """Run the pod until it is deleted."""
        kubelet, mounts = self._kubelet, None
        host = f"{self.name}.{self._spec.get('subdomain')}.{kubelet.namespace}.svc"
        link = kubelet.directory / "hosts" / host
        while mounts is None and self._continues():
            with contextlib.suppress(Rejected):  # The pod is pending while a volume is missing.
                mounts = self._schedule()
        link.symlink_to(self.ip)
        kubelet.on_start(self)
        while mounts is not None and self._continues():
            if self.name not in kubelet.broken and (self.is_member or self.process is None):
                self._run_container(mounts)
        link.unlink()
        if not kubelet.closed.is_set():
            kubelet.on_stop(self)
        self.is_gone = True
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        with contextlib.suppress(Rejected):
            kubelet.api("DELETE", f"pods/{self.name}", options)

    def _continues(self) -> bool:
        return not self._kubelet.closed.wait(POLL_S) and not self.is_deleted

    def _schedule(self) -> dict[str, Path]:
        volumes = {each["name"]: self._volume(each) for each in self._spec["volumes"]}
        binding = {"metadata": {"name": self.name, "uid": self.uid}, "target": {"name": "local"}}
        self._kubelet.api("POST", f"pods/{self.name}/binding", binding)
        return {m["mountPath"]: volumes[m["name"]] for m in self._container["volumeMounts"]}

    def _volume(self, volume: Any) -> Path:
        kubelet, files = self._kubelet, {}
        if claim := volume.get("persistentVolumeClaim"):
            return kubelet.volume(claim["claimName"])
        if "secret" in volume:
            files = kubelet.secret(volume["secret"]["secretName"])
        elif volume["name"].startswith("kube-api-access-"):
            bound = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": self.name}}
            account = f"serviceaccounts/{self._spec['serviceAccountName']}/token"
            files = kubelet.api("GET", "configmaps/kube-root-ca.crt")["data"]
            files["token"] = kubelet.api("POST", account, {"spec": bound})["status"]["token"]
            files["namespace"] = kubelet.namespace
        else:
            assert "emptyDir" in volume, volume
        path = self._directory / volume["name"]
        path.mkdir(exist_ok=True)
        for name, text in files.items():
            (path / name).write_text(text)
        return path

    def _variables(self) -> dict[str, str]:
        api, found = self._kubelet.api, {}
        for source in self._container.get("envFrom", ()):
            found |= api("GET", f"configmaps/{source['configMapRef']['name']}")["data"]
        for variable in self._container["env"]:
            name, source = variable["name"], variable.get("valueFrom")
            if source is None:
                found[name] = _expand(variable["value"], found)
            elif entry := source.get("configMapKeyRef"):
                data = api("GET", f"configmaps/{entry['name']}")["data"]
                if entry["key"] in data or not entry.get("optional"):
                    found[name] = data[entry["key"]]
            else:
                found[name] = self.metadata[source["fieldRef"]["fieldPath"].split(".")[1]]
        return found

    def _run_container(self, mounts: dict[str, Path]) -> None:
        kubelet, variables = self._kubelet, self._variables()
        places = {**mounts, "0.0.0.0": self.ip}

        def translate(text: str) -> str:
            return re.sub("|".join(map(re.escape, places)), lambda m: str(places[m[0]]), text)

        arguments = [translate(_expand(a, variables)) for a in self._container.get("args", CMD)]
        paths = [Path(__file__).with_name("resolver"), kubelet.images.get(self._container["image"])]
        environment = {name: translate(value) for name, value in variables.items()} | {
            "PATH": str(Path(sys.executable).parent),
            "PYTHONPATH": ":".join(str(path) for path in paths if path),
            "POD_HOSTS": str(kubelet.directory / "hosts"),
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": str(kubelet.plane.port),
        }
        command = [sys.executable, *ENTRYPOINT[1:], *arguments]
        with open(self._directory / "log", "ab") as log:
            self.process = subprocess.Popen(
                command, env=environment, cwd=self._directory, stdout=log, stderr=log
            )
        try:
            self._report("Running", is_ready=False)
            self._supervise(self.process)
        finally:
            self.kill()
        result = "Failed" if self.process.returncode else "Succeeded"
        self._report("Running" if self.is_member else result, is_ready=False)

    def _supervise(self, process: subprocess.Popen[bytes]) -> None:
        """Return when the process has exited, or must be killed."""
        kinds = [kind for kind in ("livenessProbe", "readinessProbe") if kind in self._container]
        due_s, failures, signalled_s = dict.fromkeys(kinds, 0.0), dict.fromkeys(kinds, 0), 0.0
        while not self._kubelet.closed.wait(POLL_S) and self.is_running and self.is_listed:
            now_s = time.monotonic()
            if self.is_deleted and not signalled_s:
                signalled_s = now_s
                process.terminate()
            if signalled_s and now_s - signalled_s > self.metadata["deletionGracePeriodSeconds"]:
                return
            for kind in (kind for kind in kinds if due_s[kind] <= now_s):
                probe = self._container[kind]
                due_s[kind] = now_s + probe["periodSeconds"]
                failures[kind] = 0 if self.passes(kind) else failures[kind] + 1
                has_failed = failures[kind] >= probe["failureThreshold"]
                if kind == "livenessProbe":
                    if has_failed:
                        return
                elif has_failed if self.is_ready else not failures[kind]:
                    self._report("Running", is_ready=not self.is_ready)

    def passes(self, kind: str) -> bool:
        """Run one of the container's probes."""
        probe = self._container[kind]
        ports = {port["name"]: port["containerPort"] for port in self._container["ports"]}
        port, timeout_s = ports[probe["httpGet"]["port"]], probe["timeoutSeconds"]
        connection = http.client.HTTPConnection(self.ip, port, timeout=timeout_s)
        with contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", probe["httpGet"]["path"])
            return connection.getresponse().status == 200
        return False

    def _report(self, phase: str, *, is_ready: bool) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.ip, "conditions": [ready]}
        patch = {"metadata": {"uid": self.uid}, "status": status}
        with contextlib.suppress(Rejected):  # The pod may have been deleted by force.
            self._kubelet.api("PATCH", f"pods/{self.name}/status", patch)
        self.is_ready = is_ready


def _expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)
