"""petcd's alert rules work in a real Prometheus, whatever the name of the scrape job is."""

import asyncio
import contextlib
import json
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import Server
from tests.support.harness.external_tools import require_tool

RULES = Path(__file__).parents[2] / "deploy/helm/petcd/alerts.yaml"
WAIT_S = 60.0

pytestmark = pytest.mark.timeout(180)


@contextlib.contextmanager
def prometheus(folder: Path, jobs: dict[str, list[int]]) -> Iterator[str]:
    """Scrape these ports, and yield the URL of the API."""
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "500ms"},
        "rule_files": [str(RULES)],
        "scrape_configs": [
            {"job_name": job, "static_configs": [{"targets": [f"127.0.0.1:{n}" for n in ports]}]}
            for job, ports in jobs.items()
        ],
    }
    (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_port()}"
    command = [require_tool("prometheus"), f"--web.listen-address={address}"]
    command += [f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data"]
    with subprocess.Popen(command) as process:
        try:
            yield f"http://{address}/api/v1"
        finally:
            process.kill()


def get(url: str) -> Any:
    with urllib.request.urlopen(url, None, 10) as page:
        return json.load(page)["data"]


def rules_of(api: str) -> list[dict[str, Any]]:
    with contextlib.suppress(OSError):
        return [rule for group in get(f"{api}/rules")["groups"] for rule in group["rules"]]
    return []


def wait_for_alerts(api: str, expected: set[tuple[str, str]]) -> None:
    """Wait until exactly these alerts are pending or firing, as pairs of a name and a job."""

    def active() -> set[tuple[str, str]]:
        labels = [each["labels"] for rule in rules_of(api) for each in rule.get("alerts", ())]
        return {
            (each["alertname"], each.get("job", ""))
            for each in labels
            if each["alertname"] not in ("petcdDiskIsSlow", "petcdMemberNeedsAttention")  # by load
            and each.get("code") != "disk_nearly_full"
        }

    wait_until(
        lambda: active() == expected,
        lambda: f"{expected}, not {active()}",
        timeout_s=WAIT_S,
        interval_s=0.2,
    )


def test_alerts_follow_the_members_of_any_job_and_no_other_target(tmp_path: Path) -> None:
    require_tool("prometheus")
    flags = ("--quota-backend-bytes=1000000", "--unsafe-no-fsync")
    with contextlib.ExitStack() as stack:
        full, failing = (
            stack.enter_context(contextlib.closing(Server("petcd", *flags))) for _ in range(2)
        )
        for member in (full, failing):
            asyncio.run(member.start())
        url, form = f"http://127.0.0.1:{full.port}/v2/keys/big", b"value=" + b"x" * 850_000
        urllib.request.urlopen(urllib.request.Request(url, form, method="PUT"), None, 30).close()
        jobs = {"etcd": [full.port, free_port()], "shop/kv": [failing.port], "web": [free_port()]}
        api = stack.enter_context(prometheus(tmp_path, jobs))

        quota = ("petcdQuotaIsNearlyFull", "etcd")
        wait_for_alerts(api, {quota})
        query = f"{api}/query?query=count(petcd:up)==2"
        wait_until(lambda: get(query)["result"], "both members", timeout_s=WAIT_S, interval_s=0.2)
        failing.kill()
        down = {("petcdClusterIsDown", "shop/kv"), ("petcdMemberIsDown", "shop/kv")}
        wait_for_alerts(api, {quota, *down})
        assert {rule["health"] for rule in rules_of(api)} == {"ok"}


@pytest.mark.parametrize(
    ("series", "labels"),
    [
        pytest.param({"up": "1 0x432", "petcd_member_state": "1"}, {"job": "kv"}, id="for days"),
        pytest.param({"up": "1", "petcd_member_state": "1"}, {}, id="without targets"),
        pytest.param({"up": "0x432"}, {}, id="from the start"),
    ],
)
def test_a_cluster_stays_down(tmp_path: Path, series: dict[str, str], labels: dict[str, str]):
    summary = "No member reports a leader. Start a majority of the members."
    alert = {
        "exp_labels": labels | {"severity": "critical"},
        "exp_annotations": {"summary": summary},
    }
    test = {
        "interval": "5m",
        "input_series": [
            {"series": name + '{job="kv", instance="a"}', "values": values}
            for name, values in series.items()
        ],
        "alert_rule_test": [
            {"eval_time": "35h", "alertname": "petcdClusterIsDown", "exp_alerts": [alert]}
        ],
    }
    file = tmp_path / "test.yaml"
    file.write_text(
        yaml.safe_dump({"rule_files": [str(RULES)], "evaluation_interval": "5m", "tests": [test]})
    )
    subprocess.run([require_tool("promtool"), "test", "rules", file], check=True)
