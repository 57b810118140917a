"""Background objects start when they are used, recover from errors, and drain when they stop."""

import asyncio
import contextlib
import gc
import logging
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd.client import errors, methods
from petcd.client.logger import LOGGER


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.fixture
def users():
    """Provides clients for root and for a user with the role `app`."""
    with petcd.Server(bcrypt_cost=4) as server:
        with petcd.Client(server.endpoint, timeout=30) as setup:
            for name in ("root", "app"):
                setup.users.add(name, "pw"), setup.roles.add(name), setup.users.grant(name, name)
            setup.roles.grant("app", "readwrite", prefix="app/")
            setup.users.enable()
        options = {"password": "pw", "timeout": 30, "namespace": "app/"}
        with (
            petcd.Client(server.endpoint, user="root", **options) as root,
            petcd.Client(server.endpoint, user="app", **options) as app,
        ):
            yield root, app


def test_a_watch_shows_a_denial_before_its_first_read(users) -> None:
    root, app = users
    root.users.revoke("app", "app")
    assert isinstance(app.watch("key").error, errors.PermissionDenied)


def test_every_object_shows_a_denial_and_recovers_from_it(users) -> None:
    root, app = users
    rivals = [root.lock(name, ttl=300) for name in ("cron", "election")]
    assert all(rival.acquire() for rival in rivals)
    with ThreadPoolExecutor(3) as threads, contextlib.ExitStack() as stack:
        objects = [
            cache := app.cache(prefix="key"),
            watch := app.watch("key"),
            queue := app.queue("queue"),
            election := app.election("election", ttl=300),
            singleton := app.singleton("cron", lambda term: term.wait(), ttl=300),
            app.registry().balancer("web"),
            app.registry().register("web", "a:1", ttl=300),
        ]
        for each in objects:
            stack.enter_context(each)
        event, job = threads.submit(next, watch), threads.submit(next, queue)
        campaign = threads.submit(election.campaign, "app")
        until(lambda: {each.state for each in objects} == {"running"})
        root.users.revoke("app", "app")
        for each in objects:
            until(lambda each=each: isinstance(each.error, errors.PermissionDenied))
            assert each.state == "recovering"
        # The server cancels watches in batches, so an earlier write could still be delivered.
        root["key"] = "written during the denial"
        with pytest.raises(errors.PermissionDenied):
            cache.get("key")
        root.users.grant("app", "app")
        root.queue("queue").push("job")
        for rival in rivals:
            rival.release()
        assert cache.changed(0, 30) and cache["key"] == event.result(30).value == root["key"]
        assert job.result(30).done() and campaign.result(30)
        until(lambda: singleton.is_leader)
        until(lambda: {(each.state, each.error) for each in objects} == {("running", None)})
    until(lambda: {each.state for each in objects} == {"closed"})


def test_a_denial_at_the_start_is_raised(users) -> None:
    root, app = users
    root.users.revoke("app", "app")
    for manager in (
        app.cache(prefix="c"),
        app.watch("key"),
        app.singleton("cron", print),
        app.registry().register("web", "a:1"),
    ):
        with pytest.raises(errors.PermissionDenied), manager:
            manager.join(30)
    with pytest.raises(errors.PermissionDenied):
        next(app.queue("queue"))


def test_a_job_is_acknowledged_when_a_denial_has_ended(users, caplog) -> None:
    root, app = users
    with ThreadPoolExecutor(1) as threads, app.queue("queue", ttl=300) as queue:
        queue.push("job")
        with queue.pull():
            root.users.revoke("app", "app")
            threads.submit(until, lambda: "finishing job" in caplog.text)
            threads.submit(root.users.grant, "app", "app")
        assert queue.size() == 0


def test_retries_reuse_their_connection_while_there_is_no_leader(serve, open_channel) -> None:
    calls = []

    def respond(call, body: bytes) -> None:
        calls.append(body)
        call.finish(14, errors.NO_LEADER) if sum(pauses) < 10 else call.reply(b"")

    channel, pauses = open_channel(serve().unary(methods.RANGE, respond).start()), []
    channel.io.sleep, channel.io.now = pauses.append, lambda: sum(pauses)
    channel.unary(methods.RANGE, b"", None, methods.REQUIRE_LEADER)
    assert 3 < channel._pool.generation < 10 < len(calls) < 30


def test_blocking_objects_work_without_a_with_block(petcd_client: petcd.Client) -> None:
    watch, cache = petcd_client.watch("key"), petcd_client.cache(prefix="key")
    petcd_client["key"] = "1"
    assert watch.next(30).value == cache["key"] == "1"
    assert cache.reached(petcd_client.put("key", "2").revision, 30) and cache["key"] == "2"
    with petcd_client.registry().register("web", "a:1"):
        assert petcd_client.registry().balancer("web").pick().address == "a:1"
    watch.cancel()
    del cache
    gc.collect()
    until(lambda: not petcd_client._watches._feeds)


