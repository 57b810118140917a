"""Runs a case at two sizes, and reads its requests and bytes from the server's metrics."""

import asyncio
import urllib.request
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, NamedTuple
from uuid import uuid4

import petcd
from testkit.servers import Server

FACTOR, GROWTH_MAX = 10, 1.5
TTL_S = 3600
"""So long that no lease is renewed or expires during a case."""
TIMEOUT_S = 120
REQUESTS = ("grpc_server_msg_received_total",)
BYTES = tuple(f"etcd_network_client_grpc_{way}_bytes_total" for way in ("sent", "received"))


class Cost(NamedTuple):
    """The cost of one operation. Requests include the messages that clients send on streams."""

    requests: float
    bytes: float
    server_ms: float


class Trial:
    """One run of a case, in a namespace of its own."""

    def __init__(self, server: Server, stack: AsyncExitStack) -> None:
        self.stack = stack
        self.cost = Cost(0, 0, 0)
        self._server = server
        self._namespace = f"{uuid4().hex[:8]}/"
        self.client = self.new_client()

    def new_client(self, codec: petcd.Codec[Any] = petcd.TEXT) -> petcd.AsyncClient[Any]:
        """Return a client that is closed after the trial."""
        endpoint = f"127.0.0.1:{self._server.port}"
        client = petcd.AsyncClient(
            endpoint, codec=codec, namespace=self._namespace, timeout=TIMEOUT_S
        )
        self.stack.push_async_callback(client.close)
        return client

    @asynccontextmanager
    async def measuring(self, operations: int) -> AsyncIterator[None]:
        """Record the cost of the block, divided by `operations`."""
        before = await asyncio.to_thread(self._totals)
        yield
        after = await asyncio.to_thread(self._totals)
        self.cost = Cost(*((b - a) / operations for a, b in zip(before, after, strict=True)))

    def _totals(self) -> Cost:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{self._server.port}/metrics", None, TIMEOUT_S) as page:
            lines = page.read().decode().splitlines()
        requests, size = (
            sum(float(line.split()[-1]) for line in lines if line.startswith(names))
            for names in (REQUESTS, BYTES)
        )
        return Cost(requests, size, self._server.usage().cpu_s * 1000)


class Case(NamedTuple):
    """A use of a recipe. `size` is the usual number of `what`, and `small` the one for CI."""

    run: Callable[[Trial, int], Awaitable[None]]
    what: str
    size: int
    small: int
    is_race: bool = False
    """Whether the counts depend on timing, so that no test can check them."""
    grows_on_etcd: bool = False
    """Whether the size is a number of running jobs, whose claims a worker has to read on etcd."""


async def measure(server: Server, case: Case, size: int) -> Cost:
    """Run `case` once, and delete its keys."""
    async with AsyncExitStack() as stack:
        trial = Trial(server, stack)
        stack.push_async_callback(trial.client.delete, prefix="")
        await case.run(trial, size)
    assert trial.cost.requests and trial.cost.bytes, "the server's metrics counted nothing"
    return trial.cost


def has_grown(usual: Cost, large: Cost) -> bool:
    """Return whether requests or bytes grew by more than half."""
    return large.requests > GROWTH_MAX * usual.requests or large.bytes > GROWTH_MAX * usual.bytes
