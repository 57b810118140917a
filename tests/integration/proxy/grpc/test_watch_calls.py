"""Watches through a gRPC proxy, between sockets on loopback, with members that die."""

import pytest

from petcd.api.v3.watch import CallSink
from petcd.client.methods import CHECKS_HISTORY
from petcd.core.mvcc.store import Store
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.proxy.grpc import watch_calls
from petcd.proxy.grpc.reconnecting_stream import NO_LEADER
from petcd.proxy.grpc.watch_calls import NEEDS_LEADER, WATCH
from petcd.storage.memory import MemoryBackend
from petcd.transport.grpc_status import UNAVAILABLE, UNIMPLEMENTED
from petcd.transport.router import BIDI, Method, Router
from petcd.wire.header import ResponseHeader
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse


class Data:
    """What all members have."""

    def __init__(self):
        self.store = Store(MemoryBackend(), None)
        for _ in self.store.load():
            pass
        self.hub = WatchHub(self.store, self.header, lambda: None)
        self.streams = []

    def header(self, revision):
        return ResponseHeader(revision=revision).encode()

    def serve(self, member):
        member.router.add(Method(WATCH, BIDI, self.watch))

    def watch(self, call):
        stream = self.hub.open(CallSink(call, self.hub.memory.watches))
        self.streams.append(stream)
        call.on_cancel = stream.close

        def receive(message):
            stream.receive(WatchRequest.decode(message))
            while self.hub.catch_up_step():
                pass

        call.on_message = receive

    def put(self, key):
        revision = self.store.put_plain(key, b"v")
        self.hub.notify(self.store.take_changes())
        return revision


class Watching:
    """A client with one watch."""

    def __init__(self, engine, *metadata, key=b"k"):
        self.call = engine.open(WATCH, metadata)
        self.call.send(WatchRequest(create_request=WatchCreateRequest(key=key)).encode())

    @property
    def responses(self):
        return [WatchResponse.decode(message) for message in self.call.messages]

    @property
    def revisions(self):
        return [event.kv.mod_revision for response in self.responses for event in response.events]


@pytest.fixture
def data():
    return Data()


def test_clients_share_a_watch_and_miss_nothing_when_members_die(world, data):
    async def main():
        async with world.serving("a", "b") as members:
            for member in members:
                data.serve(member)
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                clients = [Watching(engine) for _ in range(3)]
                await world.until(lambda: all(client.responses for client in clients))
                written = [data.put(b"k")]
                await world.until(lambda: all(client.revisions == written for client in clients))
                assert sum(map(len, data.streams)) == 1
                (first,) = [member for member in members if member.listener.connections]
                await first.stop()
                written.append(data.put(b"k"))
                data.put(b"other")
                await world.until(lambda: all(client.revisions == written for client in clients))
                written.append(data.put(b"k"))
                await world.until(lambda: all(client.revisions == written for client in clients))
                async with world.http_client(proxy) as http:
                    _, _, page = await http.ask("GET /proxy/metrics HTTP/1.1")
                assert b"etcd_grpc_proxy_watchers_coalescing_total 2\n" in page
                assert b"etcd_grpc_proxy_events_coalescing_total 6\n" in page
                first.listener = None

    world.run(main())


def test_a_namespace_holds_for_watches(world, data):
    async def main():
        async with world.serving("a") as members:
            data.serve(members[0])
            async with (
                world.grpc_proxying(members, namespace=b"ns/") as proxy,
                world.grpc_client(proxy) as engine,
            ):
                client = Watching(engine)
                await world.until(lambda: client.responses)
                data.put(b"k")
                written = data.put(b"ns/k")
                await world.until(lambda: client.revisions == [written])
                assert client.responses[-1].events[0].kv.key == b"k"

    world.run(main())


class Leaderless:
    """A member that fails every watch stream with "no leader" until `has_leader` is set."""

    def __init__(self, member, data):
        self.data = data
        self.has_leader = False
        self.rejected = 0
        member.router.add(Method(WATCH, BIDI, self.watch))

    def watch(self, call):
        if self.has_leader:
            self.data.watch(call)
        else:
            self.rejected += 1
            call.fail(UNAVAILABLE, NO_LEADER)


