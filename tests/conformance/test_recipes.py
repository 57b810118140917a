"""The asyncio and blocking recipes against petcd and etcd, and together with the real `etcdctl`."""

import asyncio
import contextlib
import inspect
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from devtools.generators.blocking import to_blocking
from tests.support.clients import recipes_script
from tests.support.clients.lost_answers import LossyClient
from tests.support.comparison.etcdctl_runs import program
from tests.support.comparison.peers import start

pytestmark = pytest.mark.real_etcd
BLOCKING: dict[str, object] = {"__name__": "blocking_recipes"}
exec(to_blocking("recipes_script.py", Path(recipes_script.__file__).read_text()), BLOCKING)
SCRIPTS = [name for name, _ in inspect.getmembers(recipes_script, inspect.iscoroutinefunction)]


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param)) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture(autouse=True)
def fresh_store(endpoint: str) -> None:
    with petcd.Client(endpoint, timeout=20) as client:
        client.delete(prefix="")


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
@pytest.mark.parametrize("name", SCRIPTS)
def test_recipes_work_in_the_asyncio_client(name: str, endpoint: str) -> None:
    async def main() -> None:
        async with petcd.AsyncClient(endpoint) as ann, petcd.AsyncClient(endpoint) as bob:
            await getattr(recipes_script, name)(ann, bob)

    asyncio.run(main())


@pytest.mark.parametrize("endpoint", ["etcd"], indirect=True)
@pytest.mark.parametrize("name", SCRIPTS)
def test_recipes_work_in_the_blocking_client(name: str, endpoint: str) -> None:
    with petcd.Client(endpoint) as ann, petcd.Client(endpoint) as bob:
        BLOCKING[name](ann, bob)


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
@pytest.mark.parametrize("name", SCRIPTS)
def test_recipes_tolerate_lost_responses(name: str, endpoint: str, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.backoff.FIRST_S", 0.0)

    async def main() -> None:
        async with LossyClient(endpoint, 1) as ann, LossyClient(endpoint, 2) as bob:
            await getattr(recipes_script, name)(ann, bob)

    asyncio.run(main())


FORKING = """
import os, sys, petcd
with petcd.Client(sys.argv[1]) as client:
    with client.counter("n") as counter:
        counter.add()
        for _ in range(2):
            child = os.fork()
            if not child:
                counter.add()
                os._exit(0)
            assert os.waitpid(child, 0)[1] == 0
        assert counter.add() == 4
"""


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
def test_counter_increments_of_forked_children_are_not_lost(endpoint: str) -> None:
    subprocess.run([sys.executable, "-c", FORKING, endpoint], check=True, timeout=30)


def test_a_lock_and_the_real_etcdctl_exclude_each_other(endpoint: str, tmp_path: Path) -> None:
    end = tmp_path / "end"
    command = [*program("etcd"), "--endpoints", endpoint, "lock", "door", "--"]
    command += ["sh", "-c", f"echo $ETCD_LOCK_REV; until test -e {end}; do sleep 0.01; done"]
    with petcd.Client(endpoint, timeout=20) as client:
        lock = client.lock("door")
        with lock, client.watch(prefix="door/") as events:
            first = lock.token
            etcdctl = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
            next(events)  # Wait until it has joined the queue.
        with etcdctl:
            second = int(etcdctl.stdout.readline())
            assert not lock.acquire(timeout=0)
            end.touch()
        assert lock.acquire(timeout=20) and first < second < lock.token
        lock.release()
