"""The client of each release shares every recipe with this one, and its programs still run."""

import asyncio
import contextlib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import petcd
from testkit.releases import RELEASES
from testkit.servers import Server
from tests.support.harness.released import extract_release

# Imports the client once, and forks for each test. The child runs the lines of its input.
INTERPRETER = """
import os, sys, petcd
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import islice
from petcd import Client

print(petcd.__file__, flush=True)
while (endpoint := input()) and os.fork():
    os.wait()
    print("exited", flush=True)

print(os.getpid(), flush=True)
client = Client(endpoint, timeout=30)
later = ThreadPoolExecutor().submit
def waits(future): return not wait([future], 0.3).done
def enter(manager): return manager.__enter__()
def leave(manager): manager.__exit__(None, None, None)
def addresses(services): return [service.address for service in services]
for line in sys.stdin:
    exec(line)
    print("done", flush=True)
"""

# Each line starts with the process that runs it. Either process can be the released client.
SHARED = {
    "lock": """
        a lock = enter(client.lock("name"))
        b lock = client.lock("name"); assert not lock.acquire(0)
        b waiter = later(lock.acquire); assert waits(waiter)
        a client["token"] = str(lock.token); leave(lock)
        b assert waiter.result(30) and lock.token > int(client["token"])
    """,
    "read_lock": """
        a lock = enter(client.read_lock("name"))
        b leave(enter(client.read_lock("name", timeout=30)))
        b waiter = later(client.write_lock("name").acquire); assert waits(waiter)
        a leave(lock)
        b assert waiter.result(30)
    """,
    "write_lock": """
        a lock = enter(client.write_lock("name"))
        b assert not client.write_lock("name").acquire(0)
        b waiter = later(client.read_lock("name").acquire); assert waits(waiter)
        a leave(lock)
        b assert waiter.result(30)
    """,
    "semaphore": """
        a first = enter(client.semaphore("name", 2))
        b second = enter(client.semaphore("name", 2))
        a third = client.semaphore("name", 2); waiter = later(third.acquire); assert waits(waiter)
        a while client.range(prefix="name/").count < 3: pass
        b waiter = later(client.semaphore("name", 2).acquire); assert waits(waiter)
        b leave(second)
        a assert waiter.result(30)
        b assert waits(waiter)
        a third.release()
        b assert waiter.result(30)
    """,
    "election": """
        a election = client.election("name"); election.campaign("a")
        b election = client.election("name"); assert election.leader().value == "a"
        b waiter = later(election.campaign, "b"); assert waits(waiter)
        a assert election.proclaim("a2")
        b assert next(iter(election.observe())).value == "a2"
        a election.resign()
        b assert waiter.result(30)
        a assert election.leader().value == "b"
    """,
    "singleton": """
        a task = client.singleton("name", lambda term: term.wait()); task.start()
        a while not task.is_leader: task.join(0.01)
        b task = client.singleton("name", lambda term: term.wait()); task.start()
        b assert not task.join(0.3) and not task.is_leader
        a task.stop()
        b while not task.is_leader: task.join(0.01)
    """,
    "barrier": """
        a assert client.barrier("name").hold()
        b assert not client.barrier("name").hold()
        b waiter = later(client.barrier("name").wait); assert waits(waiter)
        a client.barrier("name").release()
        b assert waiter.result(30)
    """,
    "double_barrier": """
        a barrier = client.double_barrier("name", 2); waiter = later(barrier.enter)
        a assert waits(waiter)
        b barrier = client.double_barrier("name", 2); assert barrier.enter(30)
        a assert waiter.result(30); waiter = later(barrier.leave); assert waits(waiter)
        b assert barrier.leave(30)
        a assert waiter.result(30) and not client.range(prefix="name/")
    """,
    "counter": """
        a counter = client.counter("name"); adds = [later(counter.add) for _ in range(20)]
        b counter = client.counter("name"); adds = [later(counter.add, 100) for _ in range(20)]
        a [add.result(30) for add in adds]
        b [add.result(30) for add in adds]; assert counter.value() == 2020
    """,
    "registry": """
        b registry = client.registry(); balancer = enter(registry.balancer("web"))
        b lists = iter(registry.watch("web")); assert next(lists) == []
        a registration = enter(client.registry().register("web", "a:80", metadata={"weight": 2}))
        b assert addresses(next(lists)) == addresses(registry.discover("web")) == ["a:80"]
        b while not balancer.services: pass
        b assert balancer.pick().metadata == {"weight": 2}
        a leave(registration)
        b assert next(lists) == []
    """,
    "cache": """
        b cache = enter(client.cache(prefix="name/"))
        a client["name/a"] = "1"
        b assert cache.changed(0, 30) and dict(cache) == {"name/a": "1"}
    """,
    "queue": """
        a queue = client.queue("name", attempts=2); queue.push("late"); queue.push("x", priority=1)
        b queue = client.queue("name", attempts=2); queue.push("later")
        b job = queue.pull(30); assert (job.value, job.attempts) == ("x", 1)
        a jobs = [queue.pull(30), queue.pull(30)]; assert queue.pull(0) is None
        a assert [job.value for job in jobs] == ["late", "later"] and all(j.done() for j in jobs)
        a waiter = later(queue.pull); assert waits(waiter)
        b assert job.again()
        a job = waiter.result(30); assert job.attempts == 2; queue.close()
        b assert queue.pull(0) is None and [kv.value for kv in queue.dead()] == ["x"]
        a queue = client.queue("name"); assert queue.revive() == 1
        b assert queue.pull(30).done() and queue.size() == 0
        b waiter = later(queue.pull); assert waits(waiter)
        a queue.push("wakes the other version")
        b assert waiter.result(30).value == "wakes the other version"
    """,
    "topic": """
        a topic = client.topic("name"); topic.publish("1")
        b topic = client.topic("name"); topic.publish("2")
        a topic.publish("3"); group = topic.group("g", after=0); job = group.pull(30)
        b assert [each.value for each in islice(topic.subscribe(after=0), 3)] == ["1", "2", "3"]
        b group = topic.group("g"); assert [group.pull(30).value for _ in "23"] == ["2", "3"]
        a assert job.value == "1" and job.done() and group.pull(0) is None
        b waiter = later(group.pull); assert waits(waiter)
        a topic.publish("4")
        b assert waiter.result(30).value == "4"
    """,
}
EXAMPLES = {
    "balancing": ["3 to 10.0.0.1:80 12 to 10.0.0.2:80"],
    "coordination": ["stop stop"],
    "jobs": ["20 done, 0 left"],
    "leader": ["ann saw 1 members up", "bob saw 1 members up"],
    "lock": ["16 of 16 deposits are there"],
    "messages": ["15 prices, the last is 114"] * 2,
    "services": ["10.0.0.1:80 10.0.0.2:80 10.0.0.3:80", "10.0.0.1:80 10.0.0.2:80"],
}


