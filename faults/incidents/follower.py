"""An operator who follows the manual's three steps, and knows only the JSON report.

The follower cannot judge a fallback's condition. It assumes the condition once the commands have
not helped for `PATIENCE_S`, so a fallback that is offered too early loses data and fails the trial.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import nullcontext

from faults.incidents.site import Host, Json

PATIENCE_S = 15.0
# The hosts have no systemd and no /etc/fstab. All other commands run in a real shell.
_SYSTEM: dict[str, tuple[Callable[[Host], None], ...]] = {
    "systemctl start --no-block etcd": (Host.start,),
    "systemctl stop etcd": (Host.stop,),
    "systemctl restart --no-block etcd": (Host.stop, Host.start),
    "systemctl kill --signal=CONT etcd": (lambda host: host.send(signal.SIGCONT),),
    "mount -a": (lambda host: host.volume.mount(),),
}
_FOR_PEOPLE = ("journalctl ", "iostat ", "curl ", "sudoedit ", "petcd init --renew")


class Follower:
    """`undo` does the manual work that a finding asks for, and returns whether there was any."""

    def __init__(
        self, hosts: list[Host], client: dict[str, str], undo: Callable[[Json], bool]
    ) -> None:
        self._hosts, self._client, self._undo = hosts, client, undo
        self._tried: set[tuple[str, str]] = set()
        self._acted_s = time.monotonic()
        self._previous: set[tuple[str, str]] = set()

    def follow(self, report: Json) -> None:
        """Take the next steps for one report."""
        incidents = {
            (each["code"], each["params"].get("member", "")): each
            for each in report["findings"]
            if each["kind"] == "incident"
        }
        for key, finding in incidents.items():
            if is_undone := self._undo(finding):
                self._acted_s = time.monotonic()
            if is_undone or key not in self._tried:
                self._tried.add(key)
                self._previous.discard(key)
                for step in finding["commands"]:
                    self._run(step)
        lasting = [each for key, each in incidents.items() if key in self._previous]
        self._previous = {key for key, each in incidents.items() if each["fallback"]}
        idle_s = time.monotonic() - self._acted_s
        if idle_s > PATIENCE_S and (last := next((f for f in lasting if f["fallback"]), None)):
            print("  fallback:", last["fallback_if"])
            all(map(self._run, last["fallback"]))
        elif idle_s > 2 * PATIENCE_S:
            self._tried.clear()

    def _run(self, step: Json) -> bool:
        command = step["command"]
        host = next((each for each in self._hosts if step["host"] in each.aliases), None)
        print(f"  {step['host']}$ {command}")
        if command.startswith(_FOR_PEOPLE):
            return True
        try:
            if step["host"] and host is None:
                print("  no such host")
                return False
            if host is not None and command in _SYSTEM:
                for action in _SYSTEM[command]:
                    action(host)
                return True
            return self._shell(host, command)
        finally:
            self._acted_s = time.monotonic()

    def _shell(self, host: Host | None, command: str) -> bool:
        path = os.path.dirname(sys.executable) + os.pathsep + os.environ["PATH"]
        variables = os.environ | (host.variables() if host else self._client) | {"PATH": path}
        command = command.replace("/etc/etcd/etcd.conf", str(host.config) if host else os.devnull)
        with host.network.entered() if host else nullcontext():
            ended = subprocess.run(
                ["sh", "-c", command],
                env=variables,
                input="",
                capture_output=True,
                text=True,
                check=False,
            )
        if ended.returncode:
            print("  failed:", ended.stderr.strip()[-600:])
        return not ended.returncode
