"""A site whose members have their own small file systems, and a record of what it acknowledged."""

import asyncio
import contextlib
import os
import re
import shutil
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from typing import NamedTuple

import petcd
from bench.aging.site import Layout, Site
from testkit.polling import async_wait_until
from testkit.servers import Server, ServerFailed
from testkit.small_disks import small_disk

QUOTA_BYTES = 4 << 20
SCALE = QUOTA_BYTES / (2 << 30)
# The sizes in docs/operating/sizing.md.
DATA_BYTES, BACKUP_BYTES, WAL_BYTES = (
    int(7 * QUOTA_BYTES + 0.7e9 * SCALE),
    5 * QUOTA_BYTES,
    493 * 10**6,
)
# The names in contributing/backup-files.md, with their first and last revisions.
SNAPSHOT = re.compile(r"snapshot-\d+-r(\d+)-.*\.backup")
SEGMENT = re.compile(r"segment-\d+-\d+-r(\d+)-(\d+)-.*\.backup")
WAIT_S = 120.0
SHARED, OWN, COMMON = "on the data disk", "on its own disk", "on one disk for all members"


class Disks(NamedTuple):
    """The disks of a cluster, which have the documented sizes for QUOTA_BYTES.

    Attributes:
        backup: SHARED, OWN or COMMON.
        has_wal: Whether the WAL is on the data disk. The WAL cannot be scaled down with the quota,
            so the disk then has far more room for the other files than a real disk.
        data_bytes: Replaces the documented size of the data disk.
    """

    members: int
    backup: str
    kind: str = "tmpfs"
    has_wal: bool = False
    data_bytes: int = 0

    def data_disk_bytes(self) -> int:
        """Return the size of a member's data disk."""
        shared_bytes = WAL_BYTES * self.has_wal + BACKUP_BYTES * (self.backup == SHARED)
        return self.data_bytes or DATA_BYTES + shared_bytes

    def margin_bytes(self) -> int:
        """Return the free space below which petcd may count the data disk as full.

        The margin is half of `petcd.storage.reserve.working_bytes`. The formula is repeated here,
        for a database at its quota, so that a larger margin in the product fails the check.
        """
        return min(self.data_disk_bytes() // 20, ((16 << 20) + QUOTA_BYTES) // 2)

    def __str__(self) -> str:
        members = "1 member" if self.members == 1 else f"{self.members} members"
        return f"{members} on {self.kind}{' with the WAL' * self.has_wal}, backup {self.backup}"


class LimitedSite(Site):
    """`expected` has the values that each key may have: the acknowledged one, and later tries."""

    def __init__(self, kind: str, layout: Layout) -> None:
        super().__init__(kind, layout)
        self.data_disks: dict[Server, Path] = {}
        self.backup_disks: dict[Server, Path] = {}
        self.expected: dict[bytes, set[bytes | None]] = {}
        self.revision = self.exits = 0
        self._random = Random(1)

    def mount(self, disks: Disks, stack: contextlib.ExitStack) -> None:
        """Give the members their disks, which `stack` unmounts."""

        def disk(path: Path, size_bytes: int) -> Path:
            if path.exists():
                return path
            return stack.enter_context(small_disk(path, size_bytes, disks.kind))

        for member in self.cluster.members:
            data = disk(member.folder / "disk", disks.data_disk_bytes())
            place = {SHARED: data, OWN: member.folder / "other", COMMON: self.folder / "other"}
            backup = disk(place[disks.backup], BACKUP_BYTES)
            self.data_disks[member], self.backup_disks[member] = data, backup
            member.flags += (f"--data-dir={data}/data", f"--quota-backend-bytes={QUOTA_BYTES}")
            if not disks.has_wal:
                member.flags += (f"--wal-dir={member.folder}/wal",)
            if self.kind == "petcd":
                member.flags += (f"--backup-dir={backup}/backup", "--log-level=warn")
            elif not disks.data_bytes:  # etcd's quota counts pages, and would stop etcd too early.
                member.flags += ("--quota-backend-bytes=0",)

    def alive(self) -> list[Server]:
        """Return the members whose process runs."""
        return [m for m in self.cluster.members if m.process and m.process.poll() is None]

    def supervise(self) -> None:
        """Start the members that have exited, as systemd or the kubelet would."""
        for member in self.cluster.members:
            if member.process is not None and member.process.poll() is not None:
                self.exits += 1
                member.spawn()

    async def put(self, client: petcd.AsyncClient[bytes], keys: list[bytes], size: int) -> None:
        """Write new values of `size` bytes in one transaction. Raises ClientError."""
        values = {key: self._random.randbytes(size) for key in keys}
        for key, value in values.items():
            self.expected.setdefault(key, {None}).add(value)
        result = await client.transaction(then=[petcd.Put(*pair) for pair in values.items()])
        self.expected.update({key: {value} for key, value in values.items()})
        self.revision = result.revision

    def wrong_keys(self, found: dict[bytes, bytes]) -> int:
        """Count the keys that lack their acknowledged value."""
        return sum(found.get(key) not in values for key, values in self.expected.items())

    async def read_keys(self, member: Server) -> dict[bytes, bytes]:
        """Return all keys of one member. Raises ClientError."""
        return await _read_all(self.client(member, 10))

    async def restore_keys(self, members: list[Server]) -> list[dict[bytes, bytes]]:
        """Restore each backup of `members`, and return its keys. Raises ServerFailed."""
        found, python = [], self._layout.python
        for disk in {self.backup_disks[member] for member in members}:
            with contextlib.closing(Server("petcd", name="default")) as restored:
                line = [python, "-m", "petcd.cli.petcd", "backup", "restore", f"{disk}/backup"]
                line.append(f"--data-dir={restored.folder}/data")
                ended = await asyncio.to_thread(subprocess.run, line, capture_output=True)
                if ended.returncode:
                    raise ServerFailed(f"the restore failed: {ended.stderr!r}")
                restored.spawn()
                await self.wait("the restored member", partial(_is_ready, restored))
                url = f"127.0.0.1:{restored.port}"
                found.append(
                    await _read_all(
                        petcd.AsyncClient(
                            url,
                            codec=petcd.BYTES,
                            user=self._user,
                            password=self._user,
                            timeout=WAIT_S,
                        )
                    )
                )
        return found

    def is_backed_up(self, member: Server) -> bool:
        """Return whether a snapshot and adjacent segments reach the last acknowledged write."""
        names = [
            name for *_, some in os.walk(self.backup_disks[member] / "backup") for name in some
        ]
        reached = max((int(one[1]) for one in map(SNAPSHOT.fullmatch, names) if one), default=0)
        for one in filter(None, map(SEGMENT.fullmatch, sorted(names))):
            if int(one[1]) <= reached:
                reached = max(reached, int(one[2]))
        return reached >= self.revision

    async def wait(self, what: str, condition: Callable[[], Awaitable[bool]]) -> float:
        """Return the real seconds until `condition` holds. Raises WaitTimeout."""

        async def holds() -> bool:
            with contextlib.suppress(petcd.errors.ClientError, OSError, ServerFailed):
                return await condition()
            return False

        def describe() -> str:
            return f"{what}: " + " ".join(member.log() for member in self.cluster.members)

        began_s = time.monotonic()
        await async_wait_until(holds, describe, timeout_s=WAIT_S, interval_s=0.2)
        return time.monotonic() - began_s


async def _is_ready(member: Server) -> bool:
    with contextlib.closing(HTTPConnection("127.0.0.1", member.port, timeout=10)) as connection:
        connection.request("GET", "/readyz")
        return (await asyncio.to_thread(connection.getresponse)).status == 200


async def _read_all(client: petcd.AsyncClient[bytes]) -> dict[bytes, bytes]:
    async with client:
        return {each.raw_key: each.value for each in await client.range(prefix="/")}


@contextlib.asynccontextmanager
async def limited_site(kind: str, disks: Disks, layout: Layout) -> AsyncIterator[LimitedSite]:
    """Yield a started site, and remove its disks afterwards. Raises CannotMount."""
    site = LimitedSite(kind, layout._replace(members=disks.members))
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, site.folder, ignore_errors=True)
        await asyncio.to_thread(site.mount, disks, stack)
        for member in site.cluster.members:
            stack.callback(member.kill)
        await site.start()
        yield site
