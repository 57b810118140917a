"""Service discovery: backends register themselves, and HAProxy sends them requests.

                                  ┌─> petcd dns ───────────> HAProxy (dns.cfg)
    backends ─> three members ────┤
                                  └─> petcd config render ─> HAProxy (templates/haproxy.cfg.tmpl)

The service grows from 3 to 100 backends and shrinks again, and the cluster's leader is killed while
it grows. A client sends requests to each HAProxy throughout. The first failed request ends the run.

Usage: python examples/haproxy_discovery/demo.py [FIRST_PORT]

Needs `haproxy` in PATH, and nine consecutive free ports on 127.0.0.1.
"""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter, deque
from contextlib import AsyncExitStack, ExitStack, chdir, suppress
from pathlib import Path

import petcd

HERE = Path(__file__).resolve().parent
PETCD = (sys.executable, "-m", "petcd.cli.petcd")
ETCD = (sys.executable, "-m", "petcd.cli.etcd")
HOST = "127.0.0.1"
SAMPLE = 300
"""How many consecutive responses must be spread evenly over the backends."""
TIMEOUT_S = 120

Process = subprocess.Popen[bytes]


class Backends:
    """HTTP servers that respond with their own port, and register as the service `web`."""

    def __init__(self, client: petcd.AsyncClient[str], stack: AsyncExitStack) -> None:
        self.registered: dict[int, AsyncExitStack] = {}
        self._registry = client.registry()
        self._stack = stack

    async def scale(self, size: int) -> None:
        while len(self.registered) < size:
            server = await asyncio.start_server(self._respond, HOST, 0)
            self._stack.callback(server.close)
            port = server.sockets[0].getsockname()[1]
            block = self.registered[port] = await self._stack.enter_async_context(AsyncExitStack())
            await block.enter_async_context(
                self._registry.register("web", f"{HOST}:{port}", ttl=30)
            )
        while len(self.registered) > size:
            # The server keeps running, because HAProxy needs a moment to learn of the change.
            await self.registered.popitem()[1].aclose()

    async def _respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, asyncio.CancelledError, OSError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.0 200 OK\r\n\r\n%d" % writer.get_extra_info("sockname")[1])
        writer.close()


class Traffic:
    """Sends requests to one HAProxy, and remembers which backends responded last."""

    def __init__(self, route: str, port: int) -> None:
        self._route = route
        self._port = port
        self._latest: deque[int] = deque(maxlen=SAMPLE)

    async def send(self) -> None:
        while True:
            try:
                self._latest.append(await self._request())
            except OSError:
                if self._latest:  # Only a proxy that is still starting may fail.
                    raise
            await asyncio.sleep(0.01)

    async def _request(self) -> int:
        reader, writer = await asyncio.open_connection(HOST, self._port)
        try:
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        finally:
            writer.close()
        if b" 200 " not in head:  # HAProxy responds with 503 if it has no backend.
            raise ConnectionError(f"{self._route}: HAProxy responded with {head!r}")
        return int(body)

    async def wait_until_even(self, ports: set[int]) -> None:
        share = SAMPLE // len(ports)
        async with asyncio.timeout(TIMEOUT_S):
            while Counter(self._latest) != Counter(dict.fromkeys(ports, share)):
                await asyncio.sleep(0.05)
        print(f"{self._route}: {len(ports)} backends served {share} requests each", flush=True)


async def kill_leader(client: petcd.AsyncClient[str], members: dict[str, Process]) -> None:
    while True:
        for endpoint, process in members.items():
            if (await client.maintenance.status(endpoint)).is_leader:
                process.kill()
                print("killed the leader", flush=True)
                return


def start(stack: ExitStack, name: str, *command: str) -> Process:
    """Run a command until `stack` closes. Its output goes to `NAME.log`."""
    with open(f"{name}.log", "w") as log:
        process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
    stack.callback(process.terminate)
    return process


def start_cluster(stack: ExitStack, port: int) -> dict[str, Process]:
    peers = {f"m{number}": f"http://{HOST}:{port + 3 + number}" for number in range(3)}
    cluster = ",".join(f"{name}={peer}" for name, peer in peers.items())
    members = {}
    for number, (name, peer) in enumerate(peers.items()):
        url = f"http://{HOST}:{port + number}"
        flags = [f"--name={name}", f"--initial-cluster={cluster}"]
        flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        flags += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
        members[url] = start(stack, name, *ETCD, *flags)
    return members


def start_proxies(stack: ExitStack, endpoints: str, port: int) -> list[Traffic]:
    os.environ["DNS_FRONTEND"] = f"{HOST}:{port}"
    os.environ["FILE_FRONTEND"] = f"{HOST}:{port + 1}"
    os.environ["NAME_SERVER"] = name_server = f"{HOST}:{port + 2}"
    flags = (f"--endpoints={endpoints}", "--dial-timeout=20s", "--command-timeout=20s")
    start(stack, "dns", *PETCD, "dns", f"--listen-addr={name_server}", *flags)
    start(stack, "haproxy", "haproxy", "-f", str(HERE / "dns.cfg"))
    stack.callback(stop_rendered_proxy)
    start(stack, "render", *PETCD, "config", "render", f"--confdir={HERE}", *flags)
    return [Traffic("dns", port), Traffic("file", port + 1)]


def stop_rendered_proxy() -> None:
    with suppress(FileNotFoundError, ProcessLookupError):
        os.kill(int(Path("haproxy.pid").read_text()), signal.SIGTERM)


async def run(processes: ExitStack, port: int) -> None:
    members = start_cluster(processes, port + 3)
    endpoints = ",".join(members)
    async with (
        petcd.AsyncClient(endpoints, timeout=TIMEOUT_S) as client,
        AsyncExitStack() as stack,
        # The proxies stop before the backends deregister, which would start another HAProxy.
        AsyncExitStack() as proxies,
        asyncio.TaskGroup() as tasks,
    ):
        backends = Backends(client, stack)
        await backends.scale(3)
        routes = start_proxies(proxies.enter_context(ExitStack()), endpoints, port)
        senders = [tasks.create_task(route.send()) for route in routes]
        for size in (3, 100, 3):
            if size == 100:
                await backends.scale(50)
                await kill_leader(client, members)
            await backends.scale(size)
            for route in routes:
                await route.wait_until_even(set(backends.registered))
        for sender in senders:
            sender.cancel()
    print("no request failed")


def main(first_port: str = "18080") -> None:
    if shutil.which("haproxy") is None:
        sys.exit("haproxy is not in PATH; install HAProxy first")
    folder = tempfile.mkdtemp(prefix="haproxy-discovery-")
    print(f"logs, which are kept after a failure: {folder}", file=sys.stderr)
    with chdir(folder), ExitStack() as processes:
        asyncio.run(run(processes, int(first_port)))
    shutil.rmtree(folder)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(*sys.argv[1:])
