"""The bench itself runs to its end on both servers, with little load; its figures do not matter."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from bench.features.worker import ROWS
from tests.support.harness.external_tools import etcd_release, require_tool

ROOT = Path(__file__).resolve().parents[2]

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(120)]


def test_the_bench_loads_both_servers_and_reports_both(tmp_path: Path) -> None:
    figures = tmp_path / "figures.json"
    command = [sys.executable, "-m", "bench", "watch", "million"]
    command += ["--quick", "--keys", "2000", "--json", str(figures)]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    measures = json.loads(figures.read_text())["measures"]
    for name in ("watch-events", "load-keys", "rss-loaded", "restart", "page-500", "stall-compact"):
        assert measures[name]["petcd"] > 0 and measures[name]["etcd"] > 0, name
    assert "events delivered to 1,000 watchers" in ended.stdout


def test_the_overload_bench_reports_each_scenario() -> None:
    """The exit code is not checked, because the targets are times."""
    command = [sys.executable, "-m", "bench", "overload", "--quick", "--server", "petcd"]
    command += ["revoke", "flood-pages"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    rows = [line for line in ended.stdout.splitlines() if line.startswith("  petcd")]
    assert len(rows) == 2 and all(" ms " in row for row in rows), ended.stdout + ended.stderr


@pytest.mark.timeout(600)  # the first run builds the Go programs
def test_the_go_client_completes_its_loads_with_tls_authentication_and_delays() -> None:
    etcd_release("3.7")
    require_tool("go")
    command = [sys.executable, "-m", "bench", "loads", "--quick", "--setup", "zones"]
    command += ["one-put", "swaps", "leases", "locks", "fixed-locks", "lists"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert ended.stdout.count("/s |") == 12, ended.stdout
    put = next(line for line in ended.stdout.splitlines() if "One put" in line).split(" | ")
    assert put[4] == "3" and min(map(float, put[5].split(" / "))) >= 3, "the delays had no effect"


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("arguments", "row"),
    [
        ("storm --server petcd --kill leader", r"\| Leader \| petcd \| [\d.]+ s \| 0 \| "),
        ("proxy", r"\| Events for 100 connections \| [\d.]+ µs \| [\d.]+ µs \| "),
    ],
    ids=["storm", "proxy"],
)
def test_the_other_suites_of_the_go_program_run(arguments: str, row: str) -> None:
    etcd_release("3.7")
    require_tool("go")
    command = [sys.executable, "-m", "bench", *arguments.split(), "--quick"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0 and re.search(row, ended.stdout), ended.stdout + ended.stderr


def test_the_failover_bench_reports_the_time_until_writes_resume() -> None:
    """The exit code is not checked, because the targets are times."""
    command = [sys.executable, "-m", "bench", "failover", "--quick", "--server", "petcd", "kill"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert "  petcd  median " in ended.stdout, ended.stdout + ended.stderr


@pytest.mark.timeout(600)
@pytest.mark.parametrize("scenario", ["requests-freeze", "requests-reset"])
def test_the_failover_bench_counts_the_failed_requests_of_the_go_client(scenario: str) -> None:
    """Failures are not checked, because a request can time out on a busy machine."""
    require_tool("go")
    command = [sys.executable, "-m", "bench", "failover", "--quick", "--server", "petcd", scenario]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    row = r"  petcd  1 rounds; \d+ of 10 sessions lost, \d+ of [1-9].*; 0 writes lost, 0 applied"
    assert re.search(row, ended.stdout), ended.stdout + ended.stderr


@pytest.mark.timeout(600)
def test_the_features_bench_measures_every_row() -> None:
    command = [sys.executable, "-m", "bench", "features", "--quick"]
    command += ["--etcd", str(etcd_release("3.7"))]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert re.findall(r"^\| `(\S+)` .* \| \d+\.\d\d \| ", ended.stdout, re.MULTILINE) == list(ROWS)


def test_the_scale_bench_takes_a_member_through_all_phases() -> None:
    command = [sys.executable, "-m", "bench", "scale", "--keys", "300", "--server", "petcd"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    for title in ("Restart", "Longest stall while compacting", "New member votes"):
        assert f"\n| {title}" in ended.stdout, ended.stdout
