"""The named benchmark groups. Each group runs against one fresh server at a time."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from bench.ctl_start import ctl_get
from bench.embedded_server import embedded_server
from bench.gateway_load import gateway_put, gateway_range
from bench.h2load import (
    Figures,
    LoadFailed,
    Shape,
    available,
    median,
    put_load,
    range_load,
)
from bench.kubernetes_load import kubernetes_load
from bench.logins import puts_beside_logins
from bench.long_values import long_values
from bench.million import million
from bench.perf_check import LOADS, check_perf
from bench.python_clients import python_clients
from bench.v2_load import fill, v2_get, v2_list, v2_put
from bench.watch_load import fan_out
from testkit.servers import has_v2, running

SHAPES = ((1, 1), (10, 20), (100, 10))
WARM_UP = Shape(2_000, 10, 20)
STARTS = 7

Values = dict[str, float]
Say = Callable[[str], None]


class Sizes(NamedTuple):
    """How much load: a full run, or a quick one."""

    requests: int = 100_000
    requests_one_by_one: int = 5_000
    fan_out_puts: int = 300
    keys: int = 1_000_000
    perf_loads: tuple[str, ...] = LOADS
    v2_requests: int = 50_000
    v2_listed: int = 10_000
    v2_listings: int = 200
    long_bytes: int = 400_000_000
    login_seconds: float = 20.0
    client_calls: int = 1_000
    pods: int = 10_000


QUICK = Sizes(20_000, 1_000, 100, 100_000, ("s",), 10_000, 10_000, 30, 80_000_000, 6.0, 400, 2_000)


class Group(NamedTuple):
    """`long` groups run once, whatever --repeat says."""

    name: str
    meaning: str
    run: Callable[[str, Sizes, Say], Awaitable[Values]]
    long: bool = False


async def put_and_range(kind: str, sizes: Sizes, say: Say) -> Values:
    if not available():
        raise LoadFailed("h2load is not installed (Debian: nghttp2-client)")
    values: Values = {}
    async with running(kind) as server:
        await put_load(server, WARM_UP)
        for name, load in (("put", put_load), ("range", range_load)):
            for connections, streams in SHAPES:
                alone = connections == 1
                requests = sizes.requests_one_by_one if alone else sizes.requests
                shape = Shape(requests, connections, streams)
                say(f"{name}, {shape}")
                prefix = f"{name}-{connections}x{streams}"
                values |= named(prefix, await load(server, shape))
    return values


async def client(kind: str, sizes: Sizes, say: Say) -> Values:
    return await python_clients(kind, sizes.client_calls, say)


async def embedded(kind: str, sizes: Sizes, say: Say) -> Values:
    say("petcd.Server")
    return await embedded_server(kind)


async def watch(kind: str, sizes: Sizes, say: Say) -> Values:
    async with running(kind) as server:
        say("1 event to 1,000 watchers")
        figures = await fan_out(server, sizes.fan_out_puts)
    return {
        "watch-events": figures.events_per_second,
        "watch-p50": figures.p50_ms / 1e3,
        "watch-cpu": figures.cpu_us / 1e6,
    }


async def kubernetes(kind: str, sizes: Sizes, say: Say) -> Values:
    async with running(kind) as server:
        figures = await kubernetes_load(server, sizes.pods, say)
    return {
        "kubernetes-writes": figures.writes_per_second,
        "kubernetes-write-p99": figures.write_p99,
        "kubernetes-write-cpu": figures.write_cpu,
        "kubernetes-page-p99": figures.page_p99,
        "kubernetes-event-p50": figures.event_p50,
        "kubernetes-event-p99": figures.event_p99,
    }


async def million_keys(kind: str, sizes: Sizes, say: Say) -> Values:
    async with running(kind) as server:
        return await million(server, sizes.keys, say)


async def large(kind: str, sizes: Sizes, say: Say) -> Values:
    return await long_values(kind, sizes.long_bytes, say)


async def v2(kind: str, sizes: Sizes, say: Say) -> Values:
    """The v2 API, which only etcd 3.5 and older serve, and only with --enable-v2."""
    if not has_v2(kind):
        kind = "etcd-3.5"
    if not available():
        raise LoadFailed("h2load is not installed (Debian: nghttp2-client)")
    async with running(kind, "--enable-v2") as server:
        say("v2: writing a directory of 10,000 keys")
        await asyncio.to_thread(fill, server, sizes.v2_listed)
        await v2_put(server, WARM_UP.requests)
        say("v2 PUT")
        values = named("v2-put", await v2_put(server, sizes.v2_requests))
        say("v2 GET")
        values |= named("v2-get", await v2_get(server, sizes.v2_requests))
        say("v2 listing")
        for name, churn in (("v2-list", False), ("v2-list-fresh", True)):
            listed = await v2_list(server, sizes.v2_listed, sizes.v2_listings, churn)
            values |= named(name, listed)
    return values


async def empty_start(kind: str, sizes: Sizes, say: Say) -> Values:
    """The CPU time of a member without data, from the start of its process to its first read."""
    say("starting empty members")
    cpu_s = []
    for _ in range(1 + STARTS):
        async with running(kind) as server:
            cpu_s.append(server.usage().cpu_s)
    return {"start-cpu": median(cpu_s[1:])}  # The first start caches the bytecode.


async def ctl(kind: str, sizes: Sizes, say: Say) -> Values:
    """Each server's own etcdctl, from start to exit."""
    both = has_v2(kind)
    async with running(kind, *(("--enable-v2",) if both else ())) as server:
        say("etcdctl get")
        values = {"ctl-get": await ctl_get(server, "3")}
        if both:
            say("etcdctl get, v2 API")
            values["ctl-get-v2"] = await ctl_get(server, "2")
    return values