def test_quorum_loss_fails_only_the_clients_that_require_a_leader(world, data, monkeypatch):
    monkeypatch.setattr(watch_calls, "NO_LEADER_GRACE_S", 0.1)

    async def main():
        async with world.serving("a") as members:
            member = Leaderless(members[0], data)
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                waiting, strict = Watching(engine), Watching(engine, NEEDS_LEADER)
                await world.until(lambda: strict.call.status is not None)
                assert (strict.call.status, strict.call.details) == (UNAVAILABLE, NO_LEADER)
                assert member.rejected > 1
                member.has_leader = True
                await world.until(lambda: waiting.responses)

    world.run(main())


def test_a_watch_that_requires_a_leader_resumes_after_a_cluster_restart(world, data, monkeypatch):
    monkeypatch.setattr(watch_calls, "NO_LEADER_GRACE_S", 0.0)

    async def main():
        async with world.serving("a") as members:
            member = Leaderless(members[0], data)
            member.has_leader = True
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                client = Watching(engine, NEEDS_LEADER)
                await world.until(lambda: client.responses)
                await members[0].stop()
                await world.until(lambda: not proxy._services.upstreams.available())
                missed = data.put(b"k")
                member.has_leader = False
                await members[0].start()
                await world.until(lambda: member.rejected > 1 or client.call.status is not None)
                assert client.call.status is None
                member.has_leader = True
                await world.until(lambda: client.revisions == [missed])

    world.run(main())


@pytest.mark.parametrize("is_alone", [False, True])
def test_a_client_that_checks_the_history_reconnects_after_an_outage(world, data, is_alone):
    async def main():
        async with world.serving("a") as members:
            data.serve(members[0])
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                checking = Watching(engine, CHECKS_HISTORY)
                others = [] if is_alone else [Watching(engine)]
                await world.until(lambda: all(each.responses for each in (checking, *others)))
                await members[0].stop()
                await world.until(lambda: not proxy._services.upstreams.available())
                missed = data.put(b"k")
                await members[0].start()
                await world.until(lambda: checking.call.status is not None)
                assert (checking.call.status, checking.revisions) == (UNAVAILABLE, [])
                await world.until(lambda: all(each.revisions == [missed] for each in others))

    world.run(main())


def reject_watches(member, reason):
    rejection = WatchResponse(watch_id=-1, created=True, canceled=True, cancel_reason=reason)

    def watch(call):
        call.on_message = lambda _: call.send(rejection.encode())

    member.router.add(Method(WATCH, BIDI, watch))


@pytest.mark.parametrize("prefix", ["", "rpc error: code = PermissionDenied desc = "])
def test_a_rejected_watch_has_the_reason_without_a_prefix_as_in_etcds_proxy(world, prefix):
    async def main():
        async with world.serving("a") as members:
            reject_watches(members[0], prefix + "etcdserver: permission denied")
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                client = Watching(engine)
                await world.until(lambda: client.responses)
                (response,) = client.responses
                assert response.created and response.canceled
                assert response.cancel_reason == "etcdserver: permission denied"

    world.run(main())


@pytest.mark.parametrize("prefix", ["", "rpc error: code = Unauthenticated desc = "])
def test_clients_reconnect_if_their_token_did_not_survive_a_restart(world, data, prefix):
    async def main():
        async with world.serving("a") as members:
            data.serve(members[0])
            async with (
                world.grpc_proxying(members) as proxy,
                world.grpc_client(proxy) as engine,
            ):
                clients = [Watching(engine, (b"token", b"t")) for _ in range(2)]
                for key in (b"k", b"other"):
                    create = WatchCreateRequest(key=key)
                    clients[0].call.send(WatchRequest(create_request=create).encode())
                await world.until(lambda: [len(one.responses) for one in clients] == [3, 1])
                await members[0].stop()
                members[0].router = Router()
                reject_watches(members[0], prefix + "etcdserver: invalid auth token")
                await members[0].start()
                await world.until(lambda: all(one.call.status is not None for one in clients))
                for client in clients:
                    assert client.call.status == UNAVAILABLE
                    assert not any(response.canceled for response in client.responses)
                assert not proxy._services._watches._streams

    world.run(main())


def test_a_stream_that_every_member_rejects_fails_for_the_client(world):
    async def main():
        async with (
            world.serving("a") as members,
            world.grpc_proxying(members) as proxy,
            world.grpc_client(proxy) as engine,
        ):
            client = Watching(engine)
            await world.until(lambda: client.call.status is not None)
            assert client.call.status == UNIMPLEMENTED

    world.run(main())
