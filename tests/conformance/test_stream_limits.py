"""Waiting calls delay no other call where a member or a proxy limits a connection's streams."""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from testkit.polling import async_wait_until
from testkit.ports import free_port
from tests.support.comparison.peers import start
from tests.support.dns.name_servers import running
from tests.support.harness.external_tools import require_tool

STREAMS, WAITERS, LONG = 8, 30, 600
HAPROXY = """
global
    maxconn 100
    tune.h2.max-concurrent-streams {streams}
listen petcd
    mode http
    timeout connect 60s
    timeout client 600s
    timeout server 600s
    bind 127.0.0.1:{port} proto h2
    server member 127.0.0.1:{member} proto h2
"""


@pytest.fixture(params=["member", "haproxy"])
def endpoint(request, tmp_path: Path) -> Iterator[str]:
    limit = [f"--max-concurrent-streams={STREAMS}"] if request.param == "member" else []
    with contextlib.ExitStack() as stack:
        peer = stack.enter_context(contextlib.closing(start("petcd", "--unsafe-no-fsync", *limit)))
        port = peer.server.port
        if not limit:
            member, port, config = port, free_port(), tmp_path / "haproxy.cfg"
            config.write_text(HAPROXY.format(streams=STREAMS, port=port, member=member))
            stack.enter_context(running(tmp_path / "log", require_tool("haproxy"), "-f", config))
        yield f"127.0.0.1:{port}"


def test_idle_workers_lock_waiters_and_watches_leave_streams_free(endpoint, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.aio.recipes.queue.WAIT_MAX_S", LONG)

    async def hold(lock) -> None:
        async with lock:
            pass

    async def main() -> None:
        async with (
            petcd.AsyncClient(endpoint, timeout=20) as client,
            client.queue("q", ttl=LONG) as queue,
            asyncio.TaskGroup() as tasks,
        ):
            async with client.lock("lock", ttl=LONG) as held:
                pulls = [tasks.create_task(queue.pull()) for _ in range(WAITERS)]
                for _ in range(WAITERS):
                    tasks.create_task(hold(client.lock("lock", ttl=LONG)))
                    tasks.create_task(anext(client.watch("key", revision=held.token)))
                polls = client._calls.channel._polls
                await async_wait_until(lambda: sum(polls.values()) == WAITERS, timeout_s=20)
                await client.put("key", "value")
            for number in range(WAITERS):
                await queue.push(str(number))
            jobs = await asyncio.gather(*pulls)
            assert {job.value for job in jobs} == set(map(str, range(WAITERS)))
            assert len(polls) == 5

    asyncio.run(asyncio.wait_for(main(), 60))
