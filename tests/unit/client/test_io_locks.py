"""The order in which waiters acquire the clients' internal locks."""

import asyncio
import threading
import time

from petcd.client.aio.io import Io as AsyncIo
from petcd.client.blocking.io import Io


def test_the_newest_task_goes_first_once() -> None:
    async def run() -> list[int]:
        lock, order = AsyncIo(tls=None).lock(), []

        async def take(number: int) -> None:
            await lock.acquire()
            order.append(number)
            lock.release()

        lock.prefer_newest()  # Without waiters, this has no effect.
        await lock.acquire()
        tasks = [asyncio.create_task(take(number)) for number in range(4)]
        await asyncio.sleep(0)
        lock.prefer_newest()
        lock.release()
        await asyncio.gather(*tasks)
        return order

    assert asyncio.run(run()) == [3, 0, 1, 2]


def start_threads(lock, order: list[int], timeouts_s: list[float]) -> list[threading.Thread]:
    """Start threads that wait for `lock`, one after another."""

    def take(number: int) -> None:
        if lock.acquire(lock._io.now() + timeouts_s[number]):
            order.append(number)
            lock.release()

    threads = [threading.Thread(target=take, args=[n]) for n in range(len(timeouts_s))]
    for waiters, thread in enumerate(threads):
        thread.start()
        while thread.is_alive() and not any(turn._gates for turn in list(lock._waiting)[waiters:]):
            time.sleep(0.001)
    return threads


def test_the_newest_thread_goes_first_once() -> None:
    lock, order = Io(tls=None).lock(), []
    lock.prefer_newest()  # Without waiters, this has no effect.
    lock.acquire()
    threads = start_threads(lock, order, [60, 60, 60, 60])
    lock.prefer_newest()
    lock.release()
    for thread in threads:
        thread.join()
    assert order == [3, 0, 1, 2]


def test_the_other_threads_continue_if_the_preferred_thread_times_out() -> None:
    lock, order = Io(tls=None).lock(), []
    lock.acquire()
    *threads, newest = start_threads(lock, order, [60, 60, 0.2])
    lock.prefer_newest()
    newest.join()
    lock.release()
    for thread in threads:
        thread.join()
    assert order == [0, 1] and lock.waiters() == 0
