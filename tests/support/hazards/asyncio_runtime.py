"""Concurrency and interruptions for the asyncio client. `blocking_runtime` has the same names."""

import asyncio
import threading
import types
from asyncio import Event as Gate
from asyncio import run, sleep

from petcd import AsyncClient as Client

__all__ = [
    "CANCELLATIONS",
    "Background",
    "Client",
    "Gate",
    "activities",
    "interrupted",
    "run",
    "sleep",
]

HANG_S = 30
INTERRUPTS = 4
"""Interrupts per operation. Few are needed, because a task can only be interrupted at an await."""


class Background:
    """Runs `work()` concurrently."""

    def __init__(self, work):
        self._task = asyncio.create_task(work())

    def is_done(self):
        return self._task.done()

    async def result(self, timeout_s):
        await asyncio.wait([self._task], timeout=timeout_s)
        assert self.is_done(), f"still waiting in {_awaiting(self._task.get_coro())}"
        return self._task.result()


def _awaiting(coroutine):
    names = []
    while hasattr(coroutine, "cr_await"):
        names.append(coroutine.__qualname__)
        coroutine = coroutine.cr_await
    return " > ".join(names)


def activities():
    """Returns a description of each running task and thread."""
    tasks = {task: _awaiting(task.get_coro()) for task in asyncio.all_tasks()}
    return tasks | {thread: thread.name for thread in threading.enumerate()}


async def _cancelled(work, client, number, cancel):
    """Calls `cancel(task, future, is_first)` at each await of `work(client)` from `number` on.

    Returns False if the work finished before that await.
    """
    count = 0

    @types.coroutine
    def counting(coroutine):
        nonlocal count
        error = None
        while True:
            try:
                future = coroutine.send(None) if error is None else coroutine.throw(error)
            except StopIteration:
                return
            count += 1
            if count > number:
                cancel(task, future, count == number + 1)
            try:
                error = yield future
            except BaseException as thrown:
                error = thrown

    async def victim():
        await counting(coroutine)

    coroutine = work(client)
    task = asyncio.create_task(victim())
    await asyncio.wait([task], timeout=HANG_S)
    assert task.done(), f"still waiting in {_awaiting(coroutine)}"
    if not task.cancelled():
        task.result()
    assert task.cancelled() == (count > number), "the cancellation was swallowed"
    return task.cancelled()


def _before_the_response(task, future, is_first):
    if is_first:
        task.cancel()


def _with_the_response(task, future, is_first):
    """The awaited result has arrived, but the task never sees it."""
    if is_first and future is None:
        task.cancel()
    elif is_first:
        future.add_done_callback(lambda _: task.cancel())


def _at_every_later_await(task, future, is_first):
    """anyio's cancel scopes also cancel each await of the cleanup."""
    task.cancel()


CANCELLATIONS = {
    how.__name__: lambda *arguments, how=how: _cancelled(*arguments, how)
    for how in (_before_the_response, _with_the_response, _at_every_later_await)
}


async def interrupted_at_new_point(work, client, seen):
    """There is no such point: asyncio turns Ctrl-C into a cancellation."""
    return False


async def interrupted(work, client, connect, delay_s):
    """Does what `asyncio.run` does on Ctrl-C: cancels a main task, which has a client of its own.

    Closing that client must not abandon the cleanup of the interrupted work.
    """

    async def main():
        async with connect() as own:
            await work(own)

    task = asyncio.create_task(main())
    await asyncio.wait([task], timeout=delay_s)
    task.cancel()
    await asyncio.wait([task], timeout=HANG_S)
    assert task.done(), f"still waiting in {_awaiting(task.get_coro())}"
    if not task.cancelled():
        task.result()
