"""The clients with very long timeouts, and on connections that run out of stream IDs."""

import asyncio
import inspect
import math
import threading
from collections.abc import Iterator

import pytest

import petcd
from petcd.client.aio.io import Io as AsyncIo
from petcd.client.blocking.io import Io
from petcd.compat import etcd3
from petcd.transport.http2.client import SID_MAX

# Just beyond 32-bit milliseconds, 64-bit nanoseconds and a float's microseconds.
LONG_S = (2**31 / 1000 + 1, 1e10, 1e308, math.inf)
VALUES = {"key": "k", "value": "v", "ttl": 60, "prefix": "k"}


@pytest.fixture(scope="module")
def server() -> Iterator[petcd.Server]:
    with petcd.Server(tls=True) as started:  # With TLS, the blocking client always uses `poll`.
        yield started


def methods_with_a_timeout() -> Iterator[tuple[str, dict[str, object]]]:
    for name, method in inspect.getmembers(petcd.Client, inspect.isfunction):
        parameters = list(inspect.signature(method).parameters.values())[1:]
        needed = [each.name for each in parameters if each.default is each.empty]
        needed += [each.name for each in parameters if each.name in ("key", "value")]
        needed = needed or [each.name for each in parameters if each.name == "prefix"]
        is_simple = VALUES.keys() >= set(needed) and not name.startswith("_")
        if is_simple and any(each.name == "timeout" for each in parameters):
            yield name, {each: VALUES[each] for each in needed}


@pytest.mark.parametrize("timeout", LONG_S)
def test_every_request_accepts_a_long_timeout(server: petcd.Server, timeout: float) -> None:
    called = []
    with server.client(timeout=timeout) as client:
        for name, arguments in methods_with_a_timeout():
            result = getattr(client, name)(**arguments, timeout=timeout)
            called.append(list(result) if inspect.isgenerator(result) else result)
    assert len(called) >= 5


@pytest.mark.parametrize("timeout", LONG_S)
def test_waiting_calls_accept_a_long_timeout(server: petcd.Server, timeout: float) -> None:
    old = etcd3.client(endpoints=server.endpoints, ca_cert=server.ca, timeout=timeout)
    with old, server.client(timeout=timeout) as client, client.watch("k") as watch:
        held, lock = client.lock("lock"), client.lock("lock")
        held.acquire()
        for wait, end in (
            (lambda: watch.next(timeout=timeout), lambda: client.put("k", "v")),
            (lambda: client.queue("q").pull(timeout), lambda: client.queue("q").push("job")),
            (lambda: lock.acquire(timeout=timeout), held.release),
            (lambda: old.watch_once("k", timeout, start_revision=1), lambda: None),
        ):
            timer = threading.Timer(0.05, end)
            timer.start()
            assert wait()
            timer.join()
        lock.release()


@pytest.mark.parametrize("timeout", LONG_S)
def test_the_asyncio_client_accepts_a_long_timeout(server: petcd.Server, timeout: float) -> None:
    async def main() -> None:
        tls = petcd.Tls(ca=server.ca)
        client = petcd.AsyncClient(server.endpoints, tls=tls, timeout=timeout)
        async with client, client.lease(60), client.watch("k") as watch:
            await client.put("k", "v")
            assert await watch.next(timeout=timeout)

    asyncio.run(main())


@pytest.mark.parametrize("ids", [1, 2, 3])
def test_the_blocking_client_replaces_an_exhausted_connection(server, monkeypatch, ids) -> None:
    connect = Io.connect

    def nearly_exhausted(*arguments):
        connection = connect(*arguments)
        connection.engine.next_id = SID_MAX - 2 * (ids - 1)
        return connection

    monkeypatch.setattr(Io, "connect", nearly_exhausted)
    with server.client() as client:
        for _ in range(4):
            version = client.put("k", "v", previous=True).previous
            assert client.get("k").version == (version.version + 1 if version else 1)
            stream = client._calls.channel.stream(b"/etcdserverpb.Maintenance/Snapshot")
            stream.send(b"", last=True)
            assert stream.receive(10)
            stream.cancel()


def test_the_asyncio_client_replaces_an_exhausted_connection(server, monkeypatch) -> None:
    connect = AsyncIo.connect

    async def nearly_exhausted(*arguments):
        connection = await connect(*arguments)
        connection.engine.next_id = SID_MAX - 2 * 2
        return connection

    async def main() -> None:
        client = petcd.AsyncClient(server.endpoints, tls=petcd.Tls(ca=server.ca), timeout=30)
        async with client, client.watch("many") as watch:
            await asyncio.gather(*(client.put("many", "v") for _ in range(8)))
            assert all([await watch.next(timeout=30) for _ in range(8)])
            assert (await client.get("many")).version == 8
            for _ in range(4):
                stream = await client._calls.channel.stream(b"/etcdserverpb.Maintenance/Snapshot")
                stream.send(b"", last=True)
                assert await stream.receive(10)
                stream.cancel()

    monkeypatch.setattr(AsyncIo, "connect", nearly_exhausted)
    asyncio.run(main())
