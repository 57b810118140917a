"""The cases for locks, elections, barriers, counters, the registry and the cache."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import petcd
from bench.recipes.meter import TIMEOUT_S, TTL_S, Case, Trial
from testkit.polling import async_wait_until

CHANGES = 20
HOLD_S = 0.02
"""Long enough that the other waiters have to wait at both sizes."""
MakeLock = Callable[[petcd.AsyncClient[str], int], petcd.AsyncLock]
LOCKS: dict[str, MakeLock] = {
    "lock": lambda client, _: client.lock("l", ttl=TTL_S),
    "semaphore": lambda client, _: client.semaphore("l", 3, ttl=TTL_S),
    "read-write-lock": lambda client, n: (client.read_lock if n % 2 else client.write_lock)(
        "l", ttl=TTL_S
    ),
}


async def locks(
    make: MakeLock, trial: Trial, size: int, *, fails: bool = False, hold_s: float = HOLD_S
) -> None:
    """Each waiter gets the lock once. A failing holder raises an exception."""

    async def hold(number: int) -> None:
        with suppress(ArithmeticError):
            async with make(trial.client, number):
                await asyncio.sleep(hold_s)
                if fails:
                    raise ArithmeticError

    async with trial.measuring(size):
        await asyncio.gather(*map(hold, range(size)))


async def election(trial: Trial, size: int) -> None:
    """Each candidate leads once."""

    async def lead() -> None:
        async with trial.client.election("e", ttl=TTL_S) as candidate:
            await candidate.campaign("leader")

    async with trial.measuring(size):
        await asyncio.gather(*[lead() for _ in range(size)])


async def singleton(trial: Trial, size: int, *, fails: bool = False) -> None:
    """Each candidate runs the task once."""

    async def take_part() -> None:
        started = asyncio.Event()

        async def task(_: object) -> None:
            started.set()
            if fails:
                raise ArithmeticError

        async with trial.client.singleton("s", task, ttl=TTL_S):
            await started.wait()

    async with trial.measuring(size):
        await asyncio.gather(*[take_part() for _ in range(size)])


async def barrier(trial: Trial, size: int) -> None:
    gate = trial.client.barrier("b")
    await gate.hold()
    async with trial.measuring(size):
        waiting = asyncio.gather(*[gate.wait() for _ in range(size)])
        await gate.wait(0.2)
        await gate.release()
        await waiting


async def double_barrier(trial: Trial, size: int) -> None:
    async def take_part() -> None:
        async with trial.client.double_barrier("d", size, ttl=TTL_S):
            pass

    async with trial.measuring(size):
        await asyncio.gather(*[take_part() for _ in range(size)])


async def counter(trial: Trial, size: int, *, is_shared: bool) -> None:
    async def add() -> None:
        client = trial.client if is_shared else trial.new_client()
        async with client.counter("c", ttl=TTL_S) as total:
            for _ in range(CHANGES):
                await total.add()

    async with trial.measuring(size * CHANGES):
        await asyncio.gather(*[add() for _ in range(size)])


async def registry(trial: Trial, size: int, *, fails: bool = False) -> None:
    """An instance comes and goes beside `size` others, while a balancer follows the service."""
    services, is_healthy = trial.client.registry(), [True]
    for number in range(size):
        await trial.stack.enter_async_context(services.register("web", f"h{number}:80", ttl=TTL_S))
    async with services.balancer("web") as balancer, trial.measuring(CHANGES):
        for _ in range(CHANGES):
            is_healthy[0] = True
            new = services.register(
                "web", "new:80", ttl=TTL_S, check=lambda: is_healthy[0], every=0.01
            )
            async with new:
                balancer.pick()
                if fails:
                    is_healthy[0] = False
                    await _until(partial(lambda each: not each.is_registered, new))


async def cache(trial: Trial, size: int, *, fails: bool = False) -> None:
    """A key is added beside `size` others. A failing value cannot be decoded."""
    await asyncio.gather(*[trial.client.put(f"c/{number}", "1") for number in range(size)])
    reader = trial.new_client(petcd.JSON)
    async with reader.cache(prefix="c/") as cached, trial.measuring(CHANGES):
        for number in range(CHANGES):
            await trial.client.put(f"c/new-{number}", "{" if fails else "1")
        await _until(lambda: len(cached) == size + CHANGES)


async def _until(condition: Callable[[], bool]) -> None:
    await async_wait_until(condition, timeout_s=TIMEOUT_S, interval_s=0.01)


CASES = {
    "lock": Case(partial(locks, LOCKS["lock"]), "waiters", 20, 10, is_race=True),
    "lock-failing": Case(
        partial(locks, LOCKS["lock"], fails=True), "waiters", 20, 10, is_race=True
    ),
    "semaphore": Case(partial(locks, LOCKS["semaphore"]), "waiters", 20, 20, is_race=True),
    "semaphore-brief": Case(
        partial(locks, LOCKS["semaphore"], hold_s=0), "waiters", 20, 20, is_race=True
    ),
    "read-write-lock": Case(
        partial(locks, LOCKS["read-write-lock"]), "waiters", 20, 10, is_race=True
    ),
    "election": Case(election, "candidates", 10, 10, is_race=True),
    "singleton": Case(singleton, "candidates", 10, 10, is_race=True),
    "singleton-failing": Case(partial(singleton, fails=True), "candidates", 10, 10, is_race=True),
    "barrier": Case(barrier, "waiters", 20, 5),
    "double-barrier": Case(double_barrier, "participants", 10, 10, is_race=True),
    "counter-tasks": Case(partial(counter, is_shared=True), "tasks", 20, 5),
    "counter-clients": Case(partial(counter, is_shared=False), "clients", 5, 3, is_race=True),
    "registry": Case(registry, "instances", 20, 5),
    "registry-failing": Case(partial(registry, fails=True), "instances", 20, 5, is_race=True),
    "cache": Case(cache, "keys", 500, 20),
    "cache-failing": Case(partial(cache, fails=True), "keys", 500, 20),
}
