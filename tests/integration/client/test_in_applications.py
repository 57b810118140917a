"""The client inside an application: cancellation, signals, forks, callbacks and configuration."""

import asyncio
import contextlib
import gc
import itertools
import logging
import pickle
import select
import subprocess
import sys
import threading
from functools import partial

import pytest

import petcd
from petcd.client import errors as e
from petcd.client.blocking.io import Io
from petcd.client.environment import client_arguments
from testkit.polling import wait_until

DEAD = "127.0.0.1:1"


@pytest.fixture
def server():
    with petcd.Server() as server:
        yield server


eventually = partial(wait_until, timeout_s=20)


class Interrupt(BaseException):
    """What a signal handler raises."""


def interrupted_at(step: int, work) -> bool:
    """Run `work`, and raise Interrupt at its `step`th function call, as a signal handler can."""
    calls = itertools.count()

    def trace(frame, event, argument):
        code = frame.f_code
        is_ours = "petcd" in code.co_filename and code.co_filename != __file__
        if is_ours and next(calls) == step:
            raise Interrupt

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    except Interrupt:
        return True
    finally:
        sys.settrace(previous)
    return False


def test_no_interrupt_leaves_a_lease_renewed(server) -> None:
    def work() -> None:
        with client.lease(60) as lease:
            assert lease.id

    with server.client() as client:
        for step in itertools.count():
            client.ping()  # An interrupt closes the connection.
            if not interrupted_at(step, work):
                break
            eventually(lambda: client._leases._renewer.wake() or not client._leases._leases)
    assert step > 40


def enter(recipe) -> None:
    with recipe:
        pass


GRANTING_RECIPES = {
    "lock": lambda client: enter(client.lock("r")),
    "read lock": lambda client: enter(client.read_lock("r")),
    "semaphore": lambda client: enter(client.semaphore("r", 2)),
    "election": lambda client: client.election("r").campaign("a"),
    "double barrier": lambda client: enter(client.double_barrier("r", 1)),
    "registry": lambda client: enter(client.registry().register("r", "host:1")),
    "queue": lambda client: client.queue("r").push("a"),
}


@pytest.mark.parametrize("recipe", GRANTING_RECIPES)
def test_a_recipe_that_is_interrupted_after_its_grant_renews_no_lease(server, recipe) -> None:
    def profile(frame, event, result):
        is_granted = event == "return" and isinstance(result, petcd.Lease)
        if is_granted and frame.f_code.co_name == function:
            granted.append(result._session.lease_id)
            raise Interrupt

    granted = []
    errors = []  # A kept traceback refers to the lease, so garbage collection cannot help.
    with server.client() as client:
        for function in ("keep", "grant", "retry"):
            sys.setprofile(profile)
            try:
                with pytest.raises(Interrupt) as error:
                    GRANTING_RECIPES[recipe](client)
            finally:
                sys.setprofile(None)
            errors.append(error)
            assert not client._leases._leases, function
            eventually(lambda: granted[-1] not in client.leases.list())


def test_requeueing_an_interrupted_job_does_not_reopen_a_closing_queue(server, monkeypatch) -> None:
    """The background thread that requeues the job runs just before `close` revokes the lease."""

    def exit_block(*_: object) -> None:
        raise Interrupt

    def requeue_and_end(wait_s: float | None) -> None:
        cleanups.pop()()
        end(wait_s)

    cleanups = []
    with server.client() as client:
        with client.queue("jobs") as queue:
            queue.push("job")
            job = queue.pull()
            monkeypatch.setattr(job, "done", exit_block)
            monkeypatch.setattr(client._leases.io, "finish_later", cleanups.append)
            with pytest.raises(Interrupt), job:
                pass
            end = job._lease.end
            monkeypatch.setattr(job._lease, "end", requeue_and_end)
        assert not cleanups
        assert not client.range(start="jobs/writers/", end="jobs/writers/g")


def test_an_interrupted_watch_neither_skips_nor_repeats_an_event(server) -> None:
    with server.client() as client, client.watch("k") as watch:
        for step in itertools.count():
            client.put("k", str(step))
            if not interrupted_at(step, lambda: watch.next(20)):
                break
            assert watch.next(20).value == str(step)
    assert step > 15


def test_a_lease_is_revoked_although_its_task_is_cancelled_again_and_again(server) -> None:
    async def hold(granted: asyncio.Event) -> None:
        async with petcd.AsyncClient(server.endpoint) as client, client.lease(60):
            channel = client._calls.channel
            channel.leave(channel._pool.take())  # The revocation must wait for a connection.
            granted.set()
            await asyncio.Event().wait()

    async def main() -> None:
        granted = asyncio.Event()
        task = asyncio.create_task(hold(granted))
        await granted.wait()
        for _ in range(2):
            task.cancel()
            await asyncio.sleep(0)
        await asyncio.wait([task])

    asyncio.run(main())
    with server.client() as client:
        assert client.leases.list() == []


def test_a_cancelled_first_call_leaves_nothing_in_the_log_of_asyncio(server, caplog) -> None:
    async def main() -> None:
        for turns in range(15):
            async with contextlib.aclosing(petcd.AsyncClient(server.endpoint)) as client:
                task = asyncio.create_task(client.get("a"))
                for _ in range(turns):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.sleep(0.01)
            assert client.state == "closed"
        gc.collect()

    asyncio.run(main())
    assert "never retrieved" not in caplog.text


FORKING = """
import os, sys, threading, time, petcd
with petcd.Client(sys.argv[1]) as client, client.lease(60) as lease, client.watch("k") as watch:
    client.put("leased", "", lease=lease)
    events = []
    waiting = threading.Thread(target=lambda: events.append(watch.next(20)))
    waiting.start()
    time.sleep(0.1)
    if not (child := os.fork()):
        lease.revoke()
        client.put("k", "1")
        sys.exit(0 if lease.lost and watch.next(20).value == "1" else 1)
    assert os.waitpid(child, 0)[1] == 0
    waiting.join()
    assert events[0].value == "1" and client.get("leased") and not lease.lost
"""


