"""Recipes during outages, cancellation and concurrent updates."""

import asyncio
import gc
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd import errors
from petcd.client.requests.call import Call
from testkit.ports import free_port
from tests.support.clients.watched_client import (
    Send,
    WatchedClient,
    as_it_is,
    clean_up,
    pull_and_cancel,
)

WAITS: dict[str, tuple[Callable[[petcd.Client], object], object]] = {
    "lock": (lambda client: client.lock("l").acquire(timeout=0.2), False),
    "election": (lambda client: client.election("e").campaign("a", timeout=0.2), False),
    "barrier": (lambda client: client.barrier("b").wait(timeout=0.2), False),
    "double barrier": (lambda client: client.double_barrier("d", 2).enter(timeout=0.2), False),
    "queue": (lambda client: client.queue("q").pull(timeout=0.2), None),
    "group": (lambda client: client.topic("t").group("g", after=0).pull(timeout=0.2), None),
}
READS: dict[str, Callable[[petcd.Client], object]] = {
    "size": lambda client: client.queue("q").size(),
    "dead": lambda client: client.queue("q").dead(),
    "revive": lambda client: client.queue("q").revive(),
    "one pull": lambda client: client.queue("q").pull(timeout=0),
    "value": lambda client: client.counter("c").value(),
    "leader": lambda client: client.election("e").leader(),
    "locked": lambda client: client.lock("l").locked(),
    "one acquire": lambda client: client.lock("l").acquire(blocking=False),
    "cache": lambda client: client.cache(prefix="c").__enter__(),
}


def test_a_wait_ends_at_its_own_timeout_during_an_outage() -> None:
    with (
        ThreadPoolExecutor(9) as threads,
        petcd.Client(f"127.0.0.1:{free_port()}", timeout=600) as client,
    ):
        calls = {name: threads.submit(call, client) for name, (call, _) in WAITS.items()}
        for name, call in calls.items():
            assert call.result(20) is WAITS[name][1], name


def test_a_call_that_does_not_wait_ends_at_the_clients_timeout() -> None:
    with (
        ThreadPoolExecutor(9) as threads,
        petcd.Client(f"127.0.0.1:{free_port()}", timeout=0.2) as client,
    ):
        calls = {name: threads.submit(call, client) for name, call in READS.items()}
        for name, call in calls.items():
            assert isinstance(call.exception(20), errors.DeadlineExceeded), name


def test_a_wait_raises_an_error_that_no_retry_can_fix(petcd_server: petcd.Server) -> None:
    async def distrust(call: Call, send: Send) -> object:
        raise errors.DeadlineExceeded("x509: certificate signed by unknown authority")

    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            ann.calls.hook = distrust
            for wait in (ann.lock("l").acquire, ann.queue("q").pull, ann.barrier("b").wait):
                with pytest.raises(errors.DeadlineExceeded, match="x509"):
                    await asyncio.wait_for(wait(), 20)

    asyncio.run(main())


