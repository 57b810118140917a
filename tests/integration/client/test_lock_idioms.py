"""The same tests run on the locks and semaphores of threading, asyncio and both clients."""

import asyncio
import inspect
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from testkit.polling import wait_until

WAIT_S = 60
SEATS = 3


@pytest.fixture(scope="module")
def server():
    with petcd.Server() as server:
        yield server


@pytest.fixture
def client(server):
    with server.client() as client:
        yield client
        assert not client.range(prefix="name/")


@pytest.fixture
def threads():
    with ThreadPoolExecutor(2 * SEATS) as threads:
        yield threads


@pytest.fixture(params=["threading", "petcd"])
def new(request, client):
    ours = {
        "Lock": lambda: client.lock("name", ttl=WAIT_S),
        "RLock": lambda: client.lock("name", ttl=WAIT_S, reentrant=True),
        "BoundedSemaphore": lambda seats=1: client.semaphore("name", seats, ttl=WAIT_S),
    }
    return ours if request.param == "petcd" else vars(threading)


KINDS = ["Lock", "RLock", "BoundedSemaphore"]


@pytest.mark.parametrize("kind", KINDS)
def test_an_unsuccessful_acquire_returns_false(new, kind, threads):
    lock = new[kind]()
    with lock:
        for call in (
            lambda: lock.acquire(False),
            lambda: lock.acquire(0),
            lambda: lock.acquire(blocking=False),
            lambda: lock.acquire(timeout=0),
            lambda: lock.acquire(True, 0.01),
            lambda: lock.acquire(1, 0.01),
            lambda: lock.acquire(True, timeout=0.01),
            lambda: lock.acquire(blocking=True, timeout=0.01),
        ):
            assert threads.submit(call).result(WAIT_S) is False
    assert lock.acquire(False) is True
    lock.release()


def test_calls_that_wait_forever_return_only_with_the_lock(new, threads):
    lock = new["Lock"]()

    def use(*args, **options):
        assert lock.acquire(*args, **options)
        lock.release()

    with lock:
        calls = [threads.submit(use, *args) for args in ((), (True,), (True, -1))]
        calls += [threads.submit(use, timeout=-1), threads.submit(use, True, timeout=-1)]
        assert not lock.acquire(False, -1)
        assert not lock.acquire(timeout=1.3)  # Longer than True, taken as seconds.
        assert not any(call.done() for call in calls)
    for call in calls:
        call.result(WAIT_S)


@pytest.mark.parametrize("kind", KINDS)
def test_misuse_raises(new, kind):
    lock = new[kind]()
    with pytest.raises(ValueError, match="timeout"):
        lock.acquire(False, 1)
    with pytest.raises(TypeError):
        lock.acquire(True, 1, timeout=1)
    with pytest.raises((RuntimeError, ValueError)):
        lock.release()


def test_a_reentrant_lock_is_held_until_its_last_release(new, threads):
    lock = new["RLock"]()
    with lock:
        with lock:
            assert lock.acquire(False)
            lock.release()
        assert not threads.submit(lock.acquire, False).result(WAIT_S)


def test_threads_that_share_a_semaphore_fill_every_seat_and_no_more(new, threads):
    semaphore, full = new["BoundedSemaphore"](SEATS), threading.Barrier(SEATS, timeout=WAIT_S)

    def use(_):
        with semaphore:
            full.wait()
            assert not semaphore.acquire(False)
            full.wait()

    list(threads.map(use, range(4 * SEATS)))


def test_seats_can_be_released_by_other_threads_or_together(new, threads):
    semaphore = new["BoundedSemaphore"](SEATS)
    assert all(threads.map(semaphore.acquire, [False] * SEATS))
    with pytest.raises((RuntimeError, ValueError)):
        semaphore.release(SEATS + 1)
    semaphore.release(SEATS)
    assert [semaphore.acquire(False) for _ in range(SEATS + 1)] == [True] * SEATS + [False]
    list(threads.map(semaphore.release, [1] * SEATS))


async def result(value):
    return await value if inspect.isawaitable(value) else value


async def tasks_fill_every_seat_and_no_more(lock, seats):
    full, inside = asyncio.Barrier(seats), set()

    async def use(number):
        async with lock:
            inside.add(number)
            await full.wait()
            assert await result(lock.locked()) and len(inside) == seats
            await full.wait()
            inside.remove(number)

    await asyncio.gather(*map(use, range(3 * seats)))


async def a_cancelled_waiter_takes_no_seat(lock, seats):
    assert all(await asyncio.gather(*[lock.acquire() for _ in range(seats)]))
    cancelled, patient = asyncio.create_task(lock.acquire()), asyncio.create_task(lock.acquire())
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(lock.acquire(), 0.01)
    await result(lock.release())
    cancelled.cancel()
    assert await patient
    for _ in range(seats):
        await result(lock.release())


@pytest.mark.parametrize("library", ["asyncio", "petcd"])
@pytest.mark.parametrize("seats", [1, SEATS])
@pytest.mark.parametrize(
    "behavior", [tasks_fill_every_seat_and_no_more, a_cancelled_waiter_takes_no_seat]
)
def test_tasks_can_share_one_object(server, library, seats, behavior):
    async def main():
        async with asyncio.timeout(WAIT_S), petcd.AsyncClient(server.endpoints) as client:
            if library == "asyncio":
                lock = asyncio.Lock() if seats == 1 else asyncio.Semaphore(seats)
            else:
                lock = client.lock("tasks") if seats == 1 else client.semaphore("tasks", seats)
            await behavior(lock, seats)
            assert not await result(lock.locked())

    asyncio.run(main())


@pytest.mark.parametrize("kind", ["semaphore", "read_lock"])
def test_each_holder_of_a_shared_object_sees_its_own_seat(client, threads, kind):
    lock = client.semaphore("name", 2) if kind == "semaphore" else client.read_lock("name")
    with lock, ThreadPoolExecutor(1) as other:
        guard = lock.guard
        token = other.submit(lambda: lock.acquire(False) and lock.token).result()
        assert token > lock.token
        with pytest.raises(RuntimeError, match="several holders"):
            threads.submit(lambda: lock.guard).result()
        (key,) = [kv.key for kv in client.range(prefix="name/") if kv.create_revision == token]
        client.delete(key)
        wait_until(lambda: other.submit(lambda: lock.lost).result())
        assert threads.submit(lambda: lock.lost).result() and not lock.lost
        threads.submit(lock.release).result()
        assert client.transaction(when=[guard]).succeeded


def test_a_single_number_is_the_timeout(client):
    with client.lock("name"):
        assert not client.lock("name").acquire(0.01)
        assert not client.lock("name").acquire(-0.5)
