"""Runs etcd's own `etcdctl check perf`, which writes at a fixed rate for one minute.

The workloads, in writes per second and clients, are s (150, 50), m (1,000, 200), l (8,000, 500) and
xl (15,000, 1,000).
"""

import re

from bench.h2load import LoadFailed, finished
from testkit.servers import Server, real_etcd

LOADS = ("s", "m", "l", "xl")
TIMEOUT_S = 120


async def check_perf(server: Server, load: str) -> dict[str, float]:
    """The writes a second that it reached and the slowest of them in seconds."""
    etcdctl = str(real_etcd() / "etcdctl")
    endpoint = f"http://127.0.0.1:{server.port}"
    command = [etcdctl, "--endpoints", endpoint, "check", "perf", "--load", load]
    output = await finished(command, TIMEOUT_S)
    throughput = re.search(r"Throughput[^\d]*([\d.]+) writes/s", output)
    slowest = re.search(r"Slowest request took[^\d]*([\d.]+)s", output)
    if throughput is None or slowest is None:
        raise LoadFailed(f"{server.kind}: unexpected output from check perf: {output[-200:]!r}")
    return {
        f"perf-{load}-writes": float(throughput.group(1)),
        f"perf-{load}-slowest": float(slowest.group(1)),
    }
