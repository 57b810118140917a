"""The order and the cost of the jobs of competing workers."""

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

import petcd
from tests.support.clients.queue_races import Race, measure
from tests.support.comparison.peers import start
from tests.support.harness.released import extract_release

pytestmark = pytest.mark.real_etcd


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param, "--unsafe-no-fsync")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


@pytest.fixture
def client(endpoint: str) -> Iterator[petcd.Client[str]]:
    with petcd.Client(endpoint, timeout=60) as opened:
        opened.delete(prefix="")
        yield opened


@pytest.mark.parametrize("endpoint", ["petcd"], indirect=True)
@pytest.mark.parametrize(("workers", "tasks"), [(3, 1), (30, 1), (1, 30)])
def test_the_member_keeps_the_order_with_two_requests_per_job(endpoint, workers, tasks) -> None:
    race = Race(workers, 20 * workers * tasks, batch=20, tasks=tasks)
    figures = measure(endpoint, race)
    assert figures["skipped"] == 0 and figures["requests"] < 2.3
    assert figures["rate"] > 0.8 * workers * tasks / (2 * race.round_trip_s)


@pytest.mark.parametrize("endpoint", ["etcd"], indirect=True)
@pytest.mark.parametrize(("workers", "tasks"), [(20, 1), (1, 20)])
def test_searching_workers_rarely_collide(endpoint: str, workers: int, tasks: int) -> None:
    assert measure(endpoint, Race(workers, 600, tasks=tasks))["requests"] < 4.5


def test_workers_that_take_turns_keep_the_order(client: petcd.Client) -> None:
    queues = [client.queue("q", ttl=600) for _ in range(3)]
    for number in range(30):
        queues[0].push(str(number))
    assert [int(queue.pull(0).value) for queue in 10 * queues] == list(range(30))


def test_no_job_overtakes_a_new_urgent_job(endpoint: str) -> None:
    race = Race(10, 200, handler_s=0.05, urgent=0.2, priorities=3)
    assert not measure(endpoint, race)["skipped_urgent"]


@pytest.mark.parametrize("is_group", [False, True])
def test_failing_jobs_are_finished_once(endpoint: str, is_group: bool) -> None:
    assert measure(endpoint, Race(10, 200, failing=0.3, is_group=is_group))["rate"]


@pytest.mark.parametrize("version", ["0.5.0", "0.6.0"])
def test_released_workers_share_the_backlog(endpoint: str, client, version: str) -> None:
    script = """if True:
        import asyncio, sys, petcd
        async def work():
            async with petcd.AsyncClient(sys.argv[1], timeout=60) as client:
                queue = client.queue("q", ttl=600)
                while job := await queue.pull(0):
                    assert await job.done()
                    print(job.value)
                    done.append(job)
                    if len(done) >= 300:  # Leave jobs for the other release.
                        return
        done = []
        async def main():
            await asyncio.gather(*[work() for _ in range(4)])
        print(flush=True), input(), asyncio.run(main())
    """

    async def fill() -> None:
        async with petcd.AsyncClient(endpoint, timeout=60) as producer:
            await asyncio.gather(*map(producer.queue("q").push, map(str, range(400))))

    asyncio.run(fill())
    command, pipe = [sys.executable, "-c", script, endpoint], subprocess.PIPE
    with contextlib.ExitStack() as stack:
        programs = [
            stack.enter_context(subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe))
            for env in (
                None,
                os.environ | {"PYTHONPATH": str(extract_release("src", version=version) / "src")},
            )
        ]
        assert all(each.stdout.readline() for each in programs)
        for each in programs:
            each.stdin.write(b"\n"), each.stdin.flush()
        done = [int(line) for each in programs for line in each.stdout]
    assert sorted(done) == list(range(400)) and not any(each.returncode for each in programs)


@pytest.mark.parametrize("limit", [5, 8])
@pytest.mark.parametrize("server", ["petcd", "etcd"])
def test_claims_fit_a_low_transaction_limit(server: str, limit: int) -> None:
    with contextlib.closing(start(server, f"--max-txn-ops={limit}", "--unsafe-no-fsync")) as peer:
        race = Race(10, 100, batch=1, handler_s=0.3, urgent=0.4, priorities=3)
        assert not measure(f"127.0.0.1:{peer.server.port}", race)["skipped_urgent"]
