"""Applications that run until they are killed: `loads.py FUNCTION [URL]`."""

import asyncio
import itertools
import os
import socket
import sys
from contextlib import suppress

import petcd

_URLS = ["https://10.0.0.1:2379", "https://10.0.0.2:2379", "https://h3:2379"]
_ROOT = "/mnt/original/clients/root.pem"


def _connect(urls: list[str], pair: str = _ROOT) -> petcd.AsyncClient[str]:
    tls = petcd.Tls(ca="/mnt/original/ca.pem", cert=pair, key=pair)
    return petcd.AsyncClient(urls, tls=tls, timeout=30)


async def _put_forever(urls: list[str], key: str, size: int, batch: int, pause_s: float) -> None:
    async with _connect(urls) as client:
        while True:
            value = os.urandom(size // 2).hex()
            await asyncio.gather(*(client.put(f"{key}/{n}", value) for n in range(batch)))
            await asyncio.sleep(pause_s)


async def writes(urls: list[str]) -> None:
    await _put_forever(urls, "writes", 256, 30, 0.2)


async def large_values(urls: list[str]) -> None:
    await _put_forever(urls[1:], "large", 1_000_000, 1, 2)


async def watchers(urls: list[str]) -> None:
    async def follow(client: petcd.AsyncClient[str], number: int) -> None:
        async with client.watch(prefix=f"watched/{number % 100}") as events:
            async for _ in events:
                pass

    async with _connect(urls[2:]) as client:
        followers = (follow(client, number) for number in range(1000))
        await asyncio.gather(_put_forever(urls, "watched", 100, 5, 0.5), *followers)


async def leases(urls: list[str]) -> None:
    """Renew 100 leases, and let others expire."""

    async def hold(client: petcd.AsyncClient[str], number: int) -> None:
        async with client.lease(10) as lease:
            await client.put(f"held/{number}", "", lease=lease)
            while True:
                await client.put(f"expiring/{number}", "", ttl=2)
                await asyncio.sleep(8)

    async with _connect(urls[1:]) as client:
        await asyncio.gather(*(hold(client, number) for number in range(100)))


async def listings(urls: list[str]) -> None:
    async with _connect(urls) as client:
        await asyncio.gather(*(client.put(f"listed/{n}", "v" * 500) for n in range(1000)))
        while True:
            await client.range(prefix="listed/")
            await asyncio.sleep(0.5)


async def short_connections(urls: list[str]) -> None:
    for url in itertools.cycle(urls):
        async with _connect([url]) as client:
            await client.get("marker")
        await asyncio.sleep(0.1)


async def tcp_checks(urls: list[str]) -> None:
    """Open and close connections without a TLS handshake, as a load balancer's check does."""
    for url, port in itertools.cycle(itertools.product(urls, (2379, 2380))):
        socket.create_connection((url.split(":")[1].strip("/"), port)).close()
        await asyncio.sleep(0.2)


async def maintenance(urls: list[str]) -> None:
    async with _connect(urls) as client:
        for url in itertools.cycle(urls):
            await client.compact((await client.put("compacted", "")).revision)
            await client.maintenance.defragment(url)
            await client.maintenance.snapshot("/tmp/periodic.db")
            await asyncio.sleep(5)


async def locked_out(urls: list[str]) -> None:
    for url in itertools.cycle(urls):
        try:
            async with _connect([url], "/tmp/app.pem") as client:
                await client.get("marker", timeout=1)
        except petcd.errors.ClientError as error:
            print("locked out:", error, flush=True)
        await asyncio.sleep(0.3)


async def leak_connections(urls: list[str]) -> None:
    clients = [_connect(urls) for _ in range(300)]
    for client in clients:
        with suppress(petcd.errors.ClientError):
            await client.get("marker", timeout=2)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]](sys.argv[2:] or _URLS))
