"""The service of the FastAPI guide, in three uvicorn workers, with TLS and authentication."""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace

import pytest

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.docs.examples import programs

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples" / "fastapi_service"
WAIT_S = 120


def test_the_guide_shows_the_whole_example():
    blocks = programs("python/fastapi.md")
    assert "\n\n".join(blocks) == (EXAMPLE / "service.py").read_text().split('"""\n\n', 1)[1]


class Service:
    def __init__(self, server, workers, directory, timeout_s=WAIT_S):
        self.port = free_port()
        options = [
            f"--workers={workers}",
            f"--port={self.port}",
            f"--timeout-worker-healthcheck={WAIT_S}",
        ]
        variables = {
            "ETCDCTL_ENDPOINTS": server.endpoint,
            "ETCDCTL_CACERT": server.ca,
            "ETCDCTL_USER": "root:secret",
            "ETCDCTL_COMMAND_TIMEOUT": f"{timeout_s}s",
            "SETTINGS_FILE": str(directory / "settings.cache"),
        }
        command = [sys.executable, "-m", "uvicorn", "service:app", "--no-access-log", *options]
        self.process = subprocess.Popen(
            command, cwd=EXAMPLE, env=os.environ | variables, start_new_session=True
        )

    def request(self, method, path):
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=WAIT_S)) as connection:
            connection.request(method, path)
            return json.load(connection.getresponse())

    def close(self):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def status(service):
    with suppress(ConnectionError):
        return service.request("GET", "/status")
    return {}


def eventually(condition):
    return wait_until(condition, timeout_s=WAIT_S)


@pytest.mark.timeout(600)
def test_workers_share_settings_a_scheduler_and_jobs_and_shut_down_cleanly(capfd, tmp_path):
    with (
        petcd.Server(tls=True, users={"root": "secret"}) as server,
        server.client(namespace="shop/", timeout=WAIT_S) as client,
        closing(Service(server, 1, tmp_path)) as first,
        ExitStack() as stack,
    ):

        def candidates():
            found = sorted(client.range(prefix="scheduler/"), key=lambda kv: kv.create_revision)
            return [int(re.findall(r"\d+", kv.value)[-1]) for kv in found]

        eventually(lambda: status(first).get("is_scheduler"))
        service = stack.enter_context(closing(Service(server, 2, tmp_path)))
        eventually(lambda: len(candidates()) == 3)
        _, *followers = candidates()
        client["config/app"] = '{"title": "Sales", "interval": 0.5}'
        eventually(lambda: status(first)["title"] == status(service).get("title") == "Sales")
        assert not status(service)["is_scheduler"]

        first.process.terminate()
        first.process.wait(WAIT_S)
        assert candidates() == followers
        client.delete("reports/summary")
        eventually(lambda: service.request("GET", "/reports/summary") == "Sales, attempt 1")

        with client.lock("building/slow", ttl=WAIT_S):  # Keeps the job running.
            service.request("POST", "/reports/slow")
            eventually(lambda: len(client.range(prefix="building/slow/")) == 2)
            service.process.terminate()
            eventually(lambda: not candidates())
        assert service.process.wait(WAIT_S) == 0
        assert client["reports/slow"] == "Sales, attempt 1"
        assert "slow" not in [kv.value for kv in client.range(prefix="jobs/jobs/")]
        assert not client.range(prefix="jobs/claims/") and not client.range(prefix="building/")
    log = capfd.readouterr().err
    assert "Traceback" not in log, log


@pytest.mark.timeout(600)
def test_a_worker_starts_with_the_last_good_settings_during_an_outage(tmp_path):
    with petcd.Server(tls=True, users={"root": "secret"}) as server:
        with (
            server.client(namespace="shop/", timeout=WAIT_S) as client,
            closing(Service(server, 1, tmp_path)) as service,
        ):
            client["config/app"] = '{"title": "Sales"}'
            eventually(lambda: status(service).get("title") == "Sales")
            client["config/app"] = '{"title": "Costs", "interval": -1}'
            eventually(lambda: status(service)["states"]["settings"] == "recovering")
            assert not status(service)["is_stale"]
            service.process.terminate()
            service.process.wait(WAIT_S)
        down = SimpleNamespace(endpoint=f"https://127.0.0.1:{free_port()}", ca=server.ca)
        with closing(Service(down, 1, tmp_path, timeout_s=0.5)) as service:
            eventually(lambda: status(service))
            assert (status(service)["title"], status(service)["is_stale"]) == ("Sales", True)
