"""Recipes in the workers of a real gunicorn that preloads the application and recycles workers."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind

EXAMPLE = Path(__file__).resolve().parents[2] / "examples" / "gunicorn_scheduler"
WAIT_S = 60
APP = """
import atexit, contextlib, json, os
import petcd

# The master process enters these blocks. Each worker inherits them, and leaves them when it exits.
stack = contextlib.ExitStack()
atexit.register(stack.close)
client = stack.enter_context(petcd.Client(os.environ["ETCDCTL_ENDPOINTS"], timeout=30))
stack.enter_context(client.lock("master", ttl=300))
stack.enter_context(client.registry().register("app", "master:80", ttl=300))
config = stack.enter_context(client.cache(prefix="config/"))
balancer = stack.enter_context(client.registry().balancer("web"))

def app(environ, start_response):
    with client.lock("requests", ttl=300):
        client["count"] = str(int(client["count"]) + 1)
    start_response("200 OK", [])
    seen = [config["config/colour"], balancer.pick().address]
    return [json.dumps([os.getpid(), seen]).encode()]
"""


@pytest.fixture(params=["petcd", "etcd-3.7"])
def client(request) -> Iterator[petcd.Client[str]]:
    kind = "petcd" if request.param == "petcd" else etcd_kind("3.7")
    with contextlib.closing(Server(kind, "--unsafe-no-fsync")) as server:
        asyncio.run(server.start())
        with petcd.Client(f"127.0.0.1:{server.port}", timeout=30) as connected:
            yield connected


@contextlib.contextmanager
def gunicorn(directory: Path, client, home: Path) -> Iterator[Callable[[], str]]:
    """Runs `app:app` in two workers that exit after 3 requests. Yields a function for a request."""
    address = f"127.0.0.1:{free_port()}"
    options = ["--preload", "--workers=2", "--max-requests=3", f"--bind={address}"]
    environment = {"ETCDCTL_ENDPOINTS": client.endpoints[0], "JOB_INTERVAL": "0.02"}
    environment |= {"HOME": str(home), "XDG_RUNTIME_DIR": str(home)}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def request() -> str:
        with opener.open(f"http://{address}/", timeout=WAIT_S) as response:
            return response.read().decode()

    log = home / "gunicorn.log"
    command = [sys.executable, "-m", "gunicorn", *options, "app:app"]
    with open(log, "w") as output:
        master = subprocess.Popen(
            command, cwd=directory, env=os.environ | environment, stderr=output
        )
    try:
        wait_until(lambda: "Listening at" in log.read_text() or master.poll() is not None)
        yield request
    finally:
        master.terminate()
        master.wait(WAIT_S)
        print(log.read_text())
    assert "Autorestarting worker" in log.read_text() and "Traceback" not in log.read_text()


def test_workers_see_updates_and_leave_the_master_its_lock(client, tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(APP)
    workers: list[int] = []

    def set_colour(colour: str) -> None:
        client["config/colour"] = colour
        client["services/web/a"] = json.dumps({"Addr": f"{colour}:80"})

    def shows(colour: str) -> bool:
        worker, seen = json.loads(request())
        workers.append(worker)
        return seen == [colour, f"{colour}:80"]

    client["count"] = "0"
    set_colour("blue")
    with gunicorn(tmp_path, client, tmp_path) as request:
        assert shows("blue")
        (held,) = client.range(prefix="master/")
        for colour in ("red", "green", "white"):
            set_colour(colour)
            wait_until(lambda colour=colour: shows(colour))
        # A worker that was forked before an update has seen the update, and not only a new worker.
        for number in range(100):
            set_colour(f"grey{number}")
            known = set(workers)
            time.sleep(0.05)
            if shows(f"grey{number}") and workers[-1] in known and len(set(workers)) > 5:
                break
        else:
            pytest.fail("the caches of running workers are stale")
        assert [kv.key for kv in client.range(prefix="master/")] == [held.key]
        assert client.registry().discover("app") and int(client["count"]) == len(workers)
    assert not client.range(prefix="master/") and not client.leases.list()


def test_the_scheduler_example_runs_in_one_worker_at_a_time(client, tmp_path: Path) -> None:
    start = client.put("start", "").revision
    runners = set()

    def has_moved_twice() -> bool:
        request()
        if run := client.get("example/last-run"):
            runners.add(run.value.split()[0])
        return len(runners) >= 3

    with gunicorn(EXAMPLE, client, tmp_path) as request:
        wait_until(has_moved_twice)
    assert not client.range(prefix="example/scheduler/") and not client.leases.list()
    last = client.get("example/last-run")
    runs = []
    with client.watch("example/last-run", revision=start) as events:
        while len(runs) < last.version:
            process, token = next(events).value.split()
            runs.append((int(token), process))
    assert runs == sorted(runs), "the terms of two workers overlap"
    assert len(dict(runs)) == len(set(runs)), "two workers had one token"
