"""Proxies that own keys, in front of petcd's server in memory."""

import asyncio
from random import Random

import petcd
from petcd.proxy.grpc.leased_writes import LeasedWrite
from petcd.proxy.grpc.leasing import REVOKE, REVOKED_S, Leasing, Owned
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    KeyValue,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseOp,
    TxnResponse,
)
from petcd.wire.lock import LockRequest

PREFIX = "leasing/"


class Reached:
    """A member as `world.grpc_proxying` wants it."""

    def __init__(self, url):
        self.url = url


class Asked:
    """Fake members that respond on the test's command. Also fakes the lease and client calls."""

    id = 1
    revision = 0
    peer = "client"
    has_ended = False

    def __init__(self):
        self.questions = []
        self.replies = []
        self.leasing = Leasing(self, None, PREFIX.encode(), None)
        self.leasing._lease = self

    def remaining(self):
        return 60.0

    def saw(self, client, revision):
        pass

    def reply(self, message):
        self.replies.append(message)

    def ask(self, call, name, body, on_response, on_no_response=None):
        self.questions.append(on_response)

    def response(self, response, cache_key=0):
        response.header = ResponseHeader(revision=9)
        self.questions.pop(cache_key)(response.encode(), "member")

    def own(self, key):
        self.leasing.owned[key] = Owned(since=2)

    def read(self, key):
        assert self.leasing.read(self, RangeRequest(key=key))

    def write(self, operation, *writes):
        LeasedWrite(
            leasing=self.leasing,
            call=self,
            operation=operation,
            writes=writes,
            on_response=lambda message, _: self.reply(message),
        )


PUT = RequestOp(request_put=PutRequest(key=b"k", value=b"2"))
HAS_PUT = TxnResponse(succeeded=True, responses=[ResponseOp(response_put=PutResponse())])


def client_of(proxy):
    host, port = proxy.address
    return petcd.AsyncClient(f"{host}:{port}")


async def ready(world, *proxies):
    await world.until(lambda: all(proxy._services._kv.leasing._lease for proxy in proxies))


def owned_by(proxy):
    return proxy._services._kv.leasing.owned


def test_an_owned_key_is_served_from_the_cache_until_it_is_written(world):
    async def main():
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            async with (
                petcd.AsyncClient(server.endpoint) as direct,
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as first,
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as second,
                client_of(first) as client,
                client_of(second) as other,
            ):
                await ready(world, first, second)
                assert (await client.get("a")) is None
                await client.put("a", "1")
                assert (await client.get("a")).value == "1"
                assert list(owned_by(first)) == [b"a"]
                await direct.put("a", "past the proxies")
                assert (await client.get("a")).value == "1"
                assert (await other.get("a")).value == "past the proxies"
                assert not owned_by(second)
                written = await other.put("a", "2")
                assert not owned_by(first)
                found = await client.get("a")
                assert (found.value, found.revision) == ("2", written.revision)
                await client.put("b", "1")
                assert (await client.get("b")).value == "1"
                assert list(owned_by(first)) == [b"b"]
                deleted = await other.delete(prefix="", previous=True)
                assert [kv.key for kv in deleted.previous if kv.key == "a"] == ["a"]
                assert await client.get("a") is None
                assert await client.get("b") is None

    world.run(main())


def test_a_key_that_a_lock_makes_is_seen(world):
    async def main():
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            async with (
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as proxy,
                client_of(proxy) as client,
                world.grpc_client(proxy) as engine,
                client.lease(60) as lease,
            ):
                await ready(world, proxy)
                key = f"l/{lease.id:x}"
                assert await client.get(key) is None
                request = LockRequest(name=b"l", lease=lease.id).encode()
                call = engine.unary(b"/v3lockpb.Lock/Lock", request)
                await world.until(lambda: call.status is not None)
                assert (await client.get(key)).lease == lease.id

    world.run(main())


def test_a_key_with_a_lease_is_not_owned(world):
    async def main():
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            async with (
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as proxy,
                client_of(proxy) as client,
            ):
                await ready(world, proxy)
                await client.put("a", "0")
                assert (await client.get("a")).value == "0"
                async with client.lease(60) as lease:
                    await client.put("a", "1", lease=lease)
                    assert (await client.get("a")).value == "1"
                assert await client.get("a") is None

    world.run(main())


def test_no_read_is_older_than_a_write_that_was_acknowledged(world, monkeypatch):
    monkeypatch.setattr("petcd.proxy.grpc.leasing.REVOKED_S", 0.0)  # keys change hands all the time
    # REVOKED_S normally outlasts a writer's backoff. Without it, a reader would often reacquire the
    # key during the backoff, and the write could time out.
    monkeypatch.setattr("petcd.proxy.grpc.leased_writes.WAIT_S_MIN", 0.0)

    async def main():
        random = Random(1)
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            async with (
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as first,
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as second,
                client_of(first) as one,
                client_of(second) as two,
            ):
                await ready(world, first, second)
                newest = {"a": 0, "b": 0}
                hits = 0

                async def write(key):
                    for number in range(1, 13):
                        client = random.choice((one, two))
                        if random.random() < 0.5:
                            await client.put(key, str(number))
                        else:
                            await client.transaction(then=[petcd.Put(key, str(number))])
                        newest[key] = number
                        await asyncio.sleep(random.choice((0, 0, 0.01)))

                async def read(proxy, client):
                    nonlocal hits
                    while min(newest.values()) < 12:
                        key = random.choice(("a", "b"))
                        at_least = newest[key]
                        owned = owned_by(proxy).get(key.encode())
                        hits += owned is not None and owned.response is not None
                        found = await client.get(key)
                        assert int(found.value if found else 0) >= at_least

                reading = (read(first, one), read(second, two), read(first, one))
                await asyncio.gather(write("a"), write("b"), *reading)
                assert hits

    world.run(main())


