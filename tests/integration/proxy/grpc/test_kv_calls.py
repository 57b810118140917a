"""A gRPC proxy in front of petcd's server in memory: keys, namespaces, registration."""

import asyncio

import petcd
from petcd.client.errors import USER_EMPTY
from petcd.proxy.grpc.kv_calls import KV, NO_GREATER_REVISION, revision_of, writes_of
from petcd.transport.grpc_status import INVALID_ARGUMENT
from petcd.transport.router import UNARY, Method
from petcd.wire.header import ResponseHeader
from petcd.wire.health import HealthCheckResponse
from petcd.wire.kv import (
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    RequestOp,
    TxnRequest,
)


class Reached:
    """A member as `world.grpc_proxying` wants it."""

    def __init__(self, url):
        self.url = url


def client_of(proxy):
    host, port = proxy.address
    return petcd.AsyncClient(f"{host}:{port}")


def test_cached_reads_can_be_stale_but_include_writes_through_the_proxy(world):
    async def main():
        async with (
            petcd.Server() as server,
            petcd.AsyncClient(server.endpoint) as direct,
            world.grpc_proxying([Reached(server.endpoint)]) as proxy,
            client_of(proxy) as client,
            client_of(proxy) as other,
        ):
            proxy._services._kv.cache._clock = lambda: 0.0  # nothing grows old
            await client.put("a", "1")
            assert (await client.get("a", serializable=True)).value == "1"
            written = await direct.put("a", "2")
            assert (await client.get("a", serializable=True)).value == "1"  # from the cache
            assert (await client.get("a")).value == "2"
            assert (await client.get("a", serializable=True)).revision == written.revision
            await other.transaction(then=[petcd.Put("a", "3")])
            assert (await client.get("a", serializable=True)).value == "3"
            page = await client.range(prefix="", serializable=True)
            await direct.put("b", "1")
            await other.delete("a")
            assert [kv.key for kv in page] == ["a"]
            assert [kv.key for kv in await client.range(prefix="", serializable=True)] == ["b"]
            async with world.http_client(proxy) as http:
                _, _, text = await http.ask("GET /proxy/metrics HTTP/1.1")
            assert b"etcd_grpc_proxy_cache_hits_total 2\n" in text

    world.run(main())


def test_a_cached_read_is_never_older_than_a_delivered_watch_event(world):
    async def main():
        async with (
            petcd.Server() as server,
            petcd.AsyncClient(server.endpoint) as direct,
            world.grpc_proxying([Reached(server.endpoint)]) as proxy,
            client_of(proxy) as client,
            client.watch("flag") as events,
        ):
            await client.get("data")
            await direct.put("data", "new")
            await direct.put("flag", "up")
            await anext(events)
            assert (await client.get("data", serializable=True)).value == "new"

    world.run(main())


def test_ordered_reads_leave_a_member_that_lags(world):
    async def main():
        async with world.serving("fresh", "lagging") as members:
            fresh, lagging = members
            asked = []

            def serve(member):
                def response(call, request):
                    asked.append((member.name, request.serializable))
                    revision = 5 if member is lagging else 9
                    call.reply(RangeResponse(header=ResponseHeader(revision=revision)).encode())

                def response_range(call, body):
                    response(call, RangeRequest.decode(body))

                def response_txn(call, body):
                    response(call, TxnRequest.decode(body).success[0].request_range)

                member.router.add(Method(KV + b"Range", UNARY, response_range))
                member.router.add(Method(KV + b"Txn", UNARY, response_txn))

            async def read(engine, method, request):
                call = engine.unary(KV + method, request)
                await world.until(lambda: call.status is not None)
                return revision_of(call.messages[0]) if call.messages else call.details

            request = RangeRequest(key=b"a", revision=1, serializable=True)
            txn = TxnRequest(success=[RequestOp(request_range=request)])
            serve(fresh)
            serve(lagging)
            async with world.grpc_proxying(members, serializable_ordering=True) as proxy:
                for cache_key in ((b"Range", request.encode()), (b"Txn", txn.encode())):
                    asked.clear()
                    proxy._services._kv.revision = 9
                    while ("lagging", True) not in asked:  # each has another that it asks first
                        async with world.grpc_client(proxy) as engine:
                            assert await read(engine, *cache_key) == 9
                    assert asked[-1] == ("fresh", False)
                    proxy._services._kv.revision = 10
                    async with world.grpc_client(proxy) as engine:
                        assert await read(engine, *cache_key) == NO_GREATER_REVISION

    world.run(main())


