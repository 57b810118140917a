"""The workload that records a profile for the C compiler. `python -m` runs it.

It sends a broad mix of requests to a cluster with TLS, authentication and a backup, to a single
member without these, and to a gRPC proxy. All of them listen on loopback. The benchmarks use other
programs and other data, so they do not measure what was trained.

An instrumented process adds its counts to the profile when it exits normally.
"""

import asyncio
import base64
import contextlib
import http.client
import json
import os
import random
import socket
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

from petcd.client.aio.client import AsyncClient
from petcd.client.settings import Tls
from petcd.client.transactions import Delete, Get, Key, Put
from petcd.server.process.self_signed import self_signed

type Client = AsyncClient[str]
type Load = Callable[[Client], Awaitable[object]]

HOST = "127.0.0.1"
PASSWORD = "only for training"
KEYS = 5_000
CONNECTIONS = 12
CALLERS = (1, 48)  # one request at a time, and batches
TIMEOUT_S = 120.0  # an instrumented member is slow, and so is an emulated machine


def key() -> str:
    number = random.randrange(KEYS)
    return f"/services/{number % 50}/instance-{number}"


def folder() -> str:
    return f"/services/{random.randrange(50)}/"


def value() -> str:
    return random.randbytes(random.choice((4, 20, 60, 150, 700))).hex()


async def swap(client: Client) -> None:
    name = key()
    if found := await client.get(name):
        await client.replace(name, value(), revision=found.revision)
    else:
        await client.create(name, value())


async def transact(client: Client) -> None:
    names = {key() for _ in range(random.choice((2, 5, 100)))}
    await client.transaction(
        when=[Key(name).version >= 0 for name in names],
        then=[Put(name, value()) if random.random() < 0.8 else Delete(name) for name in names],
        otherwise=[Get(name) for name in names],
    )


async def use_lease(client: Client) -> None:
    async with client.lease(TIMEOUT_S) as lease:
        await client.put(f"/sessions/{lease.id}", value(), lease=lease)
        await lease.renew()


async def use_lock(client: Client) -> None:
    async with client.lock(f"/locks/{random.randrange(8)}", ttl=TIMEOUT_S):
        await client.get(key())


async def use_queue(client: Client) -> None:
    async with client.queue("/jobs") as queue:
        await queue.push(value())
        if job := await queue.pull(timeout=TIMEOUT_S):
            await job.done()


# Each load, and how often it runs for each number of callers.
LOADS: tuple[tuple[Load, int], ...] = (
    (lambda client: client.put(key(), value()), 1_500),
    (lambda client: client.get(key()), 1_500),
    (lambda client: client.get(key(), serializable=True), 500),
    (lambda client: client.range(prefix=folder()), 100),
    (lambda client: client.range(prefix="/services/", limit=500, keys_only=True), 50),
    (lambda client: client.range(prefix=folder(), count_only=True), 100),
    (lambda client: client.delete(key()), 200),
    (swap, 200),
    (transact, 50),
    (use_lease, 100),
    (use_lock, 100),
    (use_queue, 50),
)


async def repeat(load: Load, client: Client, count: int) -> None:
    for _ in range(count):
        await load(client)


async def follow(client: Client, prefix: str) -> None:
    async with client.watch(prefix=prefix, previous=random.random() < 0.5) as events:
        async for _ in events:
            pass


async def replay(client: Client, revision: int) -> None:
    """Reads all changes since `revision` from the history, and then compacts them."""
    last = (await client.put("/services/last", value())).revision
    async with client.watch(prefix="/services/", revision=revision) as events:
        async for event in events:
            if event.revision == last:
                break
    await client.compact(last)


