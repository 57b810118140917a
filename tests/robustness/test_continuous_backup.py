"""Continuous backup on real processes: restores after kills, and the loss when all members die."""

import asyncio
import contextlib
import os
import random
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from petcd.core.lease import Lessor
from petcd.core.mvcc.store import Store
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.verification import verify
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.memory import MemoryBackend
from petcd.wire.kv import (
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
)
from petcd.wire.maintenance import HashKVRequest, HashKVResponse
from testkit.clusters import UNREACHABLE, Cluster, call, fresh_members
from testkit.polling import async_wait_until
from testkit.requests import COMPACT, DELETE_RANGE, HASH_KV, PUT, RANGE, compact, one_range

pytestmark = pytest.mark.slow

TIMEOUT_S = 120
ROUNDS = 4
SAMPLES_PER_ROUND = 25
LOSS_MAX_S = 2.0


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with contextlib.closing(Cluster(fresh_members(["petcd"] * 3))) as made:
        yield made


async def ask(cluster: Cluster, path: str, body: bytes) -> bytes:
    """Repeat a call until a member responds."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            with contextlib.suppress(*UNREACHABLE):
                return await call(await cluster.leader(), path, body, 5)
            await asyncio.sleep(0.05)


async def revision_of(cluster: Cluster) -> int:
    return RangeResponse.decode(await ask(cluster, RANGE, one_range())).header.revision


async def write_at_random(cluster: Cluster, rng: random.Random) -> None:
    while True:
        key = b"k%02d" % rng.randrange(40)
        request = PUT, PutRequest(key=key, value=rng.randbytes(20)).encode()
        if rng.random() < 0.1:
            request = DELETE_RANGE, DeleteRangeRequest(key=key, range_end=key[:2] + b":").encode()
        with contextlib.suppress(*UNREACHABLE):
            await call(rng.choice(cluster.members), *request, 2)
        await asyncio.sleep(0.02)


async def advance(cluster: Cluster, revisions: int) -> int:
    wanted = await revision_of(cluster) + revisions
    while (revision := await revision_of(cluster)) < wanted:
        await asyncio.sleep(0.1)
    return revision


async def until_backed_up(directory: Path, revision: int) -> None:
    def is_backed_up() -> bool:
        timelines = read_catalog(str(directory))
        return any(last.revision >= revision for each in timelines for _, last in each.ranges())

    await async_wait_until(is_backed_up, timeout_s=TIMEOUT_S, interval_s=0.1)


async def sample(cluster: Cluster, revision: int) -> tuple[list[KeyValue], int, int]:
    """Return the cluster's keys, HashKV and compact revision for `revision`."""
    everything = RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
    keys = RangeResponse.decode(await ask(cluster, RANGE, everything.encode())).kvs
    request = HashKVRequest(revision=revision).encode()
    hashed = HashKVResponse.decode(await ask(cluster, HASH_KV, request))
    return keys, hashed.hash, hashed.compact_revision


def restored(directory: Path, revision: int, compacted: int) -> tuple[list[KeyValue], int, int]:
    """Restore `revision` without a bump, load the result into a store, and sample that store."""
    backend = MemoryBackend()
    with open_state(str(directory), Target(revision=revision), None) as state:
        for bucket, chunks in state.buckets():
            for key, value in (row for rows in chunks for row in rows):
                backend.put(bucket, key, value)
    store = Store(backend, Lessor(backend=backend))
    list(store.load())
    assert store.revision == revision
    if store.compact_revision < compacted:  # The cluster applied the compaction after `revision`.
        store.compact(compacted)
    found = store.range(RangeRequest(key=b"\0", range_end=b"\0"))
    hashed, _ = store.hash_kv(0)
    return [KeyValue.decode(kv) for kv in found.kvs], hashed.hash, hashed.compact_revision


