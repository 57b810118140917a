"""Members and proxies in one event loop, on loopback sockets."""

import asyncio
import json
import socket
from contextlib import asynccontextmanager

import pytest

from petcd.client.aio.connection import connect
from petcd.client.endpoint import parse_endpoint
from petcd.proxy.grpc.forwarding import GrpcForwarding
from petcd.proxy.grpc.server import GrpcProxy
from petcd.proxy.grpc.services import GrpcProxySettings
from petcd.proxy.member_connections import DialSettings, MemberConnections
from petcd.proxy.membership import ClusterFile
from petcd.proxy.proxy import Proxy, ProxySettings
from petcd.proxy.upstreams import Upstreams
from petcd.transport.dialing import Dialer
from petcd.transport.event_loop import new_event_loop
from petcd.transport.listener import Listener
from petcd.transport.options import TransportLimits
from petcd.transport.router import Router
from testkit.polling import async_wait_until


class Notes:
    """A logger that records its messages."""

    def __init__(self):
        self.lines = []

    def info(self, message, **fields):
        self.lines.append((message, fields))

    warn = info

    def messages(self):
        return [message for message, _ in self.lines]


class FakeMember:
    """A member whose peer and client URL are one port; `answer(request, respond)` may be set."""

    def __init__(self, name):
        self.name = name
        self.router = Router()
        self.listener = None
        self.port = 0
        self.requests = []
        self.response = self.tell_name
        self.cluster = [self]

    @property
    def url(self):
        return f"http://127.0.0.1:{self.port}"

    async def start(self):
        self.listener = Listener(self.router, self.handle)
        _, self.port = await self.listener.start("127.0.0.1", self.port)
        return self

    async def stop(self):
        await self.listener.close()

    def handle(self, request, respond):
        if request.target == "/members":
            members = [
                {"id": 1, "name": each.name, "peerURLs": [each.url], "clientURLs": [each.url]}
                for each in self.cluster
            ]
            respond.send(
                200, [(b"content-type", b"application/json")], json.dumps(members).encode()
            )
            return
        self.requests.append(request)
        self.response(request, respond)

    def tell_name(self, request, respond):
        respond.send(200, [(b"x-member", self.name.encode())], self.name.encode())


def no_cors(request):
    return []


@asynccontextmanager
async def serving(*names):
    """Started members that know of each other."""
    members = [await FakeMember(name).start() for name in names]
    for member in members:
        member.cluster = members
    try:
        yield members
    finally:
        for member in members:
            if member.listener is not None:
                await member.stop()


@asynccontextmanager
async def proxying(directory, peer_urls, readonly=False, cors=no_cors, log=None, **times):
    """A started proxy; `address` is where it listens."""
    given = {
        "failure_wait_s": 60.0,
        "refresh_interval_s": 60.0,
        "dial_timeout_s": 1.0,
        "write_timeout_s": 5.0,
        "read_timeout_s": 0.0,
        "response_timeout_s": 10.0,
        **times,
    }
    settings = ProxySettings(readonly=readonly, limits=TransportLimits(), **given)
    cluster_file = ClusterFile(str(directory))
    cluster_file.make_directory()
    proxy = Proxy(
        settings=settings,
        peer_urls=peer_urls,
        cluster_file=cluster_file,
        cors=cors,
        log=log or Notes(),
    )
    bound = socket.socket()
    bound.bind(("127.0.0.1", 0))
    await proxy.start([bound])
    proxy.address = bound.getsockname()
    try:
        yield proxy
    finally:
        await proxy.stop()
        bound.close()


@asynccontextmanager
async def forwarding(member, rewritings):
    """Calls passed on to one member; `address` is where they come in."""
    upstreams = Upstreams(60.0, asyncio.get_running_loop().time, Notes())
    upstreams.replace([member.url])
    connections = MemberConnections(DialSettings(1.0))
    forwarding = GrpcForwarding(upstreams, connections, rewritings)
    listener = Listener(forwarding.router(), no_cors)
    listener.address = await listener.start("127.0.0.1", 0)
    try:
        yield listener
    finally:
        await connections.stop()
        await listener.close()


@asynccontextmanager
async def grpc_proxying(members, **settings):
    """A started gRPC proxy in front of members."""
    given = GrpcProxySettings(
        urls=[member.url for member in members],
        host="127.0.0.1",
        port=0,
        limits=TransportLimits(),
        **settings,
    )
    proxy = GrpcProxy(given, Notes())
    await proxy.start()
    try:
        yield proxy
    finally:
        await proxy.stop()


class HttpClient:
    """One HTTP/1.1 connection of a client."""

    def __init__(self, reader, writer):
        self.reader = reader
        self.writer = writer

    def send(self, head, body=b""):
        length = f"Content-Length: {len(body)}\r\n" if body else ""
        self.writer.write(f"{head}\r\nHost: h\r\n{length}\r\n".encode() + body)

    async def head(self):
        """(status, headers in lower case)"""
        text = (await self.reader.readuntil(b"\r\n\r\n")).decode()
        first, *lines = text.split("\r\n")
        headers = dict(line.lower().split(": ", 1) for line in lines if line)
        return int(first.split()[1]), headers

    async def response(self):
        """(status, headers, body) of a response with a length."""
        status, headers = await self.head()
        return status, headers, await self.reader.readexactly(int(headers["content-length"]))

    async def chunk(self):
        """The next chunk of a chunked response, or empty bytes at its end."""
        size = int(await self.reader.readuntil(b"\r\n"), 16)
        return (await self.reader.readexactly(size + 2))[:-2]

    async def ask(self, head, body=b""):
        self.send(head, body)
        return await self.response()


@asynccontextmanager
async def http_client(proxy):
    reader, writer = await asyncio.open_connection(*proxy.address)
    try:
        yield HttpClient(reader, writer)
    finally:
        writer.close()


@asynccontextmanager
async def grpc_client(proxy):
    """The engine of a connection to the proxy."""
    host, port = proxy.address
    connection = await connect(parse_endpoint(f"{host}:{port}"), b"test", 5.0, Dialer())
    try:
        yield connection.engine
    finally:
        connection.close()
        await asyncio.sleep(0.01)


class World:
    """The helpers that the tests in this directory share."""

    Notes = Notes
    serving = staticmethod(serving)
    proxying = staticmethod(proxying)
    forwarding = staticmethod(forwarding)
    grpc_proxying = staticmethod(grpc_proxying)
    http_client = staticmethod(http_client)
    grpc_client = staticmethod(grpc_client)

    @staticmethod
    def run(work):
        """Run on the proxy's real loop, and report hangs, because uvloop blocks the alarm
        signal."""

        async def bounded():
            async with asyncio.timeout(60):
                await work

        with asyncio.Runner(loop_factory=new_event_loop) as runner:
            runner.run(bounded())

    @staticmethod
    async def until(condition, timeout_s=10.0):
        """Run the loop until the condition holds."""
        await async_wait_until(condition, timeout_s=timeout_s, interval_s=0.002)


@pytest.fixture
def world():
    return World
