"""The lock scenario: holders of mutexes, semaphores and read-write locks make guarded writes.

The observer watches every waiter key and every write in revision order. It therefore knows who
really held the lock at each write, regardless of what the holders believed.
"""

from functools import partial
from typing import NamedTuple

import petcd
from petcd.client import errors as e
from petcd.client.aio.recipes.lock_queue import Holder
from sim.client_io import SimClient
from sim.recipes.state import TTL_S, RecipeSimulation
from sim.simulation import Failed

WRITES = 8
PERMITS = 2


class LockQueue(NamedTuple):
    """A holder has a key under `name`, and fewer than `seats` older keys exist under `before`."""

    name: str
    before: str
    seats: int = 1


class LockChecker:
    """Checks every guarded write against the waiter keys under `name`."""

    def __init__(self, sim: RecipeSimulation, name: str) -> None:
        self.writes = 0
        self._name = name
        self._waiters: dict[str, int] = {}
        self._observer = sim.observer
        sim.observer.io.spawn(self._observe)

    async def write(self, client: SimClient, holder: Holder, queue: LockQueue) -> None:
        """Make up to `WRITES` guarded writes, stopping when the guard fails."""
        record = " ".join(map(str, (holder.token, *queue)))
        for _ in range(WRITES):
            try:
                write = [petcd.Put(f"{self._name}-written", record)]
                if not (await client.transaction([holder.guard], write)).succeeded:
                    break
            except e.ClientError:
                continue
            await client.io.sleep(0.2)

    async def _observe(self) -> None:
        async for event in self._observer.watch(prefix=self._name, revision=1):
            if event.key == f"{self._name}-written":
                token, name, before, seats = (event.value or "").split()
                self._check(int(token), LockQueue(name, before, int(seats)))
            elif event.kind == "put":
                self._waiters[event.key] = event.kv.create_revision
            else:
                del self._waiters[event.key]

    def _check(self, token: int, queue: LockQueue) -> None:
        self.writes += 1
        if token not in self._below(queue.name):
            raise Failed(f"a guarded write succeeded after {queue.name} was lost")
        if sum(created < token for created in self._below(queue.before)) >= queue.seats:
            raise Failed(f"a guarded write succeeded while still waiting for {queue.name}")

    def _below(self, name: str) -> list[int]:
        return [created for key, created in self._waiters.items() if key.startswith(f"{name}/")]


class Locks:
    """Every client uses every kind of lock."""

    def __init__(self, sim: RecipeSimulation) -> None:
        self._sim = sim
        self._checker = LockChecker(sim, "locks")
        for worker in sim.workers:
            for actor in (self._lock, self._semaphore, self._read_or_write):
                worker.io.spawn(partial(actor, worker))

    async def _lock(self, client: SimClient) -> None:
        while not self._sim.is_over:
            async with client.lock("locks/door", ttl=TTL_S) as lock:
                await self._checker.write(client, lock, LockQueue("locks/door", "locks/door"))

    async def _semaphore(self, client: SimClient) -> None:
        while not self._sim.is_over:
            async with client.semaphore("locks/seats", PERMITS, ttl=TTL_S) as lock:
                queue = LockQueue("locks/seats", "locks/seats", PERMITS)
                await self._checker.write(client, lock, queue)

    async def _read_or_write(self, client: SimClient) -> None:
        while not self._sim.is_over:
            if client.io.random() < 0.7:
                async with client.read_lock("locks/book", ttl=TTL_S) as lock:
                    queue = LockQueue("locks/book/read", "locks/book/write")
                    await self._checker.write(client, lock, queue)
            else:
                async with client.write_lock("locks/book", ttl=TTL_S) as lock:
                    queue = LockQueue("locks/book/write", "locks/book")
                    await self._checker.write(client, lock, queue)

    def end(self) -> None:
        """Do nothing: each write was checked when it was observed."""

    def seen(self) -> dict[str, int]:
        """Return the number of guarded writes."""
        return {"writes under locks": self._checker.writes}
