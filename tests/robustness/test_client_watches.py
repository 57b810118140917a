"""Watches of the Python client while leaders are killed and partitioned: every event once, in
order.

PETCD_WATCH_FAULTS=20 ./dev test tests/robustness/test_client_watches.py
"""

import asyncio
import os
import threading
from pathlib import Path

import pytest

from faults.cycles import FLAGS
from faults.local import make_cluster
from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio import watches as aio
from petcd.client.aio.channel import Channel
from petcd.client.blocking import watches as blocking
from petcd.client.blocking.channel import Channel as BlockingChannel
from petcd.client.endpoint import Endpoint, parse_endpoint
from petcd.wire.kv import PutRequest
from petcd.wire.watch import WatchCreateRequest
from testkit.proxied_cluster import ProxiedCluster

FAULTS = int(os.environ.get("PETCD_WATCH_FAULTS", "2"))
WATCHES, WRITERS = 10, 5
PREFIX, BEHIND = b"w/", b"w0"
LAST = b"w/last"
RECOVERY_S = 30.0

Seen = list[tuple[int, bytes]]


def read(events) -> Seen:
    return [(event.kv.mod_revision, event.kv.key) for event in events]


def request() -> WatchCreateRequest:
    return WatchCreateRequest(key=PREFIX, range_end=BEHIND, start_revision=1)


async def until_last(watch) -> Seen:
    seen: Seen = []
    async for event in watch:
        seen.append(event)
        if event[1] == LAST:
            break
    return seen


def until_last_in_thread(endpoints: list[Endpoint], seen: Seen) -> None:
    channel = BlockingChannel(endpoints=endpoints)
    with blocking.Watches(channel).open(request(), read) as watch:
        for event in watch:
            seen.append(event)
            if event[1] == LAST:
                break
    channel.close()


async def put(channel: Channel, key: bytes) -> None:
    """Until it is known to be there; one of unknown outcome is written again, as another event."""
    while True:
        body = PutRequest(key=key, value=b"").encode()
        try:
            await channel.unary(methods.PUT, body, 1.0, methods.REQUIRE_LEADER)
            return
        except e.Unavailable, e.DeadlineExceeded:
            continue


async def write(channel: Channel, stopping: asyncio.Event) -> None:
    number = 0
    while not stopping.is_set():
        number += 1
        await put(channel, b"w/%d" % (number % 100))
        await asyncio.sleep(0.001)


async def harm_leader(cluster: ProxiedCluster, is_cut_off: bool) -> None:
    leader = await cluster.leader()
    if is_cut_off:
        for other in cluster.members:
            if other is not leader:
                for link in cluster.network.both(leader.name, other.name):
                    link.held = True
        cluster.network.changed()
        await cluster.sleep(1.5, 3.0)
    else:
        cluster.kill(leader)
        await cluster.sleep(0.5, 1.5)
    cluster.heal()
    await cluster.wait_healthy(RECOVERY_S)


async def watched(cluster: ProxiedCluster) -> tuple[Seen, list[Seen]]:
    """What a watch sees after everything, and what those saw that ran meanwhile."""
    endpoints = [parse_endpoint(f"127.0.0.1:{member.port}") for member in cluster.members]
    channel = Channel(endpoints=endpoints)
    watches = aio.Watches(channel)
    in_thread: Seen = []
    thread = threading.Thread(daemon=True, target=until_last_in_thread, args=(endpoints, in_thread))
    thread.start()
    running = [
        asyncio.create_task(until_last(watches.open(request(), read))) for _ in range(WATCHES)
    ]
    stopping = asyncio.Event()
    writing = [asyncio.create_task(write(channel, stopping)) for _ in range(WRITERS)]
    for number in range(FAULTS):
        await harm_leader(cluster, is_cut_off=number % 2 == 1)
    stopping.set()
    await asyncio.gather(*writing)
    await put(channel, LAST)
    seen = await asyncio.gather(*running)
    await asyncio.to_thread(thread.join, RECOVERY_S)
    truth = await until_last(watches.open(request(), read))
    watches.close()
    await channel.close()
    return truth, [*seen, in_thread]


@pytest.mark.timeout(60 + 15 * FAULTS)
def test_watches_deliver_each_event_once_and_in_order_across_failovers(tmp_path: Path) -> None:
    async def main() -> tuple[Seen, list[Seen]]:
        cluster = make_cluster(["petcd"] * 3, tmp_path, True, FLAGS)
        try:
            await cluster.start()
            async with asyncio.timeout(50 + 15 * FAULTS):
                return await watched(cluster)
        finally:
            await cluster.aclose()

    truth, all_seen = asyncio.run(main())
    assert len(truth) > 20 * FAULTS and truth == sorted(truth)
    for seen in all_seen:
        assert seen == truth
    print(f"{FAULTS} leaders lost, {len(truth)} events seen by each of {len(all_seen)} watches")