def test_only_members_decide_who_may_read_an_owned_key(world):
    async def main():
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            async with (
                petcd.AsyncClient(server.endpoint) as direct,
                world.grpc_proxying(reached, leasing_prefix=PREFIX) as proxy,
                client_of(proxy) as client,
                world.grpc_client(proxy) as engine,
            ):
                await ready(world, proxy)
                await client.put("a", "1")
                assert (await client.get("a")).value == "1"
                await direct.put("a", "past the proxy")
                assert (await client.get("a")).value == "1"
                request = RangeRequest(key=b"a").encode()
                call = engine.unary(b"/etcdserverpb.KV/Range", request, [(b"token", b"t")])
                await world.until(lambda: call.status is not None)
                assert RangeResponse.decode(call.messages[0]).kvs[0].value == b"past the proxy"
                assert (await client.get("a")).value == "1"
                await client.users.add("u", "p")
                assert (await client.get("a")).value == "past the proxy"

    world.run(main())


def test_a_proxy_stops_although_it_cannot_release_its_owned_keys(world):
    async def main():
        async with petcd.Server() as server:
            reached = [Reached(server.endpoint)]
            how = {"leasing_prefix": PREFIX, "resolver_prefix": "r", "resolver_ttl_s": 5}
            async with world.grpc_proxying(reached, advertise_client_url="a:1", **how) as proxy:
                await ready(world, proxy)
                await world.until(proxy._services._registry.proxies)
                await server.kill(*server.members)

    world.run(main())


def test_a_value_read_during_a_write_is_not_cached(world):
    async def main():
        members = Asked()
        members.own(b"k")
        members.write(PUT, (b"k", b""))
        members.read(b"k")
        members.response(HAS_PUT)
        members.response(RangeResponse(kvs=[KeyValue(key=b"k", value=b"1")]))
        members.read(b"k")
        assert len(members.questions) == 1  # a member is asked again
        members.response(RangeResponse(kvs=[KeyValue(key=b"k", value=b"2")]))
        members.read(b"k")
        assert not members.questions
        values = [RangeResponse.decode(reply).kvs[0].value for reply in members.replies[1:]]
        assert values == [b"1", b"2", b"2"]

    world.run(main())


def test_a_dead_proxy_may_have_owned_any_number_of_keys(world):
    async def main():
        members = Asked()
        members.write(PUT, (b"k", b"l"))
        owners = [
            KeyValue(key=b"leasing/k%d" % number, create_revision=2, value=REVOKE)
            for number in range(1000)
        ]
        found = ResponseOp(response_range=RangeResponse(kvs=owners))
        members.response(TxnResponse(responses=[found]))
        await world.until(lambda: members.questions)  # they were asked to give them back before
        members.response(HAS_PUT)
        assert members.replies

    world.run(main())


def test_keys_whose_ownerships_were_deleted_are_not_owned(world):
    async def main():
        for write in ((b"leasing/", b"leasing0"), (b"\0", b"\0"), (b"leasing/k", b"")):
            members = Asked()
            members.own(b"k")
            members.own(b"k2")
            members.write(PUT, write)
            members.response(HAS_PUT)
            assert list(members.leasing.owned) == ([] if write[1] else [b"k2"])
        members.write(PUT, (b"k2", b""))
        members.response(HAS_PUT)
        assert list(members.leasing.owned) == [b"k2"]

    world.run(main())


def test_a_key_that_cannot_be_owned_is_not_tried_again_until_it_is_written(world):
    async def main():
        members = Asked()
        members.read(b"k")
        nothing = [ResponseOp(response_range=RangeResponse()) for _ in range(2)]
        members.response(TxnResponse(responses=nothing))
        assert not members.leasing.read(members, RangeRequest(key=b"k"))  # an ordinary read
        members.write(PUT, (b"k", b""))
        members.response(HAS_PUT)
        members.read(b"k")

    world.run(main())


def test_keys_that_could_not_be_owned_are_forgotten_once_they_may_be_tried_again(world):
    async def main():
        members = Asked()
        for key, now in ((b"k1", 0.0), (b"k2", REVOKED_S + 1)):
            members.leasing._time = lambda now=now: now
            members.read(key)
            members.response(
                TxnResponse(responses=[ResponseOp(response_range=RangeResponse())] * 2)
            )
        assert list(members.leasing._refused) == [b"k2"]

    world.run(main())


def test_an_owned_key_is_not_served_when_the_lease_is_about_to_expire(world):
    async def main():
        members = Asked()
        members.own(b"k")
        members.leasing.owned[b"k"].response = [KeyValue(key=b"k", value=b"1")]
        members.read(b"k")
        assert len(members.replies) == 1
        members.remaining = lambda: 0.001
        assert not members.leasing.read(members, RangeRequest(key=b"k"))

    world.run(main())


def test_a_long_key_is_read_from_a_member_and_is_not_remembered(world):
    async def main():
        async with (
            petcd.Server() as server,
            world.grpc_proxying([Reached(server.endpoint)], leasing_prefix=PREFIX) as proxy,
            client_of(proxy) as client,
        ):
            await ready(world, proxy)
            await client.put("k" * 5000, "v")
            assert (await client.get("k" * 5000)).value == "v" and not owned_by(proxy)

    world.run(main())
