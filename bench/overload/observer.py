"""A well-behaved client that measures a cluster while another client overloads it.

The observer is a separate process, so that the load generator cannot delay it. It does the
following until its standard input closes, and then prints an `Observed` as JSON:

* It reads one key from each member, serializably. A *stall* is the CPU time that the member used
  while one such read waited. For petcd that is the event loop's thread, and for etcd all threads.
* It sends a put to the leader at a fixed rate, without waiting for earlier responses.
* It keeps a lease with the shortest possible TTL alive.
* It samples the anonymous memory of each member.
"""

import asyncio
import contextlib
import json
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path

import uvloop

from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
)
from testkit.connection import Connection, GrpcError, connect
from testkit.requests import LEASE_GRANT, LEASE_KEEP_ALIVE, PUT, RANGE, one_put, one_range

PERIOD_S = 0.005
RENEWAL_PERIOD_S = 0.5
LEASE_TTL_S = 2
MEMORY_PERIOD_S = 0.02
LAST_RESPONSES_S = 30.0


@dataclass
class Observed:
    """The observer's results. Times are in seconds."""

    stall_s: float = 0.0
    get_max_s: float = 0.0
    put_p99_s: float = 0.0
    put_max_s: float = 0.0
    failed_calls: int = 0
    is_lease_lost: bool = False
    memory_growth_bytes: int = 0


def cpu_s(pid: int, is_one_thread: bool) -> float:
    """Return the CPU time of a process or of its main thread, or 0 if it has exited."""
    try:
        if is_one_thread:
            return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9
        return time.clock_gettime(~pid << 3 | 2)  # the result of clock_getcpuclockid(3)
    except OSError:
        return 0.0


def anonymous_bytes(pid: int) -> int:
    """Return the resident anonymous memory of a process, or 0 if it has exited."""
    with contextlib.suppress(OSError, IndexError):
        return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) << 10
    return 0


class Observer:
    """Runs the observer's calls until `stop` is set."""

    def __init__(self, is_petcd: bool) -> None:
        self.found = Observed()
        self.stop = asyncio.Event()
        self._is_petcd = is_petcd

    async def read(self, connection: Connection, pid: int) -> None:
        found, body = self.found, one_range(serializable=True)
        while not self.stop.is_set() and not connection.closed.done():
            began_s, used_s = time.perf_counter(), cpu_s(pid, self._is_petcd)
            await self._call(connection, RANGE, body)
            found.stall_s = max(found.stall_s, cpu_s(pid, self._is_petcd) - used_s)
            found.get_max_s = max(found.get_max_s, time.perf_counter() - began_s)
            await asyncio.sleep(PERIOD_S)

    async def write(self, connection: Connection) -> None:
        puts = []
        while not self.stop.is_set():
            puts.append(asyncio.create_task(self._call(connection, PUT, one_put(b"v"))))
            await asyncio.sleep(PERIOD_S)
        waits_s = sorted(await asyncio.gather(*puts))
        self.found.put_p99_s = waits_s[len(waits_s) * 99 // 100]
        self.found.put_max_s = waits_s[-1]

    async def renew(self, connection: Connection, lease_id: int) -> None:
        def renewed(message: bytes) -> None:
            self.found.is_lease_lost |= LeaseKeepAliveResponse.decode(message).TTL <= 0

        def ended(status: int, message: bytes) -> None:
            self.found.failed_calls += 1
            streams.append(connection.open_stream(LEASE_KEEP_ALIVE, renewed, ended))

        streams = [connection.open_stream(LEASE_KEEP_ALIVE, renewed, ended)]
        while True:
            is_last = self.stop.is_set()
            streams[-1].send(LeaseKeepAliveRequest(ID=lease_id).encode())
            await asyncio.sleep(RENEWAL_PERIOD_S)
            if is_last:
                return

    async def sample_memory(self, pid: int) -> None:
        found, before = self.found, anonymous_bytes(pid)
        while not self.stop.is_set():
            growth = anonymous_bytes(pid) - before
            found.memory_growth_bytes = max(found.memory_growth_bytes, growth)
            await asyncio.sleep(MEMORY_PERIOD_S)

    async def _call(self, connection: Connection, path: str, body: bytes) -> float:
        began_s = time.perf_counter()
        try:
            async with asyncio.timeout(LAST_RESPONSES_S):
                await connection.call(path, body)
        except GrpcError, TimeoutError:
            self.found.failed_calls += 1
        return time.perf_counter() - began_s


async def main(is_petcd: bool, members: list[tuple[int, int]]) -> None:
    """Observe the `members`, given as (client port, pid) with the leader first."""
    observer, leader_port = Observer(is_petcd), members[0][0]
    asyncio.get_running_loop().add_reader(sys.stdin, observer.stop.set)
    renewing = await connect(leader_port)
    granted = await renewing.call(LEASE_GRANT, LeaseGrantRequest(TTL=LEASE_TTL_S).encode())
    work = [
        observer.renew(renewing, LeaseGrantResponse.decode(granted).ID),
        observer.write(await connect(leader_port)),
    ]
    for port, pid in members:
        work += [observer.read(await connect(port), pid), observer.sample_memory(pid)]
    running = asyncio.gather(*work)
    await asyncio.sleep(0.1)
    print("ready", flush=True)
    await observer.stop.wait()
    asyncio.get_running_loop().remove_reader(sys.stdin)
    await running
    print(json.dumps(asdict(observer.found)), flush=True)


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1] == "petcd", json.loads(sys.argv[2])))
