"""A workload that writes through etcd's Go client, with the client's own retries enabled.

The Go client resends a write after certain statuses, for example after DEADLINE_EXCEEDED that
arrives before the client's deadline. This workload provokes such retries: its deadlines are shorter
than most faults, and it has several endpoints, so the client retries without a backoff. Every value
is unique, so `duplicates` detects a write that was applied twice.

The Go program in `go_writer` only executes writes. This module chooses them and records them in the
history, using the same clock as all other clients.
"""

import asyncio
import contextlib
import itertools
import os
import random
import subprocess
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

from faults.outcomes import response_to
from faults.workload import POLL_S, Workload
from sim.check import history as h
from testkit.connection import connect
from testkit.go_programs import build_go_program
from testkit.ports import free_ports
from testkit.servers import (
    START_TIMEOUT_S,
    Server,
    ServerFailed,
    command_of,
    compiled,
)

SOURCE = Path(__file__).parent / "go_writer"
KEYS = tuple(b"go/%02d" % number for number in range(16))
CLIENTS = range(201, 217)
"""The client numbers in the history. Each client has one write in flight."""
TIMEOUT_MS_MIN, TIMEOUT_MS_MAX = 20, 120
PAUSE_S = 0.2
"""The average pause after an acknowledged write. After a failure a client only waits out its
timeout, so most writes are sent during faults, when deadlines expire."""
TXN_SHARE = 0.2
PROXY_ENDPOINTS = 3
"""How often the proxy's address is listed: with one endpoint, the client backs off for 25 ms."""


class GoClient(NamedTuple):
    """The built Go program, and whether it connects through petcd's gRPC proxy."""

    binary: Path
    through_proxy: bool = False


def build() -> Path:
    """Build the Go program and return its path. Raises GoUnavailable."""
    return build_go_program(SOURCE)


class GoWrites:
    """Sends writes to a running Go program and records them in the workload's history."""

    def __init__(self, workload: Workload, process: asyncio.subprocess.Process) -> None:
        assert process.stdin is not None and process.stdout is not None
        self._workload = workload
        self._requests, self._results = process.stdin, process.stdout
        self._ids = itertools.count(1)
        self._pending: dict[int, asyncio.Future[int]] = {}

    async def run(self) -> None:
        """Write until the workload stops. Raises ServerFailed if the Go program exits."""
        clients = asyncio.gather(*map(self._run_client, CLIENTS))
        clients.add_done_callback(lambda _: self._requests.close())
        try:
            async for line in self._results:
                write_id, revision = map(int, line.split())
                self._pending.pop(write_id).set_result(revision)
            if not clients.done():
                raise ServerFailed("the Go client exited before the end of the run")
            await clients
        finally:
            clients.cancel()

    async def _run_client(self, client: int) -> None:
        workload = self._workload
        rng = random.Random(f"{workload.seed} {client}")
        while not workload.enough.is_set():
            await workload.going.wait()
            keys = sorted(rng.sample(KEYS, 2 if rng.random() < TXN_SHARE else 1))
            puts = tuple(h.Put(key, workload.value()) for key in keys)
            timeout_ms = rng.randint(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX)
            deadline = workload.recorder.now() + timeout_ms / 1e3
            if await self._write(client, puts, timeout_ms):
                await workload.pause(PAUSE_S * rng.uniform(0.5, 1.5))
            else:
                await workload.pause(deadline - workload.recorder.now())

    async def _write(self, client: int, puts: tuple[h.Put, ...], timeout_ms: int) -> bool:
        """Send and record one write; return whether it was acknowledged."""
        recorder, write_id = self._workload.recorder, next(self._ids)
        request = h.Txn((), puts) if len(puts) > 1 else puts[0]
        # The Go client picks a member for each attempt, so every write is a session of its own.
        session = next(recorder.sessions)
        operation = recorder.history.begin(client, session, 0, recorder.now(), request)
        result: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._pending[write_id] = result
        pairs = b" ".join(put.key + b" " + put.value for put in puts)
        self._requests.write(b"%d %d %s\n" % (write_id, timeout_ms, pairs))
        if revision := await result:
            recorder.history.end(operation, recorder.now(), response_to(request), revision)
        return revision > 0


@contextlib.asynccontextmanager
async def go_workload(go: GoClient, workload: Workload) -> AsyncIterator[None]:
    """Add the Go client to a started workload, and stop its processes on exit."""
    async with contextlib.AsyncExitStack() as stack:
        endpoints = [f"127.0.0.1:{member.port}" for member in workload.members]
        if go.through_proxy:
            endpoints = [await _start_proxy(stack, workload.members)] * PROXY_ENDPOINTS
        process = await asyncio.create_subprocess_exec(
            go.binary, *endpoints, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        stack.push_async_callback(_kill, process)
        writes = asyncio.ensure_future(GoWrites(workload, process).run())
        stack.callback(writes.cancel)
        workload.writers.append(writes)
        yield


async def _start_proxy(stack: contextlib.AsyncExitStack, members: list[Server]) -> str:
    """Start `etcd grpc-proxy` in front of the members and return its address once it listens."""
    (port,) = free_ports(1)
    address = f"127.0.0.1:{port}"
    endpoints = ",".join(f"127.0.0.1:{member.port}" for member in members)
    env = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
    if compiled():
        env["PYTHONPATH"] = compiled()
    process = await asyncio.create_subprocess_exec(
        *command_of("petcd"),
        *("grpc-proxy", "start", "--endpoints", endpoints, "--listen-addr", address),
        env=env,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    stack.push_async_callback(_kill, process)
    deadline = time.monotonic() + START_TIMEOUT_S
    while process.returncode is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            (await connect(port)).close()
            return address
        await asyncio.sleep(POLL_S)
    raise ServerFailed(f"the gRPC proxy did not start on {address}")


async def _kill(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    await process.wait()


def counts(history: h.History) -> tuple[int, int]:
    """Return how many writes the Go client sent, and how many of them were acknowledged."""
    writes = [operation for operation in history.operations if operation.client in CLIENTS]
    return len(writes), sum(operation.response is not None for operation in writes)