def test_a_proclamation_is_retried_only_while_the_leadership_lasts(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, ann.election("e") as election:
            await election.campaign("a")
            failures = []

            async def be_away(call: Call, send: Send) -> object:
                failures.append(call)
                if len(failures) == 3:
                    election._ownership.lease._session.deadline = 0.0
                raise errors.Unavailable("away")

            ann.calls.hook, ann.calls.timeout_s = be_away, 0.01
            assert not await asyncio.wait_for(election.proclaim("b"), 20) and len(failures) >= 3

    asyncio.run(main())


def test_cancelled_pulls_change_neither_attempts_nor_order(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, ann.queue("q", attempts=2) as queue:
            await asyncio.gather(*[queue.push(value) for value in ("1", "2", "3")])
            for attempt in (1, 2):
                for _ in range(3):
                    await pull_and_cancel(ann, is_late=False)
                    await clean_up(ann)
                job = await queue.pull(timeout=0)
                assert (job.value, job.attempts) == ("1", attempt) and await job.again()
            assert (await queue.pull(timeout=0)).value == "2" and await queue.revive() == 1
            job = await queue.pull(timeout=0)
            assert (job.value, job.attempts) == ("1", 1)

    asyncio.run(main())


@pytest.mark.parametrize(("method", "left"), [("done", 0), ("again", 1)])
def test_ending_a_job_completes_after_a_cancellation(
    petcd_server: petcd.Server, method: str, left: int
) -> None:
    async def cancel(call: Call, send: Send) -> object:
        ann.calls.hook = as_it_is
        raise asyncio.CancelledError

    async def main() -> None:
        async with ann, ann.queue("q") as queue:
            await queue.push("1")
            job = await queue.pull()
            ann.calls.hook = cancel
            with pytest.raises(asyncio.CancelledError):
                await getattr(job, method)()
            await clean_up(ann)
            assert await queue.size() == left and not await ann.range(prefix="q/claims/")

    ann = WatchedClient(petcd_server)
    asyncio.run(main())


def test_cancelling_one_call_of_a_batch_does_not_affect_the_others(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        async with petcd.AsyncClient(petcd_server.endpoint) as client, client.counter("n") as n:
            adds = [asyncio.create_task(n.add(10**power)) for power in range(4)]
            await asyncio.sleep(0)
            adds[0].cancel(), adds[2].cancel()
            assert await asyncio.gather(adds[1], adds[3]) == [10, 1010]

    asyncio.run(main())


def test_a_batch_that_the_server_rejects_is_sent_call_by_call(petcd_server: petcd.Server) -> None:
    async def limit(call: Call, send: Send) -> object:
        if call.request.count(b"payload") > 1:
            raise errors.InvalidArgument("etcdserver: too many operations in txn request")
        return await send()

    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, ann.queue("q") as queue:
            ann.calls.hook = limit
            await asyncio.gather(*[queue.push("payload") for _ in range(4)])
            assert await queue.size() == 4

    asyncio.run(main())


def test_the_size_limit_counts_the_jobs_of_other_clients(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        async with WatchedClient(petcd_server) as ann, WatchedClient(petcd_server) as bob:
            mine, theirs = ann.queue("q", max_jobs=100), bob.queue("q")
            await mine.push("1")
            await asyncio.gather(*[theirs.push("2") for _ in range(98)])
            await mine.push("3")
            with pytest.raises(errors.ResourceExhausted):
                await mine.push("4")

    asyncio.run(main())


def test_a_counter_that_was_dropped_renews_no_lease(petcd_client: petcd.Client) -> None:
    counter = petcd_client.counter("n")
    counter.add()
    assert petcd_client._leases._leases
    del counter
    gc.collect()
    assert not petcd_client._leases._leases


def test_a_semaphore_sees_waiters_whose_leases_are_from_several_members(
    petcd_client: petcd.Client,
) -> None:
    keys = [f"s/{member}{number:012}" for member in "1f" for number in range(3)]
    with ThreadPoolExecutor(1) as threads:
        for freed in keys:
            for key in keys:
                petcd_client.put(key, "")
            semaphore = petcd_client.semaphore("s", len(keys))
            acquiring = threads.submit(semaphore.acquire, 30)
            while not petcd_client._watches._feeds:
                threading.Event().wait(0.01)
            petcd_client.delete(freed)
            assert acquiring.result(20)
            semaphore.release()


@pytest.mark.parametrize("way", ["keys", "listed keys", "items", "values"])
def test_a_cache_that_changes_during_an_iteration_shows_one_revision(
    petcd_client: petcd.Client, way: str
) -> None:
    petcd_client.transaction(then=[petcd.Put(f"c/{name}", "old") for name in "abc"])
    with petcd_client.cache(prefix="c/") as cache:
        values = {
            "keys": lambda: (cache[key] for key in cache),
            "listed keys": lambda: (cache[key] for key in list(cache)),  # as in `dict(cache)`
            "items": lambda: (value for _, value in cache.items()),
            "values": lambda: iter(cache.values()),
        }[way]()
        first = next(values)
        done = petcd_client.transaction(then=[petcd.Put("c/b", "new"), petcd.Delete("c/c")])
        while cache.revision < done.revision:
            threading.Event().wait(0.001)
        assert cache["c/b"] == "new" and "c/c" not in cache
        assert [first, *values] == ["old"] * 3
        keys = list(cache)
        assert cache.reached(petcd_client.put("c/a", "newest").revision)
        assert cache[keys[0]] == "newest"


def test_a_cache_never_shows_a_part_of_a_transaction(petcd_client: petcd.Client) -> None:
    with petcd_client.cache(prefix="c/") as cache:
        seen, notify = [], cache._copy._notify
        cache._copy._notify = lambda: (seen.append(len(cache)), notify())
        done = petcd_client.transaction(then=[petcd.Put(f"c/{n}", "") for n in range(20)])
        assert cache.reached(done.revision, timeout=20) and cache.changes == 20
    assert set(seen) == {20}


def test_a_singleton_whose_task_fails_resigns_and_tries_again(
    petcd_client: petcd.Client, caplog, monkeypatch
) -> None:
    monkeypatch.setattr("petcd.client.blocking.recipes.singleton.RESTART_S", 0.0)
    tokens, is_running = [], threading.Event()

    @petcd_client.singleton("cron")
    def task(leadership) -> None:
        tokens.append(leadership.token)
        if len(tokens) == 1:
            raise OSError("disk full")
        is_running.set()  # Returning keeps the leadership.

    with task:
        assert is_running.wait(20) and not task.join(timeout=0.05) and task.is_leader
        with pytest.raises(RuntimeError, match="already running"):
            task.start()
    assert len(tokens) == 2 and tokens[0] < tokens[1] and "disk full" in caplog.text
    assert not task.is_leader and not petcd_client.range(prefix="cron/")


def test_a_singleton_resigns_only_after_its_task_has_ended(petcd_client: petcd.Client) -> None:
    is_running, may_end = threading.Event(), threading.Event()
    task = petcd_client.singleton("cron", lambda leadership: (is_running.set(), may_end.wait(20)))
    task.start()
    assert is_running.wait(20) and not task.stop(timeout=0.1)
    assert petcd_client.election("cron").leader() is not None
    may_end.set()
    assert task.join(20) and petcd_client.election("cron").leader() is None


def test_closing_the_client_waits_for_a_singleton_whose_stop_was_cancelled(
    petcd_server: petcd.Server, petcd_client: petcd.Client
) -> None:
    async def main() -> None:
        is_running, caller = asyncio.Event(), asyncio.current_task()

        async def task(leadership) -> None:
            is_running.set()
            try:
                await asyncio.Future()
            finally:
                caller.cancel()
                await asyncio.sleep(0.05)

        client = petcd.AsyncClient(petcd_server.endpoint)
        async with client, client.singleton("cron", task, ttl=300):
            await is_running.wait()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(main())
    assert petcd_client.election("cron").leader() is None


def test_a_singleton_can_be_stopped_by_its_own_task(petcd_client: petcd.Client) -> None:
    task = petcd_client.singleton("cron", lambda leadership: task.stop())
    task.start()
    assert task.join(20) and petcd_client.election("cron").leader() is None


def test_a_singleton_cancels_its_task_before_its_lease_can_expire(
    petcd_server: petcd.Server,
) -> None:
    async def main() -> None:
        remaining = asyncio.get_running_loop().create_future()

        async def task(leadership) -> None:
            lease = leadership._ownership.lease
            try:
                await asyncio.Future()
            finally:
                if not remaining.done():
                    remaining.set_result(lease.remaining())

        async def almost_expired(call: Call, send: Send) -> object:
            for renewal in ann._leases._leases.values():  # No renewal has succeeded for a while.
                renewal.session.deadline = ann._leases.now() + 20.3
            return await send()

        async with WatchedClient(petcd_server) as ann:
            ann.calls.hook = almost_expired
            async with ann.singleton("cron", task, ttl=100):
                assert 5 < await asyncio.wait_for(remaining, 15) <= 20
                ann.calls.hook = as_it_is

    asyncio.run(main())


def test_a_singleton_raises_a_permanent_error(petcd_server: petcd.Server) -> None:
    async def deny(call: Call, send: Send) -> object:
        raise errors.PermissionDenied("etcdserver: permission denied")

    async def main() -> None:
        async with WatchedClient(petcd_server) as ann:
            ann.calls.hook = deny
            task = ann.singleton("cron", print)
            task.start()
            with pytest.raises(errors.PermissionDenied):
                await task.join(20)
            assert not await ann.leases.list()

    asyncio.run(main())


def test_a_plain_health_check_works_in_the_asyncio_client(petcd_server: petcd.Server) -> None:
    async def main() -> None:
        client = petcd.AsyncClient(petcd_server.endpoint)
        async with client, client.registry().register("web", "a:1", check=lambda: True) as mine:
            assert mine.is_registered

    asyncio.run(main())


def test_the_blocking_client_rejects_async_callbacks(petcd_client: petcd.Client) -> None:
    async def callback(*arguments: object) -> None: ...

    for create in (
        lambda: petcd_client.lock("l", on_lost=callback),
        lambda: petcd_client.election("e", on_lost=callback),
        lambda: petcd_client.singleton("s", callback),
        lambda: petcd_client.registry().register("web", "a:1", check=callback),
    ):
        with pytest.raises(TypeError, match="async function"):
            create()
