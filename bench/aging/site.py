"""A cluster of petcd or etcd whose time passes in steps, and the operator who maintains it.

petcd runs with `testkit.stepped_clock`, so its own timers compact, expire and back up. A Go
program's clock cannot be replaced. For etcd, `advance` therefore sends the compactions and lease
revocations that `RETENTION_S` and the leases' TTLs would have caused.
"""

import asyncio
import contextlib
import shutil
import ssl
import sys
from base64 import b64encode
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import NamedTuple

import petcd
from testkit.aged_store import silent_peer_url
from testkit.clusters import Cluster, enable_tls
from testkit.polling import async_wait_until
from testkit.servers import START_TIMEOUT_S, Server, ServerFailed, scratch_folder
from testkit.stepped_clock import SteppedClock

ETCD = "etcd-3.7"
HOUR_S = 3_600
RETENTION_S = 12 * HOUR_S
TIMEOUT_S = 60.0
WRITE_INTERVAL_S = 0.5
ROOT = "root"  # also the password
FLAGS = (
    "--quota-backend-bytes=0",  # the default
    "--strict-reconfig-check=false",  # otherwise, a membership change waits for five real seconds
    "--election-timeout=3000",  # so that a busy machine causes no election
)


class Layout(NamedTuple):
    """The shape of a cluster. Several members use TLS and authentication.

    Attributes:
        python: The interpreter whose petcd runs.
        has_backup: Whether all petcd members write a continuous backup to one directory.
    """

    members: int = 1
    flags: Sequence[str] = ()
    python: str = sys.executable
    has_backup: bool = False


