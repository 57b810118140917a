"""Recipes keep their guarantees while their processes are killed and paused.

PETCD_JOBS=10000 PETCD_PAUSES=20 PETCD_SERVICES=1000 ./dev test tests/robustness/test_recipes.py -s
"""

import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from testkit.polling import wait_until
from tests.support.clients import recipe_worker
from tests.support.comparison.peers import start

JOBS = int(os.environ.get("PETCD_JOBS", "50"))
PAUSES = int(os.environ.get("PETCD_PAUSES", "1"))
SERVICES = int(os.environ.get("PETCD_SERVICES", "20"))
KILLS = max(JOBS // 100, 1)
TTL_S = recipe_worker.TTL_S


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with contextlib.closing(start("petcd")) as peer:
        yield f"127.0.0.1:{peer.server.port}"


class Workers:
    """Processes of one kind with one log."""

    def __init__(self, endpoint: str, kind: str, log: Path) -> None:
        self.log = log
        log.touch()
        self._command = [sys.executable, recipe_worker.__file__, endpoint, kind, str(log)]
        self.running: list[subprocess.Popen[bytes]] = []

    def start(self, *numbers: int) -> subprocess.Popen[bytes]:
        self.running.append(subprocess.Popen([*self._command, *map(str, numbers)]))
        return self.running[-1]

    def lines(self) -> list[list[str]]:
        return [line.split() for line in self.log.read_text().splitlines()]

    def count(self, word: str) -> int:
        return sum(line[0] == word for line in self.lines())

    def wait_for(self, word: str, count: int) -> None:
        while self.count(word) < count:
            assert all(each.poll() is None for each in self.running)
            time.sleep(0.05)

    def kill(self, worker: subprocess.Popen[bytes]) -> None:
        self.running.remove(worker)
        worker.kill()
        worker.wait()

    def close(self) -> None:
        for worker in list(self.running):
            self.kill(worker)


@pytest.fixture
def workers(request, endpoint: str, tmp_path: Path) -> Iterator[Workers]:
    with contextlib.closing(Workers(endpoint, request.param, tmp_path / "log")) as workers:
        yield workers


@pytest.mark.timeout(60 + JOBS // 10)
@pytest.mark.parametrize("workers", ["jobs"], indirect=True)
def test_no_job_is_lost_or_completed_twice_when_workers_are_killed(
    workers: Workers, endpoint: str
) -> None:
    chance = random.Random(1)
    for _ in range(2):
        workers.start()
    with petcd.Client(endpoint, timeout=30) as client, client.queue("jobs") as queue:
        for number in range(JOBS):
            queue.push(str(number))
            if number % (JOBS // KILLS) == JOBS // KILLS // 2:
                workers.wait_for("done", number // 2)
                workers.kill(chance.choice(workers.running))
                workers.start()
        while queue.size():
            time.sleep(0.1)
        results = {kv.key for kv in client.scan(prefix="results/")}
    assert results == {f"results/{number}" for number in range(JOBS)}
    done: set[str] = set()
    for word, job in workers.lines():
        assert job not in done, f"job {job} was {word} after it was done"
        if word == "done":
            done.add(job)
    assert len(done) >= JOBS - KILLS
    print(f"{JOBS} jobs, {KILLS} workers killed: none lost, none done again")


@pytest.mark.timeout(60 + 10 * PAUSES)
@pytest.mark.parametrize("workers", ["lock"], indirect=True)
def test_a_holder_paused_beyond_its_lock_ttl_cannot_make_guarded_writes(
    workers: Workers, endpoint: str
) -> None:
    for _ in range(2):
        workers.start()
    with (
        petcd.Client(endpoint, timeout=30) as client,
        client.watch("token", revision=1) as events,
    ):
        workers.wait_for("locked", 1)
        takeovers = 0
        while min(takeovers, workers.count("refused")) < PAUSES:
            takeovers += _pause_the_holder(workers, client)
        workers.close()
        last = client.put("token", "0").revision
        tokens = []
        for event in events:
            if event.revision == last:
                break
            tokens.append(int(event.value))
    assert len(set(tokens)) > PAUSES and tokens == sorted(tokens)
    print(f"{PAUSES} pauses, {len(tokens)} guarded writes, none with an older token")


def _pause_the_holder(workers: Workers, client: petcd.Client) -> bool:
    """Pause a holder that has written until its successor has written. Return False if the holder
    was releasing the lock."""

    def written_token() -> int:
        return int(found.value) if (found := client.get("token")) else 0

    token = wait_until(written_token)
    pid = next(int(words[2]) for words in workers.lines() if words[:2] == ["locked", str(token)])
    os.kill(pid, signal.SIGSTOP)
    first = client.range(prefix="door/", sort="create_revision", limit=1)
    if is_holder := bool(first) and first[0].create_revision == token:
        wait_until(lambda: written_token() > token)
    os.kill(pid, signal.SIGCONT)
    time.sleep(0.05)
    return is_holder


@pytest.mark.timeout(120)
@pytest.mark.parametrize("workers", ["services"], indirect=True)
def test_dead_services_are_gone_a_second_after_their_time_to_live(
    workers: Workers, endpoint: str
) -> None:
    dying = SERVICES // 10
    workers.start(1000, SERVICES - dying)
    victim = workers.start(10_000, dying)
    workers.wait_for("registered", 2)
    with petcd.Client(endpoint) as client, client.registry().balancer("web") as balancer:
        assert len(balancer.services) == SERVICES
        workers.kill(victim)
        # The member's own clock measures the time, so a busy machine delays both expiries.
        client.put("timer", "", ttl=TTL_S + 1)
        wait_until(lambda: client.get("timer") is None)
        assert len(client.registry().discover("web")) == SERVICES - dying
        wait_until(lambda: len(balancer.services) == SERVICES - dying)
        assert {balancer.pick().address for _ in range(SERVICES)} == {
            f"10.0.0.1:{port}" for port in range(1000, 1000 + SERVICES - dying)
        }
