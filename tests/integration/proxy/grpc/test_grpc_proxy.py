"""`etcd grpc-proxy` between sockets on loopback."""

import asyncio
import socket
import sys
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from petcd.proxy.grpc.server import KEEPALIVE_S, GrpcProxy
from petcd.proxy.grpc.services import GrpcProxySettings
from petcd.transport.grpc_status import UNIMPLEMENTED
from petcd.transport.options import TransportLimits
from petcd.transport.router import UNARY, Method


def settings(port=0, urls=("http://127.0.0.1:1",)):
    return GrpcProxySettings(urls=urls, host="127.0.0.1", port=port, limits=TransportLimits())


@pytest.mark.skipif(sys.platform != "linux", reason="the period is set on Linux")
def test_client_connections_use_tcp_keepalive(world):
    async def main():
        proxy = GrpcProxy(settings(), world.Notes())
        await proxy.start()
        async with world.http_client(proxy) as client:
            await client.ask("GET / HTTP/1.1")
            (connection,) = proxy._listener.connections
            accepted = connection.transport.get_extra_info("socket")
            is_on = accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            idle_s = accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE)
        await proxy.stop()
        assert (is_on, idle_s) == (1, KEEPALIVE_S)

    world.run(main())


def test_a_taken_port_is_an_error(world):
    async def main():
        with socket.create_server(("127.0.0.1", 0)) as taken:
            port = taken.getsockname()[1]
            proxy = GrpcProxy(settings(port=port), world.Notes())
            with pytest.raises(OSError, match="in use"):
                await proxy.start()
            await proxy.stop()

    world.run(main())


@asynccontextmanager
async def member_and_proxy(world, namespace):
    async with world.serving("a") as (member,):
        proxy = GrpcProxy(replace(settings(urls=[member.url]), namespace=namespace), world.Notes())
        await proxy.start()
        try:
            yield member, proxy
        finally:
            await proxy.stop()


@pytest.mark.parametrize("namespace", [b"", b"ns/"])
@pytest.mark.parametrize(
    ("path", "is_safe"),
    [
        (b"/petcd.Usage/Usage", False),
        (b"/petcd.Usage/Top", False),
        (b"/etcdserverpb.Maintenance/Snapshot", False),
        (b"/etcdserverpb.KV/AddedLater", False),
        (b"/etcdserverpb.Lease/LeaseGrant", True),
        (b"/v3lockpb.Lock/Lock", True),
    ],
)
def test_a_namespace_admits_only_methods_that_are_known_to_be_safe(world, namespace, path, is_safe):
    async def main():
        async with member_and_proxy(world, namespace) as (member, proxy):
            member.router.add(Method(path, UNARY, lambda call, body: call.reply(b"")))
            async with world.grpc_client(proxy) as engine:
                call, ended = engine.unary(path, b""), asyncio.Event()
                call.on_end = ended.set
                await ended.wait()
        assert call.status == (0 if is_safe or not namespace else UNIMPLEMENTED)

    world.run(main())


@pytest.mark.parametrize("namespace", [b"", b"ns/"])
@pytest.mark.parametrize("lines", [1, 1000])
def test_a_namespace_hides_the_metrics_that_name_tenants(world, namespace, lines):
    tenant = b'petcd_tenant_usage{limit="keys",tenant="/other/"} 1\n' * (2 * lines)
    others = b"etcd_server_has_leader 1\n"

    async def main():
        async with member_and_proxy(world, namespace) as (member, proxy):
            member.response = lambda request, respond: respond.send(200, [], tenant + others)
            async with world.http_client(proxy) as client:
                assert (await client.ask("POST /v3/kv/range HTTP/1.1"))[0] == 404
                client.send("GET /metrics HTTP/1.0")
                await client.head()
                assert await client.reader.read() == (others if namespace else tenant + others)

    world.run(main())
