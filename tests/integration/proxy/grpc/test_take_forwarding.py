"""Take through the gRPC proxy."""

import asyncio
from types import SimpleNamespace

import petcd
from petcd.transport.grpc_status import UNIMPLEMENTED
from petcd.wire.kv import Compare, PutRequest, RangeRequest, RangeResponse, RequestOp
from petcd.wire.take import Signal, TakeRequest, TakeResponse

TAKE, RANGE = b"/petcd.Claims/Take", b"/etcdserverpb.KV/Range"


async def ended(engine, path, request):
    call, has_ended = engine.unary(path, request.encode()), asyncio.Event()
    call.on_end = has_ended.set
    await has_ended.wait()
    return call


def test_a_call_stays_in_the_namespace_and_evicts_the_cached_key(world):
    async def main():
        async with (
            petcd.Server() as server,
            server.client() as direct,
            direct.lease(60) as lease,
            world.grpc_proxying([SimpleNamespace(url=server.endpoint)], namespace=b"n/") as proxy,
            world.grpc_client(proxy) as engine,
        ):

            async def take(**fields):
                request = TakeRequest(
                    source_prefix=b"j/",
                    source_end=b"j/5",
                    claim_prefix=b"c/",
                    lease=lease.id,
                    compare=[Compare(key=b"j/7", version=1)],
                    success=[RequestOp(request_put=PutRequest(key=b"m"))],
                    failure=[RequestOp(request_range=RangeRequest(key=b"j/7"))],
                    signals=[Signal(key=b"s")],
                    **fields,
                )
                return TakeResponse.decode((await ended(engine, TAKE, request)).messages[0])

            async def cached_version():
                call = await ended(engine, RANGE, RangeRequest(key=b"j/1", serializable=True))
                return RangeResponse.decode(call.messages[0]).kvs[0].version

            for key in ("j/0", "n/j/1", "n/j/7"):
                await direct.put(key, "v")
            assert await cached_version() == 1
            taken = await take()
            assert taken.kv.key == b"j/1" and await cached_version() == 2
            assert await direct.get("n/c/1") and await direct.get("n/m")
            waiting = asyncio.create_task(
                take(wait_ms=30_000, signal_revision=taken.kv.mod_revision)
            )
            await direct.put("n/s", "")
            empty = await asyncio.wait_for(waiting, 10)
            assert empty.kv is None and empty.responses[0].response_range.kvs[0].key == b"j/7"

    world.run(main())


def test_a_proxy_that_owns_keys_does_not_serve_take(world):
    async def main():
        async with (
            petcd.Server() as server,
            world.grpc_proxying(
                [SimpleNamespace(url=server.endpoint)], leasing_prefix="l/"
            ) as proxy,
            world.grpc_client(proxy) as engine,
        ):
            request = TakeRequest(source_prefix=b"j/", claim_prefix=b"c/", lease=1)
            assert (await ended(engine, TAKE, request)).status == UNIMPLEMENTED

    world.run(main())


def test_waiting_calls_delay_no_read_at_the_stream_limit_of_a_member(world):
    async def main():
        async with (
            petcd.Server(max_concurrent_streams=3) as server,
            world.grpc_proxying([SimpleNamespace(url=server.endpoint)]) as proxy,
            world.grpc_client(proxy) as engine,
        ):
            take = TakeRequest(source_prefix=b"j/", claim_prefix=b"c/", lease=1, wait_ms=30_000)
            waiting = [engine.unary(TAKE, take.encode()) for _ in range(10)]
            read = await asyncio.wait_for(ended(engine, RANGE, RangeRequest(key=b"k")), 20)
            assert read.status == 0 and all(call.status is None for call in waiting)

    world.run(main())
