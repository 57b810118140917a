"""Reads the files in deploy/, and runs their containers as processes on 127.0.0.1.

This module stands in for a container engine, with these substitutions:

    the image       the entry point and default command of the Containerfile
    a volume        a directory
    HOST:PORT       127.0.0.1 and a port that is reserved for that container and port
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import urllib.error
import urllib.request
from collections import defaultdict
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from testkit.ports import free_port

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
NAMESPACE = "shop"
CONTAINERFILE = (ROOT / "Containerfile").read_text()
INSTRUCTIONS = dict(re.findall(r"^([A-Z]+) (.*)$", CONTAINERFILE, re.MULTILINE))
ENTRYPOINT, CMD = json.loads(INSTRUCTIONS["ENTRYPOINT"]), json.loads(INSTRUCTIONS["CMD"])


@dataclass(frozen=True)
class Container:
    """A container. `host` is its DNS name, and each probe is a URL or a command."""

    host: str
    arguments: list[str]
    environment: dict[str, str]
    volume: str
    mount_path: str
    probes: dict[str, str | list[str]] = field(default_factory=dict)


@dataclass(frozen=True)
class Deployment:
    """The one-time bootstrap container, and the containers of the members."""

    bootstrap: Container
    members: list[Container]


def compose() -> Deployment:
    """Read compose.yaml, including the bootstrap command in its header."""
    text = (DEPLOY / "compose.yaml").read_text()
    members = {}
    for name, service in yaml.safe_load(text)["services"].items():
        (mount,) = service["volumes"]
        kind, *check = service["healthcheck"]["test"]
        assert kind == "CMD" and "entrypoint" not in service
        arguments, probes = service.get("command", CMD), {"readinessProbe": check}
        members[name] = Container(
            name, arguments, service["environment"], *mount.split(":"), probes
        )
    name, *arguments = shlex.split(re.findall(r"docker compose run --rm (.*?)  ", text)[0])
    return Deployment(replace(members[name], arguments=arguments), list(members.values()))


def manifests(file: str, kind: str) -> list[dict[str, Any]]:
    """Return the objects of one kind in a file of deploy/kubernetes."""
    found = yaml.safe_load_all((DEPLOY / "kubernetes" / file).read_text())
    return [each for each in found if each["kind"] == kind]


def kubernetes() -> Deployment:
    """Read the Job and the StatefulSet, and name the pods and claims as Kubernetes does."""
    (job,), (stateful,) = manifests("bootstrap.yaml", "Job"), manifests("petcd.yaml", "StatefulSet")
    job_pod, spec = job["spec"]["template"]["spec"], stateful["spec"]
    claims = {v["name"]: v["persistentVolumeClaim"]["claimName"] for v in job_pod["volumes"]}
    members = []
    for ordinal in range(spec["replicas"]):
        name = f"{stateful['metadata']['name']}-{ordinal}"
        templates = [each["metadata"]["name"] for each in spec["volumeClaimTemplates"]]
        host = f"{name}.{spec['serviceName']}.{NAMESPACE}.svc"
        own_claims = {template: f"{template}-{name}" for template in templates}
        members.append(_pod(spec["template"]["spec"], name, host, own_claims))
    return Deployment(_pod(job_pod, "job", "job", claims), members)


def _pod(spec: dict[str, Any], name: str, host: str, claims: dict[str, str]) -> Container:
    (container,) = spec["containers"]
    assert "command" not in container and "initContainers" not in spec
    fields = {"metadata.name": name, "metadata.namespace": NAMESPACE}
    environment: dict[str, str] = {}
    for variable in container["env"]:  # A value can refer only to the variables before it.
        environment[variable["name"]] = (
            re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], variable["value"])
            if "value" in variable
            else fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        )
    ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
    probes: dict[str, str | list[str]] = {
        kind: f"http://{host}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}"
        for kind, probe in container.items()
        if kind.endswith("Probe")
    }
    (mount,) = container["volumeMounts"]
    arguments = container.get("args", CMD)
    return Container(
        host, arguments, environment, claims[mount["name"]], mount["mountPath"], probes
    )


class Engine:
    """Runs the containers of one deployment. Call `close` at the end."""

    def __init__(self, deployment: Deployment, folder: Path) -> None:
        self._hosts = {member.host for member in deployment.members}
        self._folder = folder
        self._ports: dict[tuple[str, str], int] = defaultdict(free_port)
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def translate(self, container: Container, text: str) -> str:
        """Return what `text` in the container's configuration means on this machine."""

        def address(found: re.Match[str]) -> str:
            host = container.host if found[1] in ("0.0.0.0", "localhost") else found[1]
            assert host in self._hosts, f"no container has the DNS name {host}"
            return f"://127.0.0.1:{self._ports[host, found[2]]}"

        text = text.replace(container.mount_path, str(self._folder / container.volume))
        return re.sub(r"://([\w.-]+):(\d+)", address, text)

    def start(self, container: Container) -> subprocess.Popen[bytes]:
        """Start the container without waiting for it."""
        volume = self._folder / container.volume
        (volume / "lost+found").mkdir(parents=True, exist_ok=True)
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCD")}
        environment |= {k: self.translate(container, v) for k, v in container.environment.items()}
        arguments = [self.translate(container, word) for word in container.arguments]
        with open(self._folder / f"{container.host}.log", "wb") as log:
            process = self.running[container.host] = subprocess.Popen(
                [sys.executable, *ENTRYPOINT[1:], *arguments],
                env=environment,
                cwd=volume,
                stdout=log,
                stderr=log,
            )
        return process

    def log(self, container: Container) -> str:
        """Return the output of the container's latest run."""
        return (self._folder / f"{container.host}.log").read_text()

    def passes(self, container: Container, probe: str) -> bool:
        """Run one of the container's probes."""
        check = container.probes[probe]
        if isinstance(check, list):
            program, *words = (self.translate(container, word) for word in check)
            command = [Path(sys.executable).with_name(program), *words]
            return subprocess.run(command, capture_output=True, check=False).returncode == 0
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            opener.open(self.translate(container, check), timeout=2).close()
        except urllib.error.HTTPError as error:
            error.close()
            return False
        except OSError:
            return False
        return True

    def kill(self, *containers: Container) -> None:
        """Kill the containers, and keep their volumes."""
        for container in containers:
            process = self.running.pop(container.host)
            process.kill()
            process.wait()

    def wipe(self, container: Container) -> None:
        """Delete the container's volume."""
        shutil.rmtree(self._folder / container.volume)

    def close(self) -> None:
        """Kill all containers."""
        for process in self.running.values():
            process.kill()
            process.wait()
