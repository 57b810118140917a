"""The recipes as methods of a client, loaded when they are used.

`petcd.client.blocking.recipes.methods` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from petcd.client.codecs import to_bytes
from petcd.client.errors import invalid

if TYPE_CHECKING:
    from petcd.client.aio.recipes.barrier import Barrier
    from petcd.client.aio.recipes.cache import Cache
    from petcd.client.aio.recipes.context import RecipeContext
    from petcd.client.aio.recipes.counter import Counter
    from petcd.client.aio.recipes.double_barrier import DoubleBarrier
    from petcd.client.aio.recipes.election import Election
    from petcd.client.aio.recipes.lock import Lock
    from petcd.client.aio.recipes.lock_queue import LockQueue
    from petcd.client.aio.recipes.queue import Queue
    from petcd.client.aio.recipes.registry import Registry
    from petcd.client.aio.recipes.topic import Topic

V = TypeVar("V")
WEEK_S = 7 * 24 * 3600
Text = str | bytes


class Recipes(Generic[V]):
    """What a client has of them."""

    def _recipe_context(self) -> RecipeContext[V]:
        raise NotImplementedError

    def lock(
        self,
        name: Text,
        *,
        ttl: int = 10,
        on_lost: Callable[[Lock], object] | None = None,
        reentrant: bool = False,
        timeout: float | None = None,
    ) -> Lock:
        """A lock that one program has at a time, on whatever machine.

        ```
        async with client.lock("reports") as lock:
            await client.transaction(when=[lock.guard], then=[petcd.Put("report", "7")])
        ```

        Whoever dies or is cut off loses it after `ttl` seconds; then `on_lost` is called. With
        `reentrant` its owner, a thread or task, may take it again. `timeout` is how long `with`
        waits before it raises TimeoutError, None for ever. Go's `concurrency.Mutex` and
        `etcdctl lock` use the same locks. No other recipe may have this name, and no other key may
        be below it: the lock would wait for that.
        """
        return self._lock(
            _lock_queue(name), ttl, on_lost=on_lost, reentrant=reentrant, timeout=timeout
        )

    def read_lock(
        self,
        name: Text,
        *,
        ttl: int = 10,
        on_lost: Callable[[Lock], object] | None = None,
        timeout: float | None = None,
    ) -> Lock:
        """A lock that many programs have at a time, while none has the `write_lock` of that name.

        Whoever waits for that one comes before later readers. Otherwise as `lock`. Go's
        `recipe.RWMutex` uses the same locks.
        """
        queue = _lock_queue(name, "/read", before="/write")
        return self._lock(queue, ttl, on_lost=on_lost, timeout=timeout)

    def write_lock(
        self,
        name: Text,
        *,
        ttl: int = 10,
        on_lost: Callable[[Lock], object] | None = None,
        timeout: float | None = None,
    ) -> Lock:
        """A lock that one program has at a time, while none has the `read_lock` of that name.

        Otherwise as `lock`, with which it shares no names.
        """
        return self._lock(_lock_queue(name, "/write"), ttl, on_lost=on_lost, timeout=timeout)

    def semaphore(
        self,
        name: Text,
        seats: int,
        *,
        ttl: int = 10,
        on_lost: Callable[[Lock], object] | None = None,
        timeout: float | None = None,
    ) -> Lock:
        """A lock that `seats` programs have at a time; all must name the same number.

        ```
        async with client.semaphore("licences", 3): ...
        ```

        Otherwise as `lock`.
        """
        if seats < 1:
            raise invalid(f"seats={seats}: at least one program has a semaphore")
        return self._lock(_lock_queue(name, seats=seats), ttl, on_lost=on_lost, timeout=timeout)

    def _lock(
        self,
        queue: LockQueue,
        ttl: int,
        *,
        on_lost: Callable[[Lock], object] | None,
        reentrant: bool = False,
        timeout: float | None,
    ) -> Lock:
        from petcd.client.aio.recipes.lock import Lock

        return Lock(
            self._recipe_context(),
            queue,
            ttl,
            on_lost=on_lost,
            reentrant=reentrant,
            timeout=timeout,
        )

    def barrier(self, name: str) -> Barrier:
        """A gate that one program closes and others wait for.

        ```
        await client.barrier("migration").hold()          # ... and .release()
        await client.barrier("migration").wait()          # elsewhere
        ```

        Go's `recipe.Barrier` can hold and release the same ones, but not reliably wait for them.
        """
        from petcd.client.aio.recipes.barrier import Barrier

        return Barrier(self._recipe_context(), name)

    def double_barrier(self, name: str, count: int, *, ttl: int = 10) -> DoubleBarrier:
        """A piece of work that `count` programs begin together and end together.

        ```
        async with client.double_barrier("step", 3): ...
        ```

        Whoever dies inside is waited for no more after `ttl` seconds. When the block raises, this
        program waits for nobody. Go's `recipe.DoubleBarrier` takes part in the same ones.
        """
        from petcd.client.aio.recipes.double_barrier import DoubleBarrier

        return DoubleBarrier(self._recipe_context(), name, count=count, ttl=ttl)

    def counter(self, name: str, *, ttl: int = 10) -> Counter:
        """A number that many programs count up and down, each step once.

        ```
        async with client.counter("visitors") as counter:
            print(await counter.add())
        ```
        """
        from petcd.client.aio.recipes.counter import Counter

        return Counter(self._recipe_context(), name, ttl)

    def election(
        self,
        name: Text,
        *,
        ttl: int = 10,
        on_lost: Callable[[Election[V]], object] | None = None,
    ) -> Election[V]:
        """An election: one of its candidates leads at a time.

        ```
        async with client.election("scheduler") as election:
            await election.campaign("10.0.0.7")
            while not election.lost: ...
        ```

        When the leader dies or is cut off another one leads after `ttl` seconds, and `on_lost` is
        called here. Go's `concurrency.Election` and `etcdctl elect` use the same elections. The
        name is for this alone, as that of a `lock`.
        """
        from petcd.client.aio.recipes.election import Election

        return Election(self._recipe_context(), _lock_queue(name), ttl, on_lost=on_lost)

    def registry(self, prefix: str = "services/") -> Registry:
        """Which services there are, and where: below a prefix.

        ```
        async with client.registry().register("web", "10.0.0.7:80", ttl=10): ...
        services = await client.registry().discover("web")
        async with client.registry().balancer("web") as balancer:
            address = balancer.pick().address
        ```

        A service is gone `ttl` seconds after its program died. gRPC clients in Go find it, too.
        """
        from petcd.client.aio.recipes.registry import Registry

        return Registry(self._recipe_context(), prefix)

    def cache(self, *, prefix: Text) -> Cache[V]:
        """The keys with a prefix as a mapping in memory, which follows their changes.

        ```
        async with client.cache(prefix="config/") as config:
            colour = config["config/colour"]        # costs no call
        ```

        While the cluster cannot be reached it stays as it was.
        """
        from petcd.client.aio.recipes.cache import Cache

        return Cache(self._recipe_context(), prefix)

    def queue(
        self,
        name: str,
        *,
        ttl: int = 10,
        attempts: int = 5,
        max_jobs: int = 100_000,
        max_age: int = WEEK_S,
    ) -> Queue[V]:
        """A queue of jobs for workers on any machines, with priorities.

        ```
        async with client.queue("mails") as queue:
            await queue.push("to ann")
            async for job in queue:
                async with job:                     # done behind it, given back if it raises
                    print(job.value, job.attempts)
        ```

        A job whose worker dies is given out again after `ttl` seconds, `attempts` times in all;
        then it is among `queue.dead()`. `push` refuses more than `max_jobs`, and jobs go when they
        are older than `max_age` seconds.
        """
        from petcd.client.aio.recipes.queue import Queue

        return Queue(
            self._recipe_context(),
            name,
            ttl=ttl,
            attempts=attempts,
            max_jobs=max_jobs,
            max_age=max_age,
        )

    def topic(
        self, name: str, *, ttl: int = 10, max_messages: int = 10_000, max_age: int = WEEK_S
    ) -> Topic[V]:
        """Messages that every subscriber gets, in the same order, also those of the past.

        ```
        async with client.topic("news") as topic:
            position = await topic.publish("hello")
            async for message in topic.subscribe(after=0):   # from now on without `after`
                print(message.position, message.value)
        ```

        Members of `topic.group("billing")` share the messages instead, as jobs of a queue, which
        are given out again when a member dies (after `ttl` seconds). Whoever publishes deletes the
        oldest messages when there are more than its own `max_messages`: all must name the same
        number. They go after `max_age` seconds.
        """
        from petcd.client.aio.recipes.topic import Topic

        return Topic(
            self._recipe_context(), name, ttl=ttl, max_messages=max_messages, max_age=max_age
        )


def _lock_queue(name: Text, suffix: str = "", *, before: str = "", seats: int = 1) -> LockQueue:
    from petcd.client.aio.recipes.lock_queue import LockQueue

    name = to_bytes(name)
    return LockQueue(name + suffix.encode(), name + before.encode(), seats)
