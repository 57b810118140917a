"""Asks `petcd doctor` and the console for reports, and waits for findings."""

import io
import json
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from petcd.cli import etcdctl, petcd_runner
from petcd.cli.ctl.console import Console
from testkit.clusters import Cluster
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.tls.secure_members import SecureMember

WAIT_S = 90.0
YEAR = (-1, 365)
Report = dict[str, Any]
Ask = Callable[[], Report]


def run(program: Any, *words: str) -> tuple[int, str]:
    out = io.BytesIO()
    console = Console(io.BytesIO(), out, out)
    code = program.run(words, {}, console)
    console.flush()
    return code, out.getvalue().decode()


def flags_of(member: Server) -> list[str]:
    if isinstance(member, SecureMember):
        return member.etcdctl_flags()
    return [f"--endpoints=127.0.0.1:{member.port}"]


def ctl(member: Server, line: str) -> str:
    """Runs etcdctl until it succeeds, because an election may interrupt it."""
    deadline = time.monotonic() + WAIT_S
    words = [*flags_of(member), "--command-timeout=30s", *line.split()]
    while (result := run(etcdctl, *words))[0]:
        if any(text in result[1] for text in ("already exists", "not found", "compacted")):
            break  # An earlier attempt was applied.
        assert time.monotonic() < deadline, result
        time.sleep(0.5)
    return result[1]


def enable_auth(member: Server) -> None:
    for line in ("user add app:secret", "user add root:secret", "user grant-role root root"):
        ctl(member, line)
    ctl(member, "auth enable")


def command(member: Server, *words: str) -> Ask:
    def ask() -> Report:
        code, out = run(petcd_runner, "doctor", "-wjson", *flags_of(member), *words)
        report = json.loads(out)
        assert code == ["healthy", "warning", "critical"].index(report["status"])
        return report

    return ask


def route(url: str, headers: dict[str, str] | None = None, **body: bool) -> Ask:
    def ask() -> Report:
        request = urllib.request.Request(
            f"{url}/console/api/doctor", json.dumps(body).encode(), headers or {}
        )
        with urllib.request.urlopen(request, timeout=WAIT_S) as response:
            report = {"findings": [], "unchecked": [], "passed": [], **json.load(response)}
        for finding in report["findings"]:
            finding["params"] = {each["name"]: each["value"] for each in finding.get("params", ())}
        return report

    return ask


def own_route(member: Server, **body: bool) -> Ask:
    return route(f"http://127.0.0.1:{member.port}", **body)


def until(ask: Ask, is_wanted: Callable[[Report], object]) -> Report:
    return wait_until(
        lambda: is_wanted(report := ask()) and report,
        lambda: json.dumps(ask(), indent=1),
        interval_s=0.3,
    )


def _has_params(found: dict[str, str], wanted: dict[str, str]) -> bool:
    if wanted.get("member") in found.get("also", "").split(", "):
        found = found | {"member": wanted["member"]}
    return wanted.items() <= found.items()


def has(report: Report, code: str, severity: str = "", **params: str) -> bool:
    return any(
        (each["code"], each["severity"]) == (code, severity or each["severity"])
        and _has_params(each["params"], params)
        for each in report["findings"]
    )


def finding(ask: Ask, code: str, severity: str = "", **params: str) -> Report:
    return until(ask, lambda report: has(report, code, severity, **params))


def reasons(report: Report) -> dict[str, str]:
    assert not {each["check"] for each in report["unchecked"]} & set(report["passed"])
    return {each["check"]: each["reason"] for each in report["unchecked"]}


@contextmanager
def running(members: list[Server]) -> Iterator[list[Server]]:
    try:
        for member in Cluster(members).members:
            member.spawn()
        for member in members:
            ctl(member, "get key")
        yield members
    finally:
        for member in members:
            member.kill()
            member.close()
