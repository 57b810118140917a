"""The order in which a member shuts down, also after an incomplete start or stop."""

import asyncio
import threading
from contextlib import closing
from unittest.mock import Mock

import pytest

from petcd.api.tasks import Tasks
from petcd.server.config.settings import default_config
from petcd.server.durability.wal_thread import WalThread
from petcd.server.engine import Engine
from petcd.server.hosting.peer_port import PeerPort
from petcd.server.observability.log import Logger
from petcd.server.process.listen_sockets import Sockets
from petcd.server.process.loop_and_clocks import EndingLoop
from petcd.server.server import Server
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.storage.wal.log import Wal
from testkit.polling import async_wait_until
from tests.support.members.running_member import FREE_PORT

STEPS = {
    "peers": (PeerPort, "stop"),
    "sockets": (Sockets, "close"),
    "raft": (Engine, "stop"),
    "callbacks": (EndingLoop, "end"),
    "workers": (WalThread, "stop"),
    "tasks": (Tasks, "close"),
    "commit": (Engine, "finish"),
    "wal": (Wal, "close"),
    "lock": (DataOnDisk, "close"),
}
KILLED = ["callbacks", "peers", "sockets", "raft", "workers", "tasks", "wal", "lock"]


@pytest.fixture
def steps(monkeypatch):
    """The names of the `STEPS` that have run, in the order of their first calls."""
    seen = []

    def recorded(name, method):
        def call(self):
            if name not in seen:
                seen.append(name)
            return method(self)

        return call

    for name, (owner, method) in STEPS.items():
        monkeypatch.setattr(owner, method, recorded(name, getattr(owner, method)))
    return seen


@pytest.fixture
def server(tmp_path, steps):
    ports = {"listen_client_urls": FREE_PORT, "listen_peer_urls": FREE_PORT}
    threads = set(threading.enumerate())
    with closing(Logger(level="info", style="json", outputs=(str(tmp_path / "log"),))) as log:
        yield Server(default_config(str(tmp_path / "data"), **ports), log)
    left = {thread.name for thread in set(threading.enumerate()) - threads}
    assert not [name for name in left if name.startswith(("wal", "backend", "peer-files"))]


@pytest.mark.parametrize(("end", "expected"), [(Server.stop, [*STEPS]), (Server.kill, KILLED)])
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_ready_or_starting_member_shuts_down_in_order(server, steps, end, expected, is_cancelled):
    async def scenario():
        start = asyncio.create_task(server.start())
        if is_cancelled:
            while server.engine is None and not start.done():
                await asyncio.sleep(0)
            assert start.cancel()
        await asyncio.wait([start])
        steps.clear()
        await end(server)
        assert start.cancelled() if is_cancelled else start.exception() is None

    asyncio.run(scenario())
    assert steps == expected


def test_the_files_are_closed_if_the_engine_cannot_be_built(server, steps, monkeypatch):
    monkeypatch.setattr(Engine, "__init__", Mock(side_effect=MemoryError))

    async def scenario():
        with pytest.raises(MemoryError):
            await server.start()
        steps.clear()
        await server.stop()

    asyncio.run(scenario())
    assert steps == ["peers", "sockets", "callbacks", "workers", "wal", "lock"]


def test_kill_completes_a_cancelled_stop_without_a_commit(server, steps, monkeypatch):
    monkeypatch.setattr(Engine, "is_busy", True)

    async def scenario():
        await server.start()
        steps.clear()
        stop = asyncio.create_task(server.stop())
        await async_wait_until(lambda: "raft" in steps)
        stop.cancel()
        await server.kill()

    asyncio.run(scenario())
    assert steps == [name for name in STEPS if name != "commit"]
