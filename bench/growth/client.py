"""A client that calls any RPC or HTTP route by name, and counts the bytes of the responses."""

import asyncio
import base64
import http.client
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any

from bench.h2load import LoadFailed
from petcd.wire.kv import PutRequest, RangeRequest, RequestOp
from petcd.wire.rpcs import RPCS, UNARY
from petcd.wire.watch import WatchCancelRequest, WatchCreateRequest, WatchResponse
from testkit.connection import Connection, literal

BY_NAME = {path.decode().rpartition(".")[2]: rpc for path, rpc in RPCS.items()}
"""The RPCs, by names such as `KV/Range`."""
CALLERS = 25
PUTS_PER_TXN = 100


def prefix(key: bytes) -> dict[str, Any]:
    """Return the request fields that select the keys that start with `key`."""
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])}


def put_op(key: bytes, lease: int = 0) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key, value=b"value", lease=lease))


def range_op(**fields: Any) -> RequestOp:
    return RequestOp(request_range=RangeRequest(**fields))


async def for_each(numbers: Iterable[int], work: Callable[[int], Awaitable[object]]) -> None:
    """Await `work` for each number, with `CALLERS` calls at a time."""
    remaining = iter(numbers)

    async def caller() -> None:
        for number in remaining:
            await work(number)

    await asyncio.gather(*(caller() for _ in range(CALLERS)))


@dataclass
class Traffic:
    """What the clients of one member have requested and received."""

    response_bytes: int = 0
    rpcs: set[str] = field(default_factory=set)
    routes: set[tuple[str, str]] = field(default_factory=set)  # HTTP method and path


class Client:
    """One gRPC connection. A failed request raises GrpcError or LoadFailed."""

    def __init__(self, connection: Connection, port: int, traffic: Traffic) -> None:
        self.connection = connection
        self.traffic = traffic
        self._port = port
        self._user = self._token = ""

    async def log_in(self, user: str) -> None:
        """Log in as `user`, whose password is the user's name."""
        self.connection.metadata = b""
        response = await self.call("Auth/Authenticate", name=user, password=user)
        self._user, self._token = user, response.token
        self.connection.metadata = literal(b"token", self._token.encode())

    async def stay_logged_in(self, user: str) -> Stream:
        """Log in, and return a watch stream, which keeps the token from expiring."""
        await self.log_in(user)
        stream = Stream(self)
        await stream.watch(key=b"/watched")
        return stream

    async def call(self, method: str, /, **fields: Any) -> Any:
        """Send one request. Return the response, or None when a stream of responses has ended."""
        rpc = BY_NAME[method]
        if rpc.kind != UNARY:
            stream = Stream(self, method)
            stream.send(is_last=True, **fields)
            while await stream.receive() is not None:
                pass
            return None
        self.traffic.rpcs.add(method)
        body = await self.connection.call(rpc.path.decode(), rpc.request(**fields).encode())
        self.traffic.response_bytes += len(body)
        return rpc.response.decode(body)

    async def first_response(self, method: str, /, **fields: Any) -> None:
        """Open a stream that never ends, and cancel it after its first response."""
        with closing(Stream(self, method)) as stream:
            stream.send(is_last=True, **fields)
            await stream.receive()

    async def put(self, key: bytes, lease: int = 0) -> int:
        """Write a key, and return the new revision."""
        response = await self.call("KV/Put", key=key, value=b"value", lease=lease)
        return int(response.header.revision)

    async def put_all(self, keys: list[bytes], lease: int = 0, per_txn: int = PUTS_PER_TXN) -> None:
        async def write(first: int) -> None:
            puts = [put_op(key, lease) for key in keys[first : first + per_txn]]
            await self.connection.call(txn.path.decode(), txn.request(success=puts).encode())

        txn = BY_NAME["KV/Txn"]
        await for_each(range(0, len(keys), per_txn), write)

    def authorization(self, path: str) -> str:
        """Return the Authorization header for `path`. The v2 API accepts no tokens."""
        basic = base64.b64encode(f"{self._user}:{self._user}".encode()).decode()
        return f"Basic {basic}" if path.startswith("/v2/") else self._token

    async def http(self, method: str, path: str, body: str = "", *, error: int = 0) -> None:
        """Send an HTTP request on a new connection. `error` is the status, if it must fail."""
        headers = {"Authorization": self.authorization(path), "Content-Type": "application/json"}

        def exchange() -> tuple[int, bytes]:
            with closing(http.client.HTTPConnection("127.0.0.1", self._port, 60)) as connection:
                connection.request(method, path, body or None, headers)
                response = connection.getresponse()
                return response.status, response.read()

        status, content = await asyncio.to_thread(exchange)
        if (status if status >= 400 else 0) != error:
            raise LoadFailed(f"{method} {path} returned status {status}: {content[:200]!r}")
        self.traffic.routes.add((method, path.partition("?")[0]))
        self.traffic.response_bytes += len(content)


class Stream:
    """A streaming call. Responses are queued by their watch ID, which is 0 for other RPCs."""

    def __init__(self, client: Client, method: str = "Watch/Watch") -> None:
        client.traffic.rpcs.add(method)
        self._traffic = client.traffic
        self._rpc = BY_NAME[method]
        self._queues: dict[int, asyncio.Queue[Any]] = defaultdict(asyncio.Queue)
        self._status = self._last_watch_id = 0
        self._call = client.connection.open_stream(self._rpc.path.decode(), self._queue, self._end)

    def _queue(self, body: bytes) -> None:
        self._traffic.response_bytes += len(body)
        response = self._rpc.response.decode(body)
        watch_id = response.watch_id if isinstance(response, WatchResponse) else 0
        self._queues[watch_id].put_nowait(response)

    def _end(self, status: int, body: bytes) -> None:
        self._status = status
        for queue in self._queues.values():
            queue.put_nowait(None)

    def send(self, *, is_last: bool = False, **fields: Any) -> None:
        self._call.send(self._rpc.request(**fields).encode(), is_last)

    async def receive(self, watch_id: int = 0) -> Any:
        """Return the next response, or None at the end of the stream."""
        response = None if self._status else await self._queues[watch_id].get()
        if self._status:
            raise LoadFailed(f"{self._rpc.name} ended with gRPC status {self._status}")
        return response

    async def watch(self, **fields: Any) -> int:
        """Create a watch, and return its ID."""
        watch_id = self._last_watch_id = self._last_watch_id + 1
        self.send(create_request=WatchCreateRequest(watch_id=watch_id, **fields))
        await self.receive(watch_id)
        return watch_id

    async def finish_watch(self, watch_id: int) -> None:
        """Wait for the first events of a watch, and cancel the watch."""
        response = await self.receive(watch_id)
        if not response.events:
            raise LoadFailed(f"a watch received no events: {response}")
        self.send(cancel_request=WatchCancelRequest(watch_id=watch_id))

    def close(self) -> None:
        self._call.cancel()
