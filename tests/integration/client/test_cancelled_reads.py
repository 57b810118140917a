"""Only workers send the read-only transactions that crash etcd before 3.5.7 when they time out.

The fast tests use etcd 3.5.1, which has that bug.
"""

import asyncio
import contextlib
from collections.abc import Iterator
from types import SimpleNamespace

import grpc
import pytest

import petcd
from petcd.client import methods
from petcd.wire.kv import TxnRequest
from tests.support.clients.watched_client import WatchedClient
from tests.support.comparison.peers import Peer, start


async def listed(jobs) -> list:
    return [job async for job in jobs]


async def entered(queue, call) -> None:
    async with queue:
        await call(queue)


async def subscribe_to_expired(client: petcd.AsyncClient) -> None:
    async with client.topic("expired") as topic:
        position, *_ = [await topic.publish("") for _ in range(3)]
        await client.delete(prefix="expired/messages/")
        receiving = asyncio.create_task(anext(topic.subscribe(after=position)))
        while not client._watches._feeds and not receiving.done():
            await asyncio.sleep(0.01)
        await topic.publish("")
        assert (await receiving).skipped == 2


CALLS = {
    "push": lambda queue: queue.push("job"),
    "size": lambda queue: queue.size(),
    "counts": lambda queue: queue.counts(),
    "jobs": lambda queue: listed(queue.jobs()),
    "purge": lambda queue: queue.purge("delayed"),
}
USES = {
    **{f"queue {x}": lambda c, x=x: entered(c.queue("q"), CALLS[x]) for x in CALLS},
    **{
        f"group {x}": lambda c, x=x: entered(c.topic("t").group("g", after=0), CALLS[x])
        for x in CALLS
    },
    "compacted subscriber": lambda client: anext(client.topic("t").subscribe(after=10)),
    "expired subscriber": subscribe_to_expired,
}


@pytest.fixture(scope="module")
def peer() -> Iterator[Peer]:
    with contextlib.closing(start("etcd", "--unsafe-no-fsync")) as started:
        with petcd.Client(f"127.0.0.1:{started.server.port}", timeout=60) as client:
            client.queue("q").push("job", delay=600)
            client.topic("t").publish("message")
            for batch in range(20):
                puts = [petcd.Put(f"t/messages/{batch:016x}-{n}", "x" * 1000) for n in range(100)]
                client.transaction(then=puts)
            client.compact(client.topic("t").publish("message"))
        yield started


@pytest.mark.parametrize("use", USES)
def test_a_read_that_times_out_does_not_crash_etcd(peer: Peer, use: str) -> None:
    reads = []

    async def record(call, send):
        reads.extend([call] if call.reads else [])
        return await send()

    async def main() -> None:
        server = SimpleNamespace(endpoint=f"127.0.0.1:{peer.server.port}")
        async with asyncio.timeout(120), WatchedClient(server) as client:
            client.calls.timeout_s, client.calls.hook = 60, record
            await USES[use](client)

    asyncio.run(main())
    assert reads
    for request in [call.request for call in reads if call.path == methods.TXN]:
        for step in range(1, 50):
            with contextlib.suppress(grpc.RpcError):
                peer.channel.unary_unary("/etcdserverpb.KV/Txn")(request, step * 0.0002)
        assert peer.server.process.poll() is None
        # A timeout rarely occurs during a short read, so also check the request itself.
        decoded = TxnRequest.decode(request)
        assert all(x.request_range.count_only for x in (*decoded.success, *decoded.failure))
