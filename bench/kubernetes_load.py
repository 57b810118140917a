"""Simulates the concurrent requests that a Kubernetes cluster sends to etcd.

    3 API servers --+-- 1,000 watches each, one per object type
                    +-- 60 concurrent pods each: created, updated 3 times and deleted, with one
                    |   event per pod, attached to a lease shared with 1,000 other events
                    +-- one API server repeatedly lists all pods, in pages of 500
    a node renews its Lease object --> measure the delay until its API server gets the watch event

Writes are sent back to back, while lists and renewals follow their own schedules. All work is
verified: comparisons must succeed, lists must be complete, the revision must match the number of
writes, each API server must receive every watch event, and events must be deleted with their
leases.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from itertools import chain
from typing import NamedTuple

from bench.api_server import (
    ABSENT,
    EVENTS,
    EVENTS_PER_LEASE,
    NODE,
    STALL_S,
    STANDING_PODS,
    SUCCEEDED,
    UPDATES,
    ApiServer,
    Script,
    create_event,
    only_at,
    or_read,
    put,
    short_lived_pods,
    standing_pods,
)
from bench.h2load import LoadFailed, current_revision, percentile
from petcd.wire.kv import RangeRequest, RangeResponse
from petcd.wire.lease import LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest
from testkit.requests import LEASE_GRANT, LEASE_REVOKE, RANGE, TXN, prefix_end
from testkit.servers import Server

API_SERVERS, PODS_AT_ONCE = 3, 60
WRITES_PER_POD = 1 + UPDATES + 1 + 1  # with its event
OBJECTS_PER_POD = 1 + 2 * UPDATES + 1 + 1  # in watch events, which have the previous one too
EVENT_TTL_S = 3_660
LIST_PAUSE_S = 0.2
RENEWAL_PAUSE_S = 0.005


class ClusterFigures(NamedTuple):
    """Times in seconds; `event_` from sending a renewal to its watch event."""

    writes_per_second: float
    write_p99: float
    write_cpu: float  # of the server, with the lists and watch events meanwhile
    page_p99: float
    event_p50: float
    event_p99: float


class Node:
    """Renews its Lease object through an API server."""

    def __init__(self, api_server: ApiServer) -> None:
        self.api_server = api_server
        self.revision = ABSENT
        self.event_times: list[float] = []

    async def renew(self) -> None:
        seen = self.api_server.node_seen
        seen.clear()
        begin = time.perf_counter()
        body = only_at(self.revision, NODE) + or_read(NODE, put(NODE))
        answer = SUCCEEDED.match(await self.api_server.connection.call(TXN, body))
        if answer is None:
            raise LoadFailed("a node's lease renewal found an unexpected revision")
        self.revision = answer[1]
        async with asyncio.timeout(STALL_S):
            await seen.wait()
        self.event_times.append(time.perf_counter() - begin)


async def kubernetes_load(server: Server, pods: int, say: Callable[[str], None]) -> ClusterFigures:
    api_servers = [ApiServer(await server.connect()) for _ in range(API_SERVERS)]
    try:
        say(f"creating {STANDING_PODS:,} pods")
        numbers = iter(range(STANDING_PODS))
        await all_write(api_servers, lambda: standing_pods(numbers))
        revision = await current_revision(server)
        for each in api_servers:
            each.write_times.clear()
            await each.watch(revision + 1)
        leases = [await grant(api_servers[0]) for _ in range(0, pods, EVENTS_PER_LEASE)]
        create_events = [create_event(lease) for lease in leases]
        say(f"creating, updating and deleting {pods:,} pods")
        figures = await measured(server, api_servers, pods, create_events)
        await check_leases(api_servers[0], pods, leases)
        return figures
    finally:
        for each in api_servers:
            each.connection.close()


async def measured(
    server: Server, api_servers: list[ApiServer], pods: int, create_events: list[bytes]
) -> ClusterFigures:
    node, numbers = Node(api_servers[0]), iter(range(pods))
    revision, cpu_s = await current_revision(server), server.usage().cpu_s
    writing = all_write(api_servers, lambda: short_lived_pods(numbers, create_events))
    beside = asyncio.gather(
        repeated(node.renew, RENEWAL_PAUSE_S, writing),
        repeated(api_servers[-1].list_pods, LIST_PAUSE_S, writing),
    )
    seconds, _ = await asyncio.gather(duration(writing), beside)
    cpu_s = server.usage().cpu_s - cpu_s
    renewals, writes = len(node.event_times), pods * WRITES_PER_POD
    made = await current_revision(server) - revision
    if made != writes + renewals:
        raise LoadFailed(f"{writes + renewals} writes made {made} revisions")
    objects = pods * OBJECTS_PER_POD + 2 * renewals - 1  # the first renewal creates the object
    for each in api_servers:
        await each.has_seen(objects)
    write_times = sorted(chain.from_iterable(each.write_times for each in api_servers))
    page_times = sorted(api_servers[-1].page_times)
    event_times = sorted(node.event_times)
    return ClusterFigures(
        writes / seconds,
        percentile(write_times, 99),
        cpu_s / writes,
        percentile(page_times, 99),
        percentile(event_times, 50),
        percentile(event_times, 99),
    )


def all_write(
    api_servers: list[ApiServer], script: Callable[[], Script]
) -> asyncio.Future[list[None]]:
    """Every API server carries out as many scripts at a time as it has pods in work."""
    return asyncio.gather(
        *(each.write(script()) for each in api_servers for _ in range(PODS_AT_ONCE))
    )


async def duration(work: Awaitable[object]) -> float:
    begin = time.perf_counter()
    await work
    return time.perf_counter() - begin


async def repeated(
    step: Callable[[], Awaitable[None]], pause_s: float, until: asyncio.Future[list[None]]
) -> None:
    while not until.done():
        await step()
        await asyncio.sleep(pause_s)


# --- leases ---


async def grant(api_server: ApiServer) -> int:
    request = LeaseGrantRequest(TTL=EVENT_TTL_S)
    reply = await api_server.connection.call(LEASE_GRANT, request.encode())
    return LeaseGrantResponse.decode(reply).ID


async def check_leases(api_server: ApiServer, events: int, leases: list[int]) -> None:
    """Check that every event exists, and is deleted with its lease."""
    there = await count_events(api_server)
    for lease in leases:
        request = LeaseRevokeRequest(ID=lease)
        await api_server.connection.call(LEASE_REVOKE, request.encode())
    left = await count_events(api_server)
    if (there, left) != (events, 0):
        raise LoadFailed(
            f"{there} of {events} events were stored, and {left} outlived their leases"
        )


async def count_events(api_server: ApiServer) -> int:
    request = RangeRequest(key=EVENTS, range_end=prefix_end(EVENTS), count_only=True)
    return RangeResponse.decode(await api_server.connection.call(RANGE, request.encode())).count
