"""The order in which waiters acquire the clients' internal locks."""

import asyncio
import threading
import time
from math import inf

import pytest

from petcd.client.aio.io import Io as AsyncIo
from petcd.client.blocking.io import Io

TIMEOUTS_S = [60, 80, 100, 60]
PREFERENCES = [(0, [0, 1, 2, 3]), (70, [1, 0, 2, 3]), (200, [2, 0, 1, 3]), (inf, [2, 0, 1, 3])]


@pytest.mark.parametrize(("needed_s", "expected"), PREFERENCES)
def test_the_first_task_with_enough_time_goes_next(needed_s: float, expected: list[int]) -> None:
    async def run() -> list[int]:
        lock, order = AsyncIo(tls=None).lock(), []

        async def take(number: int) -> None:
            await lock.acquire(lock._io.now() + TIMEOUTS_S[number])
            order.append(number)
            lock.release()

        lock.prefer(inf)  # Without waiters, this has no effect.
        await lock.acquire()
        tasks = [asyncio.create_task(take(number)) for number in range(4)]
        await asyncio.sleep(0)
        lock.prefer(lock._io.now() + needed_s)
        lock.release()
        await asyncio.gather(*tasks)
        return order

    assert asyncio.run(run()) == expected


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


@pytest.mark.parametrize(("needed_s", "expected"), PREFERENCES)
def test_the_first_thread_with_enough_time_goes_next(needed_s: float, expected: list[int]) -> None:
    lock, order = Io(tls=None).lock(), []
    lock.prefer(inf)  # Without waiters, this has no effect.
    lock.acquire()
    threads = start_threads(lock, order, TIMEOUTS_S)
    lock.prefer(lock._io.now() + needed_s)
    lock.release()
    for thread in threads:
        thread.join()
    assert order == expected


def test_later_threads_continue_if_the_preferred_thread_times_out() -> None:
    lock, order = Io(tls=None).lock(), []
    lock.acquire()
    (preferred,) = start_threads(lock, order, [0.2])
    lock.prefer(inf)
    preferred.join()
    threads = start_threads(lock, order, [60, 60])
    lock.release()
    for thread in threads:
        thread.join()
    assert order == [0, 1] and lock.waiters() == 0