def test_100_random_revisions_are_restored_across_compactions_elections_and_kills(
    cluster: Cluster, tmp_path: Path
) -> None:
    seed = int(os.environ.get("PETCD_SEED", "1"))
    print("seed", seed)
    rng, writer, samples = random.Random(seed), cluster.members[0], {}
    writer.flags = (f"--backup-dir={tmp_path}", "--backup-snapshot-interval=5s")

    async def run() -> None:
        await cluster.start()
        await until_backed_up(tmp_path, 1)
        load = asyncio.gather(*(write_at_random(cluster, rng) for _ in range(3)))
        compacted = 1
        for number in range(ROUNDS):
            await advance(cluster, 30)
            for victim in {writer, await cluster.leader()} if number % 2 else {writer}:
                victim.kill()
                await advance(cluster, 10)
                await victim.start()
            revision = await advance(cluster, 30)
            for chosen in rng.sample(range(compacted + 1, revision), SAMPLES_PER_ROUND):
                samples[chosen] = await sample(cluster, chosen)
            await until_backed_up(tmp_path, revision)
            compacted = revision
            while (await sample(cluster, 0))[2] < compacted:
                with contextlib.suppress(*UNREACHABLE):
                    await call(await cluster.leader(), COMPACT, compact(compacted, True), 30)
        load.cancel()

    asyncio.run(run())
    cluster.close()
    [timeline] = read_catalog(str(tmp_path))
    assert len(timeline.ranges()) == 1 and len(samples) == 100
    for number, (revision, expected) in enumerate(rng.sample(list(samples.items()), 100)):
        if number == 50:  # Restore the other half from merged segments.
            assert not verify(str(tmp_path), None).problems
            name = timeline.segments[0].writer
            merger = TimelineWriter(str(tmp_path), timeline=timeline.name, writer=name)
            merge_segments(merger, timeline.end.time_ms + 10**7, lambda path: None)
            assert len(read_catalog(str(tmp_path))[0].segments) < len(timeline.segments)
        assert restored(tmp_path, revision, expected[2]) == expected, revision
    report = verify(str(tmp_path), None)
    assert not report.problems and report.checks[0].hash is not None


def test_at_most_two_seconds_are_lost_with_all_members_and_their_disks(
    cluster: Cluster, tmp_path: Path
) -> None:
    for member in cluster.members:
        member.flags = (f"--backup-dir={tmp_path}",)
    acknowledged: dict[int, tuple[bytes, float]] = {}  # the key and the time, by revision
    latencies_s = []

    async def write(number: int) -> None:
        connection = await cluster.members[number].connect()
        for count in range(10**9):
            key, sent_s = b"%d/%d" % (number, count), time.monotonic()
            with contextlib.suppress(*UNREACHABLE):
                response = PutResponse.decode(
                    await connection.call(PUT, PutRequest(key=key).encode())
                )
                acknowledged[response.header.revision] = key, time.monotonic()
            latencies_s.append(time.monotonic() - sent_s)
            await asyncio.sleep(0.002)

    async def run() -> float:
        await cluster.start()
        await until_backed_up(tmp_path, 1)
        load = asyncio.gather(*map(write, range(3)))
        await advance(cluster, 100)
        await asyncio.sleep(2 * LOSS_MAX_S)
        killed_s = time.monotonic()
        for member in cluster.members:
            member.kill()
            shutil.rmtree(member.folder / "data")
        load.cancel()
        return killed_s

    killed_s = asyncio.run(run())
    with open_state(str(tmp_path), Target(), None) as state:
        keys = {kv.mod_revision: kv.key for kv in map(KeyValue.decode, state.keys(b"", b""))}
    assert len(keys) == state.revision - 1
    # A machine that stalls the members' writes stalls the backup's writes too.
    allowed_s = LOSS_MAX_S + 3 * max(latencies_s)
    for revision, (key, at_s) in acknowledged.items():
        assert keys.get(revision) == key or (
            revision > state.revision and killed_s - at_s < allowed_s
        )
