r"""Proxy registration (`--resolver-prefix`), which lets clients discover all proxies.

    PREFIX/ADDRESS  {"Op":0,"Addr":"ADDRESS","Metadata":"{\\"name\\":\\"HOST\\"}"}   with a lease

Each proxy watches the other proxies' keys. The key of a proxy that crashes disappears when its
lease expires. The format is that of etcd's Go client, so its resolvers can read these keys too.
"""

import asyncio
import json
import socket
from collections.abc import Coroutine
from typing import Any

from petcd.client.aio.client import AsyncClient
from petcd.client.errors import ClientError
from petcd.client.results import KeyValue
from petcd.proxy.log import Log
from petcd.wire.cluster import Member

RETRY_S = 1.0
DEREGISTER_TIMEOUT_S = 1.0


class Registry:
    """Registers this proxy under a key prefix, and tracks the other proxies registered there.

    `client` must add the proxy's `--namespace` prefix, if any, to its keys.
    """

    def __init__(
        self, client: AsyncClient[bytes], *, prefix: str, address: str, ttl_s: int, log: Log
    ) -> None:
        self._client = client
        self._prefix = prefix + "/"
        self._address = address
        self._ttl_s = ttl_s
        self._log = log
        self._proxies: dict[bytes, Member] = {}
        self._tasks: list[asyncio.Task[None]] = []

    def start(self) -> None:
        """Register this proxy and watch the other proxies, until `stop` is called."""
        jobs: tuple[Coroutine[Any, Any, None], ...] = (self._register(), self._follow())
        self._tasks = [asyncio.get_running_loop().create_task(job) for job in jobs]

    async def stop(self) -> None:
        """Deregister this proxy, if a member responds in time."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)
        await self._client.close()

    def proxies(self) -> list[Member]:
        """Return all registered proxies, sorted by address."""
        return [self._proxies[key] for key in sorted(self._proxies)]

    # -- this proxy ------------------------------------------------------------------------------

    async def _register(self) -> None:
        while True:
            try:
                await self._stay_registered()
                self._log.warn("session expired; creating a new session to rejoin")
            except ClientError as error:
                self._log.warn("failed to register the proxy", error=str(error))
            await asyncio.sleep(RETRY_S)

    async def _stay_registered(self) -> None:
        """Register this proxy and wait until its lease is lost. Raises ClientError."""
        lost = asyncio.Event()
        lease = await self._client.lease(self._ttl_s, on_lost=lambda _: lost.set())
        try:
            key, value = self._prefix + self._address, entry_of(self._address)
            await self._client.put(key, value, lease=lease)
            fields = {"addr": self._address, "lease-ttl": self._ttl_s}
            self._log.info("registered session with lease", **fields)
            await lost.wait()
        finally:
            if not lost.is_set():
                try:
                    await lease.revoke(timeout=DEREGISTER_TIMEOUT_S)
                except ClientError as error:
                    self._log.warn("failed to deregister the proxy", error=str(error))

    # -- all proxies -------------------------------------------------------------------------------

    async def _follow(self) -> None:
        while True:
            try:
                page = await self._client.range(prefix=self._prefix)
                self._proxies.clear()
                for kv in page:
                    self._add(kv)
                await self._watch(page.revision + 1)
            except ClientError as error:
                self._log.warn("failed to watch the registered proxies", error=str(error))
            await asyncio.sleep(RETRY_S)

    async def _watch(self, revision: int) -> None:
        async with self._client.watch(prefix=self._prefix, revision=revision) as events:
            async for event in events:
                if event.kind == "put":
                    self._add(event.kv)
                else:
                    self._proxies.pop(event.kv.raw_key, None)

    def _add(self, kv: KeyValue[bytes]) -> None:
        member = member_of(kv.raw_value)
        if member is None:
            self._log.warn("ignored a malformed proxy registration", key=kv.key)
        else:
            self._proxies[kv.raw_key] = member


def entry_of(address: str) -> bytes:
    """Return the value that a proxy at `address` registers."""
    metadata = json.dumps({"name": socket.gethostname()}, separators=(",", ":"))
    entry = {"Op": 0, "Addr": address, "Metadata": metadata}
    return json.dumps(entry, separators=(",", ":")).encode()


def member_of(value: bytes) -> Member | None:
    """Parse a registered value into a Member. Returns None if the value is malformed."""
    try:
        entry = json.loads(value)
        address, name = entry["Addr"], json.loads(entry["Metadata"]).get("name", "")
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None
    if not isinstance(address, str) or not isinstance(name, str):
        return None
    return Member(name=name, clientURLs=[address])