def test_a_child_continues_a_watch_and_leaves_the_lease_to_its_parent(server) -> None:
    subprocess.run([sys.executable, "-c", FORKING, server.endpoint], check=True, timeout=60)


def test_only_the_holder_releases_a_mutex() -> None:
    lock, holder = Io().lock(), object()
    assert lock.acquire(None, holder)
    lock.release(object())
    assert not lock.acquire(0)
    lock.release(holder)
    assert lock.acquire(0)


def test_leases_follow_the_clock_of_an_embedded_server(server, caplog) -> None:
    async def main() -> None:
        told = asyncio.Event()

        async def on_lost(lease) -> None:
            told.set()

        async with petcd.AsyncClient(server.endpoint) as client:
            lost, kept = await client.lease(600, on_lost=on_lost), await client.lease(9000)
            await asyncio.to_thread(server.clock.advance, 601)
            assert lost.lost and 8000 < kept.remaining() < 8400
            await asyncio.wait_for(told.wait(), 20)
        assert f"lease {lost.id} is lost" in caplog.text

    asyncio.run(main())


def test_the_blocking_client_rejects_an_async_callback() -> None:
    with petcd.Client(DEAD) as client:
        with pytest.raises(TypeError, match="on_lost is an async function"):
            client.lease(5, on_lost=asyncio.sleep)
        with pytest.raises(TypeError, match="listener must be a function"):
            client.add_listener("print")


def test_a_key_with_a_ttl_expires(server) -> None:
    with server.client() as client:
        client.put("k", "1", ttl=59.5)
        assert client.leases.status(client.get("k").lease).ttl == 60
        server.clock.advance(61)
        assert not client.transaction([petcd.Key("k").version == 1])
        with pytest.raises(TypeError, match="only one of"):
            client.put("k", "1", ttl=5, lease=7)
        for ttl in (0, -1, float("nan"), float("inf")):
            with pytest.raises(e.InvalidArgument, match="greater than 0"):
                client.put("k", "1", ttl=ttl)


def test_a_watch_times_out_and_can_be_cancelled_during_an_outage() -> None:
    with petcd.Client(DEAD) as client:
        watch = client.watch("k")
        assert watch.next(0.05) is None and not watch.cancelled
        threading.Timer(0.05, watch.cancel).start()
        assert watch.next() is None and watch.cancelled


def test_a_watch_raises_a_certificate_error_instead_of_retrying(monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.watcher.OPEN_S", 1.0)
    with petcd.Server(tls=True) as server, petcd.Client(server.endpoint) as client:
        watch = client.watch("k")
        with pytest.raises(e.DeadlineExceeded, match="unknown authority"):
            watch.next(30)


def test_a_timeout_is_a_timeout_error_that_can_be_pickled() -> None:
    with petcd.Client(DEAD, timeout=0.05) as client, pytest.raises(TimeoutError) as caught:
        client.ping()
    assert str(caught.value).startswith(f"ping at {DEAD}: timed out")
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


def test_credentials_in_a_url_are_used_and_never_shown(caplog) -> None:
    caplog.set_level(logging.DEBUG, "petcd.client")
    with petcd.Server(users={"root": "se,cr@t"}) as server:
        url = f"http://root:se%2Ccr%40t@127.0.0.1:{server.port}"
        with petcd.Client(url) as client:
            client.put("k", "1")
            with pytest.raises(e.NotFound) as caught:
                client.put("k", "1", lease=7)
            shown = f"{client!r} {caught.value} {caplog.text}"
    assert "connected to http://127.0.0.1:" in shown and "se%2C" not in shown
    for url in ("http://root:hunter,2@h:1", "http://root:hunter@h", "a:hunter@h:1,b:c@h:2"):
        with pytest.raises(e.InvalidArgument) as caught:
            petcd.Client(url)
        assert "hunter" not in str(caught.value)


def test_a_client_is_configured_from_the_variables_of_etcdctl(monkeypatch) -> None:
    with petcd.Server(tls=True, users={"root": "a:b"}) as server:
        monkeypatch.setenv("ETCDCTL_ENDPOINTS", f"127.0.0.1:{server.port}")
        monkeypatch.setenv("ETCDCTL_CACERT", server.ca)
        monkeypatch.setenv("ETCDCTL_USER", "root:a:b")
        with petcd.Client.from_env() as client:
            assert client.users.list() == ["root"]
    assert client_arguments({"ETCDCTL_COMMAND_TIMEOUT": "1m30s"})["timeout"] == 90
    for name in ("COMMAND_TIMEOUT", "INSECURE_TRANSPORT", "USER", "PASSWORD"):
        with pytest.raises(e.InvalidArgument, match="ETCDCTL_"):
            client_arguments({f"ETCDCTL_{name}": "x"})


def test_the_blocking_client_works_without_poll(monkeypatch) -> None:
    with petcd.Server(tls=True) as server:
        monkeypatch.delattr(select, "poll")
        with server.client() as client, client.watch("k") as watch:
            client.put("k", "v" * 1_000_000)
            assert len(watch.next(20).value) == 1_000_000


def test_an_overloaded_member_is_distinguished_from_a_full_one() -> None:
    overloaded = e.error_of(8, "petcd: the memory budget is exhausted; retry later")
    assert isinstance(overloaded, e.Overloaded) and overloaded.unprocessed
    assert not e.is_transient(e.error_of(8, "etcdserver: mvcc: database space exceeded"))