async def send_loads(urls: list[str], tls: Tls | None = None) -> None:
    """Runs all loads over several connections, while some of the keys are watched."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(
                AsyncClient(
                    urls[number % len(urls)],
                    tls=tls,
                    user="root" if tls else "",
                    password=PASSWORD if tls else "",
                    timeout=TIMEOUT_S,
                )
            )
            for number in range(CONNECTIONS)
        ]
        await clients[0].get(key())  # unlike a write, a read is retried until a member serves
        first = (await clients[0].put(key(), value())).revision
        async with asyncio.TaskGroup() as tasks:
            watches = [tasks.create_task(follow(client, folder())) for client in clients]
            for load, count in LOADS:
                for callers in CALLERS:
                    chosen = (clients[number % CONNECTIONS] for number in range(callers))
                    await asyncio.gather(*(repeat(load, each, count // callers) for each in chosen))
            for watch in watches:
                watch.cancel()
        await replay(clients[0], first)
        await clients[0].delete(prefix=folder())


def send_http_loads(port: int) -> None:
    """Uses the JSON gateway and the v2 API."""
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=TIMEOUT_S)) as link:

        def call(method: str, path: str, body: str = "") -> None:
            link.request(method, path, body, form if path.startswith("/v2/") else {})
            response = link.getresponse()
            text = response.read()
            assert response.status < 300, (path, response.status, text)

        for number in range(300):
            name = base64.b64encode(key().encode()).decode()
            call("POST", "/v3/kv/put", json.dumps({"key": name, "value": value()}))
            call("POST", "/v3/kv/range", json.dumps({"key": name}))
            call("PUT", f"/v2/keys/nodes/{number}", f"value={value()}")
            call("GET", f"/v2/keys/nodes/{number}")
            if number % 20 == 0:
                call("POST", "/v3/kv/range", json.dumps({"key": name, "range_end": "AA=="}))
                call("GET", "/v2/keys/nodes?recursive=true")


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in sockets]


@contextlib.contextmanager
def running(*arguments: str) -> Iterator[None]:
    """Runs the `etcd` command, without the `ETCD_*` variables of the build's environment."""
    command = [sys.executable, "-m", "petcd.cli.etcd", *arguments]
    variables = {name: text for name, text in os.environ.items() if not name.startswith("ETCD")}
    with subprocess.Popen(command, env=variables) as process:
        try:
            yield
        finally:
            process.terminate()
            process.wait()
    assert process.returncode == 0, (command, process.returncode)


def member_flags(directory: Path, url: str, peer_url: str) -> list[str]:
    return [
        *(f"--name={directory.name}", f"--data-dir={directory}", "--log-level=error"),
        *(f"--listen-client-urls={url}", f"--advertise-client-urls={url}"),
        *(f"--listen-peer-urls={peer_url}", f"--initial-advertise-peer-urls={peer_url}"),
    ]


def train_cluster(directory: Path) -> None:
    urls = [f"https://{HOST}:{port}" for port in free_ports(6)]
    peers = {f"m{number}": url for number, url in enumerate(urls[3:])}
    cert, secret = self_signed(str(directory / "tls"), [HOST], 1)
    (directory / "password").write_text(PASSWORD)
    shared = [
        *(f"--cert-file={cert}", f"--key-file={secret}", "--peer-auto-tls"),
        "--election-timeout=5000",  # a busy build machine must cause no election
        f"--initial-cluster={','.join(f'{name}={url}' for name, url in peers.items())}",
        f"--initial-root-password-file={directory / 'password'}",
    ]
    with contextlib.ExitStack() as stack:
        for url, (name, peer_url) in zip(urls, peers.items(), strict=False):
            flags = member_flags(directory / name, url, peer_url)
            stack.enter_context(running(*flags, *shared, f"--backup-dir={directory / name}.backup"))
        asyncio.run(send_loads(urls[:3], Tls(ca=cert)))


def train_member(directory: Path) -> None:
    """Trains one member, and then its restart with a proxy in front of it."""
    ports = free_ports(3)
    url, peer_url, proxy_url = (f"http://{HOST}:{port}" for port in ports)
    flags = [*member_flags(directory / "one", url, peer_url), f"--initial-cluster=one={peer_url}"]
    with running(*flags):
        asyncio.run(send_loads([url]))
        send_http_loads(ports[0])
    proxy = (f"--endpoints={url}", f"--listen-addr={HOST}:{ports[2]}", "--namespace=/tenant")
    with running(*flags), running("grpc-proxy", "start", f"--data-dir={directory}/proxy", *proxy):
        asyncio.run(send_loads([proxy_url]))


def main() -> None:
    random.seed(0)
    with tempfile.TemporaryDirectory(prefix="petcd-training-") as directory:
        train_cluster(Path(directory))
        train_member(Path(directory))


if __name__ == "__main__":
    main()
