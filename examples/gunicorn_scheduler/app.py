"""A web application with a periodic job that runs in exactly one of its workers, on any host.

Usage, in this directory: ETCDCTL_ENDPOINTS=localhost:2379 gunicorn --preload --workers 4 app:app

`gunicorn.conf.py` starts and stops `scheduler` in each worker.
"""

import os
from collections.abc import Callable
from typing import Any

import petcd

INTERVAL_S = float(os.environ.get("JOB_INTERVAL", "1"))

client = petcd.Client(os.environ.get("ETCDCTL_ENDPOINTS", "localhost:2379"))


@client.singleton("example/scheduler", ttl=5)
def scheduler(leadership: petcd.Leadership) -> None:
    """Run the job until this worker exits or loses leadership."""
    while not leadership.wait(INTERVAL_S):
        # With the guard, the write fails if another worker has become the leader in the meantime.
        record = petcd.Put("example/last-run", f"{os.getpid()} {leadership.token}")
        client.transaction(when=[leadership.guard], then=[record])


def app(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    """Report which worker handles the request, and which worker ran the job last."""
    last = client.get("example/last-run")
    runner = "no worker" if last is None else f"worker {last.value.split()[0]}"
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [f"worker {os.getpid()}: {runner} ran the job last\n".encode()]