@pytest.fixture(scope="module", params=RELEASES)
def version(request) -> str:
    return request.param


@pytest.fixture(scope="module")
def release(version: str) -> Path:
    return extract_release("src", "docs", "examples", version=version)


@pytest.fixture(scope="module")
def server() -> Iterator[Server]:
    with contextlib.closing(Server("petcd", "--unsafe-no-fsync")) as started:
        asyncio.run(started.start())
        yield started


def emptied(server: Server) -> str:
    endpoint = f"127.0.0.1:{server.port}"
    with petcd.Client(endpoint, timeout=30) as client:
        client.delete(prefix="")
    return endpoint


@contextlib.contextmanager
def python(*arguments: str, **environment: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(
        [sys.executable, *arguments],
        env=os.environ | environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture(scope="module")
def released(release: Path) -> Iterator[subprocess.Popen[str]]:
    with python("-c", INTERPRETER, PYTHONPATH=str(release / "src")) as process:
        assert process.stdout.readline().startswith(str(release))
        yield process


@pytest.fixture(scope="module")
def current() -> Iterator[subprocess.Popen[str]]:
    with python("-c", INTERPRETER) as process:
        assert process.stdout.readline().strip() == petcd.__file__
        yield process


@contextlib.contextmanager
def forked(interpreter: subprocess.Popen[str], endpoint: str) -> Iterator[Callable[[str], None]]:
    """Yields a function that runs a statement in a new child of `interpreter`."""

    def run(statement: str) -> None:
        nonlocal reply
        print(statement, file=interpreter.stdin, flush=True)
        reply = interpreter.stdout.readline()
        assert reply == "done\n", statement

    print(endpoint, file=interpreter.stdin, flush=True)
    child = int(reply := interpreter.stdout.readline())
    try:
        yield run
    finally:
        if reply != "exited\n":
            os.kill(child, signal.SIGKILL)
            assert "exited\n" in interpreter.stdout


def test_every_recipe_of_the_release_is_shared(release: Path) -> None:
    methods = (release / "src/petcd/client/aio/recipes/methods.py").read_text()
    assert set(re.findall(r"^    def ([a-z]\w+)", methods, re.MULTILINE)) == set(SHARED)


# Fails every third job once, and records the others in a transaction that the claim guards.
WORKER = """
def work(queue):
    while client.range(prefix="done/", count_only=True).count < 79:
        if not (job := queue.pull(0.2)):
            continue
        if job.attempts == 1 and int(job.value) % 3 == 0:
            job.again(int(job.value) % 2, **failure)
        else:
            client.transaction([job.guard], [petcd.Put(f"done/{job.value}", "")])
            assert job.done()
"""


@pytest.mark.parametrize("kind", ["queue", "group"])
def test_workers_of_two_releases_finish_each_job_once(
    released, current, server: Server, kind: str
) -> None:
    endpoint = emptied(server)
    queue, topic = 'client.queue("name", ttl=600)', 'client.topic("name", ttl=600)'
    write = f"{queue}.push" if kind == "queue" else f"{topic}.publish"
    queue = queue if kind == "queue" else f'{topic}.group("g", after=0)'
    with forked(released, endpoint) as old, forked(current, endpoint) as new:
        old(f"write = {write}; failure = {{}}; [write(str(n)) for n in range(40)]")
        old(f"stored = {queue}; stored.pull(0).again(600); held = stored.pull(0)")
        new(f"assert {queue}.counts() == petcd.JobCounts(38, 1, 1, 0)")
        old("client.leases.revoke(client.range(prefix=stored._claims)[0].lease); stored.close()")
        new(f"write = {write}; failure = dict(error='failed')")
        for run in (old, new):
            run(f"exec({WORKER!r}); workers = [later(work, {queue}) for _ in range(2)]")
        delay = "delay=n % 2" if kind == "queue" else ""
        new(f"[x.result() for x in [later(write, str(n), {delay}) for n in range(40, 80)]]")
        for run in (old, new):
            run("[each.result(100) for each in workers]")
        new("assert [each.version for each in client.range(prefix='done/')] == [1] * 79")
        new(f"assert {queue}.counts() == petcd.JobCounts(0, 1, 0, 0)")


def test_a_released_worker_keeps_the_ids_of_jobs(released, server: Server) -> None:
    endpoint = emptied(server)
    with petcd.Client(endpoint, timeout=30) as client, client.queue("name") as queue:
        ids = [queue.push(name, id=name) for name in ("done", "delayed", "dead")]
        with forked(released, endpoint) as old:
            old("queue = client.queue('name'); assert queue.pull(0).done()")
            old("assert queue.pull(0).again(600) and queue.pull(0).dead_letter()")
        assert [queue.push("new", id=each) for each in ids] == ids
        found = [(job.value, job.state) for job in map(queue.get, ids)]
        assert found == [("new", "waiting"), ("delayed", "delayed"), ("dead", "dead")]


@pytest.mark.parametrize("kind", ["queue", "group"])
def test_the_jobs_of_a_released_client_no_longer_expire(released, kind: str) -> None:
    write = "queue('name').push" if kind == "queue" else "topic('name').publish"
    opened = (
        "client.queue('name')" if kind == "queue" else "client.topic('name').group('g', after=0)"
    )
    with petcd.Server() as server, server.client(timeout=30) as client:
        with forked(released, server.endpoint) as old:
            old(f"[client.{write}(str(n)) for n in range(9)]; queue = {opened}")
            old("assert queue.pull(0).dead_letter('why') and queue.pull(0).again(9 * 86400)")
        with eval(opened, {"client": client}) as queue:
            assert queue.pull(0).done()
        server.clock.advance(8 * 86400)
        assert queue.counts() == petcd.JobCounts(6, 1, 0, 1)
        assert [job.last_error for job in queue.jobs()][-1] == "why"


@pytest.mark.parametrize("old", "ab")
@pytest.mark.parametrize("recipe", SHARED)
def test_both_versions_share_a_recipe(
    released, current, server: Server, recipe: str, old: str
) -> None:
    endpoint = emptied(server)
    with forked(released, endpoint) as run_released, forked(current, endpoint) as run_current:
        for line in SHARED[recipe].strip().splitlines():
            name, statement = line.split(maxsplit=1)
            (run_released if name == old else run_current)(statement)


def test_the_examples_of_the_release_run_unchanged(release: Path, server: Server) -> None:
    endpoint = emptied(server)
    with contextlib.ExitStack() as stack:
        running = {
            path.stem: stack.enter_context(python(str(path), endpoint))
            for path in (release / "examples").glob("*.py")
        }
        for name, process in running.items():
            lines = [line.partition(": ")[2] for line in process.stdout.read().splitlines()]
            assert process.wait() == 0, name
            if name == "leader" and len(lines) > 2:  # A status request took more than 0.3 s.
                continue
            assert lines == EXAMPLES[name]
    assert set(running) == set(EXAMPLES)
