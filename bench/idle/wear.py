"""Measures the bytes that reach a member's block device under a light load.

Each member has its own ext4 file system on a loop device, which also holds its backup. The count
therefore includes the file system's journal and metadata. The load resembles the lease updates of
an idle Kubernetes control plane.
"""

import asyncio
import os
import time
from contextlib import ExitStack, closing
from itertools import batched
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.idle.trial import Trial
from petcd.wire.kv import PutRequest
from testkit.clusters import Cluster
from testkit.connection import Connection
from testkit.polling import async_wait_until
from testkit.requests import PUT
from testkit.servers import Server
from testkit.small_disks import small_disk

PUTS_PER_S = 4
VALUE_BYTES = 500
LEASE_KEYS = 6
# The data that exists before the load, so that the database's trees have several levels.
OBJECTS, OBJECT_BYTES = 2_000, 3_000
DISK_BYTES = 20 << 30  # a sparse file
WARM_UP_S = 40  # Linux writes the pages that the setup has dirtied within 35 s.
SECTOR_BYTES = 512
# The parent is created after the setup. Otherwise, a merge of the setup's segments would count.
BACKUP = Path("later", "backup")


def _written_bytes(disk: Path) -> int:
    device = disk.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * SECTOR_BYTES


def _has_snapshot(member: Server) -> bool:
    return any((member.folder / BACKUP).glob("*/snapshot-*.backup"))


async def _put(connection: Connection, key: bytes, size_bytes: int) -> None:
    await connection.call(PUT, PutRequest(key=key, value=os.urandom(size_bytes)).encode())


async def _load(connection: Connection, duration_s: float) -> None:
    began_s = time.monotonic()
    for number in range(int(duration_s * PUTS_PER_S)):
        await _put(connection, b"leases/%d" % (number % LEASE_KEYS), VALUE_BYTES)
        await asyncio.sleep(began_s + (number + 1) / PUTS_PER_S - time.monotonic())


async def bytes_per_second(trial: Trial) -> float:
    """Return the average member's device writes. Raises ServerFailed, GrpcError and OSError."""
    with ExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory(prefix="wear-")))
        members = []
        for number in range(trial.members):
            disk = stack.enter_context(small_disk(root / f"m{number}", DISK_BYTES, "ext4"))
            flags = ("--backup-dir", str(disk / BACKUP)) if trial.has_backup else ()
            members.append(member := Server(trial.kind, *flags, name=disk.name, folder=disk))
            member.program = [trial.program] if trial.program else []
        cluster = stack.enter_context(closing(Cluster(members)))
        await cluster.start()
        connection = stack.enter_context(closing(await members[0].connect()))
        for numbers in batched(range(OBJECTS), 50, strict=True):
            await asyncio.gather(
                *(_put(connection, b"objects/%d" % n, OBJECT_BYTES) for n in numbers)
            )
        if trial.has_backup:
            for member in members:
                (member.folder / BACKUP.parent).mkdir()
            await async_wait_until(lambda: all(map(_has_snapshot, members)), timeout_s=120)
        await _load(connection, WARM_UP_S)
        before = sum(_written_bytes(member.folder) for member in members)
        await _load(connection, trial.duration_s)
        after = sum(_written_bytes(member.folder) for member in members)
    return (after - before) / trial.members / trial.duration_s