async def gateway(kind: str, sizes: Sizes, say: Say) -> Values:
    """The v3 API through the JSON gateway."""
    if not available():
        raise LoadFailed("h2load is not installed (Debian: nghttp2-client)")
    async with running(kind) as server:
        await gateway_put(server, WARM_UP.requests)
        say("put in JSON")
        values = named("gateway-put", await gateway_put(server, sizes.v2_requests))
        say("range in JSON")
        return values | named("gateway-range", await gateway_range(server, sizes.v2_requests))


async def login(kind: str, sizes: Sizes, say: Say) -> Values:
    async with running(kind) as server:
        say("1,000 clients log in each second")
        return await puts_beside_logins(server, sizes.login_seconds)


async def perf(kind: str, sizes: Sizes, say: Say) -> Values:
    values: Values = {}
    for load in sizes.perf_loads:
        async with running(kind) as server:
            say(f"etcdctl check perf --load {load} (a minute)")
            values |= await check_perf(server, load)
    return values


def named(prefix: str, figures: Figures) -> Values:
    return {
        prefix: figures.per_second,
        f"{prefix}-p50": figures.p50_ms / 1e3,
        f"{prefix}-p99": figures.p99_ms / 1e3,
        f"{prefix}-cpu": figures.cpu_us / 1e6,
    }


GROUPS = (
    Group("kv", "put and range of one key by h2load: 1 x 1, 10 x 20, 100 x 10", put_and_range),
    Group("client", "petcd's Python clients compared with etcd3 and aetcd: put and get", client),
    Group(
        "embedded", "embedded petcd.Server: time to first put, and to clear between tests", embedded
    ),
    Group("watch", "one event to 1,000 watchers on 100 streams", watch),
    Group(
        "kubernetes",
        "Kubernetes workload: 4 kB conditional writes, paginated lists, 3,000 watches, leases",
        kubernetes,
    ),
    Group("million", "a million keys: load, memory, restart, page, stalls", million_keys, True),
    Group(
        "large", "values of 1 KB, 100 KB and 1 MB: puts, ranges, watch, stalls, memory", large, True
    ),
    Group("v2", "the v2 API over HTTP/1.1, 50 connections: PUT, GET, listings", v2),
    Group("ctl", "etcdctl get, from start to exit", ctl),
    Group("start", "the CPU time that an empty member needs to start", empty_start),
    Group("gateway", "the JSON gateway, 50 connections: put and range of one key", gateway),
    Group("login", "one client's put latency while 1,000 clients log in each second", login),
    Group("perf", "etcd's `etcdctl check perf`: loads s, m, l and xl, one minute each", perf, True),
)