class Site:
    """A cluster of one kind. In a cluster of three, the first member is never restarted."""

    def __init__(self, kind: str, layout: Layout) -> None:
        self.kind = kind
        self.folder = scratch_folder("aging")
        self.backup_dir = self.folder / "backup"
        self.clock = SteppedClock(self.folder / "clock")
        self._layout = layout
        self._is_secure = layout.members > 1
        self._user = ""
        self._urls: dict[Server, str] = {}
        self._revisions: deque[tuple[float, int]] = deque()  # etcd's, with their times
        self._lease_ends_s: dict[int, float] = {}  # etcd's, by lease ID
        self.cluster = Cluster([self._new_member() for _ in range(layout.members)])

    def _new_member(self) -> Server:
        name = f"m{len(self._urls) + 1}"
        (self.folder / name).mkdir()
        member = Server(
            self.kind, *FLAGS, *self._layout.flags, name=name, folder=self.folder / name
        )
        if self.kind == "petcd":
            member.program = self.clock.petcd(self._layout.python)
            if self._layout.has_backup:
                member.flags += (f"--backup-dir={self.backup_dir}",)
        plain_url = f"http://127.0.0.1:{member.port}"
        self._urls[member] = enable_tls(member) if self._is_secure else plain_url
        return member

    async def start(self) -> None:
        """Start the members, and enable authentication if there are several."""
        await self.cluster.start()
        if self._is_secure:
            async with self.client() as client:
                await client.users.add(ROOT, ROOT)
                await client.roles.add(ROOT)
                await client.users.grant(ROOT, ROOT)
                await client.users.enable()
            self._user = ROOT

    def client(
        self, member: Server | None = None, timeout_s: float = TIMEOUT_S
    ) -> petcd.AsyncClient[bytes]:
        """Return a new client of `member`, or of the first member."""
        return petcd.AsyncClient(
            self._urls[member or self.cluster.members[0]],
            codec=petcd.BYTES,
            user=self._user,
            password=self._user,
            tls=petcd.Tls(verify=False) if self._is_secure else None,
            timeout=timeout_s,
        )

    def http(self, member: Server, requests: Sequence[tuple[str, str]]) -> bytes:
        """Send (method, path) requests on one connection, and return the last body. Blocks."""
        host = self._urls[member].partition("//")[2]
        connection = HTTPConnection(host, timeout=TIMEOUT_S)
        if self._is_secure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = HTTPSConnection(host, timeout=TIMEOUT_S, context=context)
        login = b64encode(f"{ROOT}:{ROOT}".encode()).decode()
        headers, body = {"Authorization": f"Basic {login}"} if self._user else {}, b""
        with contextlib.closing(connection):
            for method, path in requests:
                connection.request(method, path, headers=headers)
                response = connection.getresponse()
                body = response.read()
                if response.status >= 300:
                    raise ServerFailed(f"{method} {path}: status {response.status}: {body[:200]!r}")
        return body

    async def metrics(self, member: Server) -> dict[str, float]:
        """Return the value of each metric series."""
        text = await asyncio.to_thread(self.http, member, [("GET", "/metrics")])
        lines = (line.rpartition(" ") for line in text.decode().splitlines() if line[:1] != "#")
        return {series: float(value) for series, _, value in lines if series}

    # -- time ---------------------------------------------------------------------------------

    async def advance(self, span_s: float) -> None:
        """Let `span_s` seconds pass, and wait until every member serves again."""
        if self.kind == "petcd":
            await self.clock.advance(span_s)
        else:
            await self._advance_etcd(span_s)
        await self._wait_serving()

    async def _advance_etcd(self, span_s: float) -> None:
        now_s, ends_s = self.clock.now_s, self._lease_ends_s
        self.clock.now_s += span_s
        async with self.client() as client:
            self._revisions.append((now_s, (await client.maintenance.status()).revision))
            while self._revisions and self._revisions[0][0] + RETENTION_S <= self.clock.now_s:
                await client.compact(self._revisions.popleft()[1])
            for lease in await client.leases.list():
                if lease not in ends_s and (status := await client.leases.status(lease)):
                    ends_s[lease] = now_s + status.ttl
                if ends_s.get(lease, 0) <= self.clock.now_s:
                    await client.leases.revoke(lease)

    async def _wait_serving(self, meanwhile: Callable[[], Awaitable[object]] | None = None) -> None:
        """Wait until every member is ready, and call `meanwhile` after each failed check."""
        for member in self.cluster.members:

            async def serves(member: Server = member) -> bool:
                if member.process is None or member.process.poll() is not None:
                    raise ServerFailed(f"{self.kind} member {member.name} exited: {member.log()}")
                with contextlib.suppress(OSError, ServerFailed):
                    return bool(await asyncio.to_thread(self.http, member, [("GET", "/readyz")]))
                if meanwhile is not None:
                    await meanwhile()
                    await asyncio.sleep(WRITE_INTERVAL_S)
                return False

            def describe(member: Server = member) -> str:
                return f"{self.kind} member {member.name} is not ready: {member.log()}"

            await async_wait_until(serves, describe, timeout_s=START_TIMEOUT_S, interval_s=0.02)

    # -- the operator -------------------------------------------------------------------------

    async def restart(self, *, is_crash: bool) -> None:
        """Restart the second member, or the only member."""
        member = self.cluster.members[:2][-1]
        await asyncio.to_thread(member.kill if is_crash else member.stop)
        member.spawn()
        await self._wait_serving()

    async def change_leader(self) -> None:
        """Transfer leadership to the next member, if there is one."""
        members = self.cluster.members
        if len(members) == 1:
            return
        ids = []
        for member in members:
            async with self.client(member) as client:
                status = await client.maintenance.status()
                ids.append(status.member_id)
        position = ids.index(status.leader)
        async with self.client(members[position]) as client:
            await client.maintenance.move_leader(ids[(position + 1) % len(ids)])
        await self._wait_serving()

    async def change_members(self) -> None:
        """Replace the last member. A single member adds a learner, and removes it again."""
        members = self.cluster.members
        async with self.client() as client:
            if len(members) == 1:
                with silent_peer_url() as url:
                    await client.members.remove((await client.members.add(url, learner=True)).id)
                return
            async with self.client(members[-1]) as own_client:
                old_id = (await own_client.maintenance.status()).member_id
            old = members.pop()
            await asyncio.to_thread(old.stop)
            await self._wait_serving()
            await client.members.remove(old_id)
            shutil.rmtree(old.folder)
            members.append(new := self._new_member())
            await client.members.add(new.peer_url)
        new.initial_cluster_state = "existing"
        self.cluster.introduce()
        new.spawn()
        async with self.client() as client:
            # etcd 3.7 does not count a snapshot as applied until it has applied a later entry. If
            # the snapshot has over 5,000 entries, a new member of an idle cluster therefore rejects
            # its own registration as "too many requests", and never becomes ready.
            await self._wait_serving(meanwhile=partial(client.delete, "/absent"))

    async def smallest_file_bytes(self) -> int:
        """Compact all history, defragment the first member, and return the size of its file."""
        async with self.client() as client:
            revision = (await client.put("/last", b"")).revision
            await client.compact(revision, physical=True)
            await client.maintenance.defragment()
            if self.kind != "petcd":  # bbolt's file also has preallocated space, which is left out
                return (await client.maintenance.status()).database_bytes
        return database_file(self.cluster.members[0]).stat().st_size


def database_file(member: Server) -> Path:
    return member.folder / "data" / "member" / "snap" / "db"


@contextlib.asynccontextmanager
async def running_site(kind: str, layout: Layout) -> AsyncIterator[Site]:
    """Yield a started site, and remove its files afterwards."""
    site = Site(kind, layout)
    try:
        await site.start()
        yield site
    finally:
        for member in site.cluster.members:
            member.kill()
        shutil.rmtree(site.folder, ignore_errors=True)
