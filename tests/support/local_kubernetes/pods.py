"""A pod as the API server reports it and as it runs on the node, and the faults that it can get."""

import contextlib
import functools
import math
import time
from pathlib import Path
from typing import Any

from tests.support.local_kubernetes.node import Node, children

_TASKS = "run/containerd/io.containerd.runtime.v2.task/k8s.io"
_PARTITION = """table ip partition {
  chain input { type filter hook input priority 0; tcp dport 2380 drop; tcp sport 2380 drop; }
}"""


@functools.cache
def _specification(task: Path) -> tuple[str, str]:
    """Return a container's process ID, and its configuration, which containerd writes earlier."""
    return (task / "init.pid").read_text(), (task / "config.json").read_text()


class Pod:
    """One pod. A replacement with the same name is another `Pod`.

    Attributes:
        is_listed: The API server still has the pod. Its container may run longer.
        has_served: The pod's member has acknowledged a write.
        is_gone: Neither the pod nor its container exists.
    """

    def __init__(self, node: Node, found: Any) -> None:
        self._node, metadata = node, found["metadata"]
        self.name, self.uid = metadata["name"], metadata["uid"]
        self.is_member = found["spec"]["containers"][0]["name"] == "petcd"
        self.ip, self.deleted_s, self._log = "", math.inf, ""
        self._logs = node.directory / f"log/pods/{metadata['namespace']}_{self.name}_{self.uid}"
        self.is_listed = True
        self.is_ready = self.has_served = self.is_gone = False
        self._broken_pid: str | None = None

    def update(self, found: Any, *, is_listed: bool) -> None:
        """Apply a watch event."""
        conditions = {x["type"]: x["status"] for x in found["status"].get("conditions", ())}
        self.ip = found["status"].get("podIP", self.ip)
        self.is_ready = conditions.get("Ready") == "True"
        if "deletionTimestamp" in found["metadata"] or not is_listed:
            self.deleted_s = min(self.deleted_s, time.monotonic())
        self.is_listed = is_listed

    @property
    def is_deleted(self) -> bool:
        return self.deleted_s < math.inf

    @property
    def is_broken(self) -> bool:
        """Whether the test has frozen or partitioned the current container."""
        return self._broken_pid == self.pid()

    def pid(self) -> str:
        """Return the node's ID of the container's process 1, or "" if no container runs."""
        for task in (self._node.root / _TASKS).glob("*"):
            with contextlib.suppress(FileNotFoundError):
                pid, config = _specification(task)
                if f"{self.uid}/etc-hosts" in config and (self._node.root / "proc" / pid).exists():
                    return pid
        return ""

    def log(self) -> str:
        """Return the latest container's output, or the previous result once it is deleted."""
        with contextlib.suppress(FileNotFoundError):
            self._log = (
                "".join(map(Path.read_text, sorted(self._logs.glob("*/*"))[-1:])) or self._log
            )
        return self._log

    def signal(self, name: str) -> None:
        """Send a signal such as "STOP" to the member, which is the child of process 1."""
        self._broken_pid = None if name == "CONT" else self.pid()
        (member,) = children(self._node.root / "proc", int(self.pid()))
        self._node.run("sh", "-c", f"kill -{name} {member}")

    def partition(self) -> None:
        """Drop all peer traffic, so that the member is live but not ready."""
        self._broken_pid = self.pid()
        self._filter(_PARTITION)

    def heal(self) -> None:
        """Undo `partition`."""
        self._broken_pid = None
        self._filter("delete table ip partition")

    def _filter(self, rules: str) -> None:
        self._node.run("nsenter", f"--target={self.pid()}", "--net", "nft", "-f-", text=rules)
