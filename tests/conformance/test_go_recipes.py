"""Programs in Go and in Python use the same locks, elections, barriers and services.

The Go program is in `clients/go_recipes`. Its first build takes about a minute of CPU time. Go
caches the result for later runs.
"""

import asyncio
import contextlib
import fcntl
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from testkit.servers import ROOT
from tests.support.clients.slow_link import SlowLink
from tests.support.comparison.peers import start
from tests.support.harness.external_tools import missing_tool, require_tool

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(600)]
SOURCE = Path(__file__).parent / "clients" / "go_recipes"
ROUNDS = 10
WRITE_S = 0.005


def go(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["go", *arguments], cwd=SOURCE, capture_output=True, text=True)


@pytest.fixture(scope="module")
def program() -> str:
    """Builds the Go program and returns its path."""
    require_tool("go")
    folder = ROOT / ".cache" / "clients"
    folder.mkdir(parents=True, exist_ok=True)
    path = str(folder / "go_recipes")
    with open(f"{path}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        fetched = go("mod", "download")
        if fetched.returncode:
            missing_tool(f"Go's modules cannot be fetched: {fetched.stderr.strip()[:300]}")
        built = go("build", "-o", path)
        assert built.returncode == 0, built.stderr
    return path


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request, program: str) -> Iterator[str]:
    with contextlib.closing(start(request.param)) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client]:
    with petcd.Client(endpoint, timeout=20) as client:
        client.delete(prefix="")
        yield client


@contextlib.contextmanager
def turn(client: petcd.Client, kind: str) -> Iterator[None]:
    """A context that only one client can hold at a time."""
    if kind == "election":
        with client.election("door") as election:
            election.campaign("python")
            yield
    elif kind == "lock":
        with client.lock("door"):
            yield
    else:
        with client.write_lock("door"):
            yield
        with client.read_lock("door"):
            assert client["log"] == client["log"], "somebody wrote while it was read"


def write(client: petcd.Client) -> None:
    """An unguarded read-modify-write, which would lose concurrent updates."""
    log = client["log"]
    time.sleep(WRITE_S)
    client["log"] = log + "p"


@pytest.mark.parametrize("kind", ["lock", "election", "read_and_write"])
def test_go_and_python_holders_exclude_each_other(
    kind: str, program: str, endpoint: str, client: petcd.Client
) -> None:
    client["log"] = ""
    command = [program, endpoint, kind, "door", str(ROUNDS)]
    with contextlib.ExitStack() as stack:
        with turn(client, kind), client.watch(prefix="door/") as events:
            competitor = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
            stack.callback(competitor.kill)
            next(events)  # it queues: without a lock the first writes are at the same time
            write(client)
        for _ in range(ROUNDS - 1):
            with turn(client, kind):
                write(client)
        output, _ = competitor.communicate(timeout=20)
    assert competitor.returncode == 0
    assert output == ("python\n" if kind == "election" else "")  # who led when it came
    log = client["log"]
    assert log.count("p") == log.count("g") == ROUNDS, log


def test_go_and_python_open_and_close_the_same_barriers(
    program: str, endpoint: str, client: petcd.Client
) -> None:
    barrier = client.barrier("gate")
    subprocess.run([program, endpoint, "hold", "gate"], check=True)
    assert not barrier.hold() and not barrier.wait(timeout=0)
    subprocess.run([program, endpoint, "release", "gate"], check=True)
    assert barrier.wait(timeout=0) and barrier.hold()
    refused = subprocess.run([program, endpoint, "hold", "gate"], capture_output=True, text=True)
    assert refused.returncode and "key already exists" in refused.stderr


@pytest.mark.parametrize("first", ["go", "python"])
def test_go_and_python_enter_and_leave_a_double_barrier_together(
    first: str, program: str, endpoint: str, client: petcd.Client
) -> None:
    barrier = client.double_barrier("step", 2)
    with contextlib.ExitStack() as stack, client.watch(prefix="step/") as events:
        entering = None
        if first == "python":
            entering = client._recipe_context().io.spawn(barrier.enter)
            next(events)  # it waits
        command = [program, endpoint, "together", "step"]
        other = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        stack.callback(other.kill)
        if entering is None:
            next(events)
            assert barrier.enter(timeout=20)
        else:
            entering.join()
        assert other.stdout.readline() == "in\n"
        assert barrier.leave(timeout=20)
        assert other.stdout.readline() == "out\n"
        assert other.wait(20) == 0
    assert not client.range(prefix="step/")


def test_go_and_python_find_the_services_of_each_other(
    program: str, endpoint: str, client: petcd.Client
) -> None:
    registry = client.registry()
    with registry.register("web", "10.0.0.7:80", metadata={"weight": 3}):
        command = [program, endpoint, "services", "web", "10.0.0.8:80"]
        found = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        assert found == "10.0.0.7:80 map[weight:3]\n10.0.0.8:80 map[weight:2]\n"
        services = {each.address: each.metadata for each in registry.discover("web")}
    assert services == {"10.0.0.7:80": {"weight": 3}, "10.0.0.8:80": {"weight": 2}}


def test_a_lock_survives_every_slow_link_that_the_go_lock_survives(program: str) -> None:
    """Beyond two thirds of the TTL, no response can confirm a lease before it may have expired.

    PETCD_SLOW_LINKS lists other round-trip times, as fractions of the TTL.
    """
    ttl, shares = 12, os.environ.get("PETCD_SLOW_LINKS", "0.2 0.33 0.9").split()

    async def holders(link: SlowLink, share: str) -> list[bool]:
        command = [program, link.endpoints[0], "keep", f"go-{share}", str(ttl)]
        async with contextlib.AsyncExitStack() as stack:
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            assert await asyncio.to_thread(process.stdout.readline) == b"held\n"
            blocking = stack.enter_context(petcd.Client(link.endpoints))
            aio = await stack.enter_async_context(petcd.AsyncClient(link.endpoints))
            locks = [each.lock(f"{id(each)}", ttl=ttl) for each in (blocking, aio)]
            await asyncio.gather(asyncio.to_thread(locks[0].acquire), locks[1].acquire())
            await asyncio.sleep(1)
            link.set_round_trip(float(share) * ttl)
            await asyncio.sleep(1.75 * ttl)
            return [process.poll() is None, *(not lock.lost for lock in locks)]

    async def main() -> list[list[bool]]:
        return await asyncio.gather(*map(holders, links, shares, strict=False))

    with contextlib.closing(start("petcd")) as peer, contextlib.ExitStack() as stack:
        links = [
            stack.enter_context(contextlib.closing(SlowLink(peer.server.port))) for _ in shares
        ]
        results = dict(zip(map(float, shares), asyncio.run(main()), strict=True))
    print("kept by Go, Client and AsyncClient:", results)
    assert results[min(results)][0], "the Go client has lost its lock on the fastest link"
    for share, (by_go, *by_python) in results.items():
        assert not any(by_python) if share > 2 / 3 else all(by_python) or not by_go, share
