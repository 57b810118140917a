"""An operator who follows the manual's three steps, and knows only the JSON report.

The follower cannot judge a fallback's condition. It assumes the condition once the commands have
not helped for `PATIENCE_S`, so a fallback that is offered too early loses data and fails the trial.
The exception is the condition that it has corrected a setting on a host, which it knows.
"""

import re
import time
from collections.abc import Callable

from faults.incidents.site import Json, Site

PATIENCE_S = 20.0
CRASHES_FILE = "member/crashes"
CORRECTED_ON_HOST = "corrected the settings on the host"
START = "systemctl start --no-block etcd"


def _key(finding: Json) -> tuple[str, str]:
    """A member's own record of crashes has other advice than its peers' count."""
    has_record = any(CRASHES_FILE in step["command"] for step in finding["commands"])
    return CRASHES_FILE if has_record else finding["code"], finding["params"].get("member", "")


class Follower:
    """`undo` does the manual work that a finding asks for, and returns whether there was any.
    The commands of a setup finding run only if the finding `names_fault`."""

    def __init__(
        self, site: Site, undo: Callable[[Json], bool], names_fault: Callable[[Json], bool]
    ) -> None:
        self._site, self._undo, self._names_fault = site, undo, names_fault
        self._tried: set[tuple[str, str]] = set()
        self._acted_s = time.monotonic()
        self._has_corrected_host = False
        self._previous: set[tuple[str, str]] = set()

    def follow(self, report: Json) -> None:
        """Take the next steps for one report."""
        findings = {_key(finding): finding for finding in report["findings"]}
        for key, finding in findings.items():
            if is_undone := self._undo(finding):
                self._has_corrected_host = True
                self._acted_s = time.monotonic()
            # A consequence repeats the advice of its cause.
            kind = finding["kind"]
            is_followed = kind == "incident" or (kind == "setup" and self._names_fault(finding))
            if is_undone or (key not in self._tried and is_followed):
                self._tried.add(key)
                self._previous.discard(key)
                for step in self._first_steps(finding):
                    self._run(step)
        lasting = [each for key, each in findings.items() if key in self._previous]
        self._previous = {key for key, each in findings.items() if each["fallback"]}
        idle_s = time.monotonic() - self._acted_s
        if idle_s > PATIENCE_S and (last := next((f for f in lasting if f["fallback"]), None)):
            print("  fallback:", last["fallback_if"])
            all(map(self._run, last["fallback"]))
        elif idle_s > 2 * PATIENCE_S:
            self._tried.clear()

    def _first_steps(self, finding: Json) -> list[Json]:
        if self._has_corrected_host and CORRECTED_ON_HOST in (finding.get("fallback_if") or ""):
            return list(finding["fallback"])
        return list(finding["commands"])

    def _run(self, step: Json) -> bool:
        print(f"  {step['host']}$ {step['command']}")
        host, machines = step["host"] or "", (*self._site.nodes, self._site.admin)
        node = next((each for each in machines if each.is_mentioned(host)), None)
        if host and node is None:
            print("  no such host")
            return False
        command = re.sub("^petcd apply", "petcd apply --yes --ssh root", step["command"])
        ended = self._site.run_advice(node, command)
        self._acted_s = time.monotonic()
        if ended.returncode:
            print(f"  exit code {ended.returncode}:", ended.stderr.strip()[-600:])
            if "if this fails, start etcd again" in command:
                self._site.run_advice(node, START)
        return not ended.returncode