def test_ordering_starts_at_the_first_response_when_reads_need_authentication(world):
    async def main():
        async with world.serving("a") as members:

            def refuse(call, body):
                call.fail(INVALID_ARGUMENT, USER_EMPTY)

            members[0].router.add(Method(KV + b"Range", UNARY, refuse))
            async with (
                asyncio.timeout(5),
                world.grpc_proxying(members, serializable_ordering=True) as proxy,
            ):
                assert "ordering begins with the first response" in proxy._log.messages()[-2]

    world.run(main())


def test_proxies_that_register_find_each_other(world):
    async def main():
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            how = {"namespace": b"ns/", "resolver_prefix": "proxies", "resolver_ttl_s": 5}

            async def listed(client):
                return [url for member in await client.members.list() for url in member.client_urls]

            async with (
                world.grpc_proxying(reached, advertise_client_url="a:1", **how) as proxy,
                client_of(proxy) as client,
            ):
                async with world.grpc_proxying(reached, advertise_client_url="b:1", **how):
                    while await listed(client) != ["a:1", "b:1"]:
                        pass
                    key = "ns/proxies/a:1"
                    async with petcd.AsyncClient(server.endpoint) as direct:
                        entry = await direct.get(key)
                        assert entry.value.startswith(
                            '{"Op":0,"Addr":"a:1","Metadata":"{\\"name\\":'
                        )
                        assert entry.lease
                while await listed(client) != ["a:1"]:
                    pass

    world.run(main())


def test_endpoints_follow_the_members(world):
    async def main():
        async with petcd.Server(members=3) as cluster:
            first = cluster.members[0]
            reached = [Reached(cluster.endpoints[0])]
            async with (
                world.grpc_proxying(
                    reached, auto_sync_interval_s=0.01, leasing_prefix="leasing/"
                ) as proxy,
                client_of(proxy) as client,
            ):
                await client.put("a", "1")
                await world.until(lambda: len(proxy._services.upstreams.urls) == 3)
                own = proxy._services._kv.leasing._client
                await world.until(lambda: len(own.endpoints) == 3)
                await cluster.kill(first)
                assert (await client.get("a")).value == "1"

    world.run(main())


def test_revisions_are_found_in_any_response():
    header = ResponseHeader(cluster_id=1 << 63, member_id=7, revision=300, raft_term=2)
    assert revision_of(PutResponse(header=header).encode()) == 300
    assert revision_of(PutResponse(header=ResponseHeader(raft_term=2)).encode()) == 0
    assert revision_of(HealthCheckResponse(status=1).encode()) == 0
    pair = KeyValue(key=b"a\x05\x18" + b"\xff" * 8 + b"\x7f", value=b"v")
    for header_there, revision in ((None, 0), (header, 300)):
        piece = RangeResponse(header=header_there, kvs=[pair])
        assert revision_of(RangeStreamResponse(range_response=piece).encode()) == revision
    for torn in (b"", b"\x0a", b"\x0a\x05\x18", b"\x0a\x02\x18\xff"):
        assert revision_of(torn) == 0


def test_every_branch_of_a_transaction_may_write():
    inner = TxnRequest(
        failure=[RequestOp(request_delete_range=DeleteRangeRequest(key=b"c", range_end=b"d"))]
    )
    request = TxnRequest(
        success=[RequestOp(request_put=PutRequest(key=b"a")), RequestOp(request_txn=inner)],
        failure=[RequestOp(request_put=PutRequest(key=b"b"))],
    )
    assert list(writes_of(request)) == [(b"a", b""), (b"c", b"d"), (b"b", b"")]
