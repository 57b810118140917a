"""The order in which waiters acquire the clients' internal locks."""

import asyncio
import threading
import time

from petcd.client.aio.io import Io as AsyncIo
from petcd.client.blocking.io import Io


def test_tasks_acquire_a_lock_in_the_order_of_arrival() -> None:
    async def run() -> list[int]:
        lock, order = AsyncIo(tls=None).lock(), []

        async def take(number: int) -> None:
            await lock.acquire(lock._io.now() + (90 if number == 2 else 60))
            order.append(number)
            lock.release()

        await lock.acquire()
        tasks = [asyncio.create_task(take(number)) for number in range(4)]
        await asyncio.sleep(0)
        lock.release()
        await asyncio.gather(*tasks)
        return order

    assert asyncio.run(run()) == [0, 1, 2, 3]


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


def test_threads_acquire_a_lock_in_the_order_of_arrival() -> None:
    lock, order = Io(tls=None).lock(), []
    lock.acquire()
    threads = start_threads(lock, order, [60, 60, 90, 60])
    lock.release()
    for thread in threads:
        thread.join()
    assert order == [0, 1, 2, 3]


def test_later_threads_continue_if_the_first_thread_times_out() -> None:
    lock, order = Io(tls=None).lock(), []
    lock.acquire()
    (first,) = start_threads(lock, order, [0.2])
    first.join()
    threads = start_threads(lock, order, [60, 60])
    lock.release()
    for thread in threads:
        thread.join()
    assert order == [0, 1] and not lock._waiting
