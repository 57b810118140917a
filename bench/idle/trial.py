"""Measures one idle cluster, in a child process that has its own network namespace.

The namespace's loopback interface carries only the cluster's packets, so its counter includes
headers, acknowledgements and short connections. A wake-up is a voluntary context switch of any
thread. Disk writes are the pages that the members dirty, without the file system's journal.

A continuous backup adds about three linearizable reads per second on each member, and renames one
empty file about once per second.
"""

import asyncio
import json
import re
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from testkit.clusters import Cluster, fresh_members
from testkit.servers import ROOT, ServerFailed

SETTLE_S = 12.0  # for the first probes, snapshot and hash


class Trial(NamedTuple):
    """The cluster to measure. `program` replaces the default command of `kind`, unless it is ""."""

    kind: str
    program: str
    members: int
    has_backup: bool
    duration_s: float


class Cost(NamedTuple):
    """What all members of a cluster use together."""

    network_bytes: float
    cpu_s: float
    wakeups: float
    disk_bytes: float


async def cost_per_second(trial: Trial) -> Cost:
    """Run a trial. Raises ServerFailed and OSError."""
    command = ["unshare", "--map-root-user", "--net", sys.executable, "-m", __name__]
    child = await asyncio.create_subprocess_exec(
        *command, json.dumps(trial), cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    output, errors = await child.communicate()
    if child.returncode:
        raise ServerFailed(errors.decode(errors="replace").strip().rpartition("\n")[2])
    return Cost(*json.loads(output))


def _counter(file: Path, name: str) -> int:
    found = re.search(rf"^\s*{name}:\s*(\d+)", file.read_text(), re.MULTILINE)
    if found is None:
        raise ServerFailed(f"{file} has no counter {name}")
    return int(found[1])


def _wakeups(pid: int) -> int:
    count = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # The thread has exited.
            count += _counter(thread / "status", "voluntary_ctxt_switches")
    return count


def _totals(pids: list[int]) -> Cost:
    return Cost(
        network_bytes=_counter(Path("/proc/net/dev"), "lo"),
        cpu_s=sum(time.clock_gettime(~pid << 3 | 2) for pid in pids),  # clock_getcpuclockid(3)
        wakeups=sum(map(_wakeups, pids)),
        disk_bytes=sum(_counter(Path(f"/proc/{pid}/io"), "write_bytes") for pid in pids),
    )


async def _measure(trial: Trial) -> Cost:
    members = fresh_members([trial.kind] * trial.members)
    for member in members:
        member.program = [trial.program] if trial.program else []
        if trial.has_backup:
            member.flags += ("--backup-dir", str(member.folder / "backup"))
    with closing(Cluster(members)) as cluster:
        await cluster.start()
        await asyncio.sleep(SETTLE_S)
        pids = [member.process.pid for member in members if member.process]
        before, began_s = _totals(pids), time.monotonic()
        await asyncio.sleep(trial.duration_s)
        after, span_s = _totals(pids), time.monotonic() - began_s
        await cluster.wait_healthy(SETTLE_S)
    return Cost(*((end - start) / span_s for start, end in zip(before, after, strict=True)))


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    print(json.dumps(asyncio.run(_measure(Trial(*json.loads(sys.argv[1]))))))