def test_asyncio_objects_that_were_not_started_raise(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        async with petcd.AsyncClient(petcd_server.endpoint, timeout=30) as client:
            cache = client.cache(prefix="key")
            for read in (lambda: cache.get("key"), client.registry().balancer("web").pick):
                with pytest.raises(RuntimeError, match="not loaded"):
                    read()
            await cache.start()
            late, prompt = client.watch("key"), client.watch("key")
            reading = asyncio.create_task(asyncio.wait_for(prompt.next(0), 30))
            await client.put("other", "")
            assert await reading is None
            with pytest.raises(RuntimeError, match="may have missed changes"):
                await late.next(0)
            # The cache's task is reading the shared stream, and must wake this task.
            assert await asyncio.wait_for(late.start(), 30)

    asyncio.run(main())


def test_only_errors_reach_stderr_without_logging(monkeypatch, capsys) -> None:
    LOGGER.error("handled by pytest")
    monkeypatch.setattr(logging.root, "handlers", [])
    LOGGER.warning("a failover"), LOGGER.error("the task failed")
    assert capsys.readouterr().err == "the task failed\n"


def test_a_regular_task_leaves_the_event_loop_free(petcd_server: petcd.Server) -> None:
    waits, may_end = [], threading.Event()

    def task(leadership) -> None:
        waits.append(leadership.wait(0.01))
        waits.append(leadership.wait())
        may_end.wait(30)

    async def main() -> None:
        client = petcd.AsyncClient(petcd_server.endpoint, timeout=30)
        async with client, client.singleton("cron", task, ttl=300) as singleton:
            await asyncio.to_thread(until, lambda: waits)
            assert not await singleton.stop(0.05) and singleton.state == "draining"
            assert await client.election("cron").leader() is not None
            may_end.set()
        assert waits == [False, True]

    asyncio.run(main())


def test_a_second_running_event_loop_is_rejected(petcd_server: petcd.Server) -> None:
    client = petcd.AsyncClient(petcd_server.endpoint, timeout=30)

    async def main() -> None:
        async with client:
            await client.put("key", "1")
            with pytest.raises(RuntimeError, match="one AsyncClient per event loop"):
                await asyncio.to_thread(asyncio.run, client.get("key"))
            assert (await client.get("key")).value == "1"

    asyncio.run(main())


@pytest.mark.parametrize("method", ["stop", "close"])
@pytest.mark.parametrize("caller", ["signal", "thread"])
def test_a_worker_finishes_its_job(petcd_client: petcd.Client, method: str, caller: str) -> None:
    queue, rival = petcd_client.queue("q", ttl=300), petcd_client.queue("q")
    stopper = threading.Thread(target=getattr(queue, method))
    before = signal.signal(signal.SIGTERM, lambda *_: stopper.run())
    queue.push("first")
    try:
        for job in queue:
            with job:
                signal.raise_signal(signal.SIGTERM) if caller == "signal" else stopper.start()
                until(lambda: queue.state == "draining")
                assert rival.pull(0.1) is None
                rival.push("second")
    finally:
        signal.signal(signal.SIGTERM, before)
    assert queue.state == "closed" and rival.size() == 1 and rival.pull(0).attempts == 1
    until(lambda: method == "stop" or job.lost)


def test_a_failed_job_is_retried_with_backoff(petcd_server, petcd_client: petcd.Client) -> None:
    petcd_client.queue("q").push("job")
    for delay in (100, 200, 300, 10):
        with petcd_client.queue("q", attempts=4, retry_delay=100) as queue:
            with pytest.raises(KeyError), queue.pull(0) as job:
                raise KeyError
            petcd_server.clock.advance(delay - 10 + 0.001)
            assert queue.pull(0) is None and not job.done()
        petcd_server.clock.advance(10)
    assert len(queue.dead()) == 1


@pytest.mark.parametrize("limit", [{"prefix_keys_limits": "q=9"}, {"prefix_bytes_limits": "q=900"}])
def test_a_queue_at_its_tenant_limit_can_be_drained(limit: dict[str, str]) -> None:
    with petcd.Server(**limit) as server, petcd.Client(server.endpoint, timeout=30) as client:
        producer, worker = client.queue("q"), client.queue("q")
        with pytest.raises(errors.ResourceExhausted):
            for _ in range(20):
                producer.push("job")
        assert producer.size() > 3
        while job := worker.pull(0):
            assert job.done()
        assert producer.size() == 0
