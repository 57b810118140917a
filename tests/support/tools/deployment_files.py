"""Reads the Compose file, and runs its containers as processes on 127.0.0.1.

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
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import yaml

from testkit.ports import free_port

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "deploy"
PASSWORD = "secret"
CONTAINERFILE = (ROOT / "Containerfile").read_text()
INSTRUCTIONS = dict(re.findall(r"^([A-Z]+) (.*)$", CONTAINERFILE, re.MULTILINE))
ENTRYPOINT, CMD = json.loads(INSTRUCTIONS["ENTRYPOINT"]), json.loads(INSTRUCTIONS["CMD"])
# The entry point on this machine, where the member is not process 1 and needs no init process.
LOCAL_ENTRYPOINT = [sys.executable, *ENTRYPOINT[ENTRYPOINT.index("python") + 1 :]]


@dataclass(frozen=True)
class Container:
    """A container. `host` is its DNS name."""

    host: str
    arguments: list[str]
    environment: dict[str, str]
    volume: str
    mount_path: str
    health_check: list[str]


def compose() -> list[Container]:
    """Read compose.yaml, with `PASSWORD` as the root password."""
    text = (DEPLOY / "compose.yaml").read_text()
    text = re.sub(r"\$\{ETCD_ROOT_PASSWORD:\?.*\}", PASSWORD, text)
    members = []
    for name, service in yaml.safe_load(text)["services"].items():
        (mount,) = service["volumes"]
        kind, *check = service["healthcheck"]["test"]
        assert kind in ("CMD", "CMD-SHELL") and "entrypoint" not in service
        # Like Podman, split the arguments of CMD at spaces.
        check = " ".join(check).split() if kind == "CMD" else shlex.split(*check)
        arguments = service.get("command", CMD)
        members.append(Container(name, arguments, service["environment"], *mount.split(":"), check))
    return members


class Engine:
    """Runs the containers of one deployment. Call `close` at the end."""

    def __init__(self, members: list[Container], folder: Path) -> None:
        self._hosts = {member.host for member in members}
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
                [*LOCAL_ENTRYPOINT, *arguments],
                env=environment,
                cwd=volume,
                stdout=log,
                stderr=log,
            )
        return process

    def log(self, container: Container) -> str:
        """Return the output of the container's latest run."""
        return (self._folder / f"{container.host}.log").read_text()

    def is_healthy(self, container: Container) -> bool:
        """Run the container's health check."""
        program, *words = (self.translate(container, word) for word in container.health_check)
        command = [Path(sys.executable).with_name(program), *words]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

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
