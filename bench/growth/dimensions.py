"""Everything that can grow in a member, and a member that has a given amount of each.

Tombstones, history and keys share the prefix `APP`, so that a read of that prefix meets all three.
Authentication, the audit log, tenant limits, lease checkpoints and continuous backup are enabled.
"""

import asyncio
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from bench.growth.client import Client, Stream, Traffic, for_each, prefix
from petcd.wire.auth import Permission, PermissionType, UserAddOptions
from testkit.polling import async_wait_until
from testkit.servers import Server, running

APP, KEY, HOT_KEY, QUIET, LOCK = b"/app/", b"/app/z", b"/app/hot/0", b"/app/quiet/", b"/lock"
LEASE, SHARED_LEASE = 1, 2  # All keys of the dimension `keys` have the shared lease.
TTL_S = 3600
HOT_KEYS = 10
OLD_REVISION = 100  # This revision precedes all growth. Earlier revisions overwrite `KEY`.
# The CPU time of a sync would hide the cost of a small write.
FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4", "--election-timeout=500")
FEATURES = (
    "--enable-lease-checkpoint",
    "--user-rate-limits=*=1000000",
    "--prefix-keys-limits=/app/=1000000000",
)


@dataclass
class Member:
    """A running member, with a client for root and one for a user who may access `/`."""

    server: Server
    root: Client
    app: Client
    watches: Stream  # also carries the watches of the dimension `watchers`
    cleanup: ExitStack
    compacted: int = 1


async def connect(server: Server, traffic: Traffic, cleanup: ExitStack) -> Client:
    connection = await server.connect()
    cleanup.callback(connection.close)
    return Client(connection, server.port, traffic)


def permission(key: bytes) -> Permission:
    return Permission(permType=PermissionType.READWRITE, **prefix(key))


async def add_keys(client: Client, count: int) -> None:
    await client.put_all([b"/app/keys/%07d" % n for n in range(count)], SHARED_LEASE)


async def add_history(client: Client, count: int) -> None:
    await client.put_all([b"/app/hot/%d" % (n % HOT_KEYS) for n in range(count)], per_txn=HOT_KEYS)


async def add_tombstones(client: Client, count: int) -> None:
    await client.put_all([b"/app/deleted/%07d" % n for n in range(count)])
    await client.call("KV/DeleteRange", **prefix(b"/app/deleted/"))


async def add_leases(client: Client, count: int) -> None:
    await for_each(range(count), lambda _: client.call("Lease/LeaseGrant", TTL=TTL_S))


async def add_watchers(m: Member, count: int) -> None:
    """Watch single keys, prefixes and overlapping ranges, which no case writes to."""

    async def add(number: int) -> None:
        key = b"/watched/%07d/" % number
        ends = b"", prefix(key)["range_end"], b"/watched0"
        await m.watches.watch(key=key, range_end=ends[number % 3])

    await for_each(range(count), add)


async def add_v2_watchers(m: Member, count: int) -> None:
    async def add(number: int) -> None:
        path = f"/v2/keys/watched/{number}?wait=true&recursive=true"
        reader, writer = await asyncio.open_connection("127.0.0.1", m.server.port)
        m.cleanup.callback(writer.close)
        headers = f"Host: 127.0.0.1\r\nAuthorization: {m.app.authorization(path)}\r\n"
        writer.write(f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode())
        status = await reader.readline()
        assert b" 200 " in status, status

    await for_each(range(count), add)


async def add_waiters(m: Member, count: int) -> None:
    async def add(_: int) -> None:
        lease = await m.app.call("Lease/LeaseGrant", TTL=TTL_S)
        Stream(m.app, "Lock/Lock").send(is_last=True, name=LOCK, lease=lease.ID)

    async def are_waiting() -> bool:
        response = await m.app.call("KV/Range", count_only=True, **prefix(LOCK))
        return bool(response.count == count)

    await for_each(range(count), add)
    await async_wait_until(are_waiting)


async def add_user(client: Client, name: str, password: str = "") -> None:
    options = UserAddOptions(no_password=not password)
    await client.call("Auth/UserAdd", name=name, password=password, options=options)
    await client.call("Auth/RoleAdd", name=name)
    await client.call("Auth/UserGrantRole", user=name, role=name)


async def add_users(client: Client, count: int) -> None:
    await for_each(range(count), lambda number: add_user(client, f"tenant{number}"))


async def add_permissions(client: Client, count: int) -> None:
    for number in range(count):
        await client.call("Auth/RoleGrantPermission", name="app", perm=permission(b"%d/" % number))


async def add_connections(m: Member, count: int) -> None:
    """Open connections that each have a token and a watch stream."""

    async def add(_: int) -> None:
        client = await connect(m.server, m.app.traffic, m.cleanup)
        await client.stay_logged_in("app")

    await for_each(range(count), add)


STORED = {
    "keys": add_keys,
    "history": add_history,
    "tombstones": add_tombstones,
    "leases": add_leases,
    "users": add_users,
    "permissions": add_permissions,
}
CONNECTED = {
    "waiters": add_waiters,
    "watchers": add_watchers,
    "v2-watchers": add_v2_watchers,
    "connections": add_connections,
}
LARGE = {
    "keys": 20_000,
    "history": 20_000,
    "tombstones": 20_000,
    "leases": 10_000,
    "users": 2_000,
    "permissions": 300,
    "waiters": 1_000,
    "watchers": 10_000,
    "v2-watchers": 2_000,
    "connections": 2_000,
}
SMALL = {name: size // 100 for name, size in LARGE.items()}


async def _fill(client: Client, sizes: Mapping[str, int]) -> None:
    for name in ("root", "app", "other"):
        await add_user(client, name, password=name)
    await client.call("Auth/RoleGrantPermission", name="app", perm=permission(b"/"))
    for lease in (LEASE, SHARED_LEASE):
        await client.call("Lease/LeaseGrant", ID=lease, TTL=TTL_S)
    await client.put(QUIET + b"key")
    await for_each(range(2, OLD_REVISION), lambda _: client.put(KEY))
    for name, add in STORED.items():
        await add(client, sizes[name])


class Template(NamedTuple):
    """A filled data directory, from which members start faster than they could be filled."""

    data: Path
    sizes: Mapping[str, int]

    @asynccontextmanager
    async def member(self, *flags: str) -> AsyncIterator[Member]:
        """Start a member on a copy of the directory, and connect its clients."""
        with ExitStack() as cleanup:
            server, traffic = Server("petcd", *FLAGS, *FEATURES, *flags), Traffic()
            cleanup.callback(server.close)
            cleanup.callback(server.kill)
            server.flags += tuple(f"--{f}={server.folder / f}" for f in ("audit-log", "backup-dir"))
            await asyncio.to_thread(shutil.copytree, self.data, server.folder / "data")
            await server.start()
            root, app = [await connect(server, traffic, cleanup) for _ in range(2)]
            await root.call("Auth/AuthEnable")
            await root.stay_logged_in("root")
            member = Member(server, root, app, await app.stay_logged_in("app"), cleanup)
            for name, add in CONNECTED.items():
                await add(member, self.sizes[name])
            await root.put(QUIET + b"key")
            await app.http("PUT", "/v2/keys/directory?dir=true")  # is hidden from v3 reads
            yield member


@asynccontextmanager
async def template_with(sizes: Mapping[str, int]) -> AsyncIterator[Template]:
    async with running("petcd", *FLAGS) as server:
        with ExitStack() as cleanup:
            await _fill(await connect(server, Traffic(), cleanup), sizes)
        await asyncio.to_thread(server.stop)
        yield Template(server.folder / "data", sizes)
