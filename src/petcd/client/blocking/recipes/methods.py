# Generated from petcd/client/aio/recipes/methods.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The client methods that create recipes. Each recipe's module is imported on first use."""

from collections.abc import Callable
from math import inf
from os import PathLike
from typing import Any, overload

from petcd.client.codecs import Codec, to_bytes
from petcd.client.durations import Duration, to_seconds
lazy from petcd.client.blocking.recipes.barrier import Barrier
lazy from petcd.client.blocking.recipes.cache import Cache
lazy from petcd.client.blocking.recipes.context import RecipeContext
lazy from petcd.client.blocking.recipes.counter import Counter
lazy from petcd.client.blocking.recipes.double_barrier import DoubleBarrier
lazy from petcd.client.blocking.recipes.election import Election
lazy from petcd.client.blocking.recipes.lock import Lock
lazy from petcd.client.blocking.recipes.lock_queue import READERS, WRITERS, LockQueue
lazy from petcd.client.blocking.recipes.queue import Queue
lazy from petcd.client.blocking.recipes.queue_names import queue_names
lazy from petcd.client.blocking.recipes.registry import Registry
lazy from petcd.client.blocking.recipes.singleton import Leadership, Singleton
lazy from petcd.client.blocking.recipes.topic import Topic
lazy from petcd.client.job_reports import QueueInfo
lazy from petcd.client.results import Event

Text = str | bytes


class Recipes[V]:
    """A mixin that gives the client its recipe methods."""

    def _recipe_context(self) -> RecipeContext[V]:
        raise NotImplementedError

    def lock(
        self,
        name: Text,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Lock], object] | None = None,
        reentrant: bool = False,
        timeout: Duration | None = None,
    ) -> Lock:
        """Create a distributed mutex.

        Waiters acquire the lock in the order in which they arrived. The lock is compatible with
        Go's `concurrency.Mutex` and with `etcdctl lock`.

        Args:
            name: The lock's name. Store no other keys under `name/`, and give no other recipe this
                name: every key there is treated as a waiter.
            ttl: Lease TTL in seconds. If the holder dies or loses contact with the cluster, the
                lock is released after this long.
            on_lost: A function that is called, with the lock as its argument, if the holder's lease
                is lost or its key is deleted. In the asyncio client, it may be `async`.
            reentrant: Allow the thread or task that holds the lock to acquire it again.
            timeout: Seconds that a `with` statement waits for the lock before it raises
                `TimeoutError`. `None` waits forever.

        Returns:
            A lock that has not been acquired yet.

        Example:
            ```python
            with client.lock("reports") as lock:
                client.transaction(when=[lock.guard], then=[petcd.Put("report", "7")])
            ```
        """
        return self._lock(
            _lock_queue(name), ttl, on_lost=on_lost, reentrant=reentrant, timeout=timeout
        )

    def read_lock(
        self,
        name: Text,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Lock], object] | None = None,
        timeout: Duration | None = None,
    ) -> Lock:
        """Create the shared side of a distributed read-write lock.

        Any number of readers can hold the lock while no client holds the `write_lock` of the same
        name. A waiting writer goes before readers that arrive later. The lock is compatible with
        Go's `recipe.RWMutex`.

        Args:
            name: The lock's name, shared with `write_lock`. Store no other keys under `name/`.
            ttl: Lease TTL in seconds. If the holder dies or loses contact with the cluster, the
                lock is released after this long.
            on_lost: A function that is called, with the lock as its argument, if the holder's lease
                is lost or its key is deleted. In the asyncio client, it may be `async`.
            timeout: Seconds that a `with` statement waits for the lock before it raises
                `TimeoutError`. `None` waits forever.

        Returns:
            A lock that has not been acquired yet.

        Example:
            ```python
            with client.read_lock("catalog"):
                page = client.range(prefix="products/")
            ```
        """
        queue = _lock_queue(name, READERS, before=WRITERS)
        return self._lock(queue, ttl, on_lost=on_lost, timeout=timeout)

    def write_lock(
        self,
        name: Text,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Lock], object] | None = None,
        timeout: Duration | None = None,
    ) -> Lock:
        """Create the exclusive side of a distributed read-write lock.

        One writer at a time holds the lock, and only while no client holds the `read_lock` of the
        same name.

        Args:
            name: The lock's name, shared with `read_lock`. Do not use the name for `lock`, and
                store no other keys under `name/`.
            ttl: Lease TTL in seconds. If the holder dies or loses contact with the cluster, the
                lock is released after this long.
            on_lost: A function that is called, with the lock as its argument, if the holder's lease
                is lost or its key is deleted. In the asyncio client, it may be `async`.
            timeout: Seconds that a `with` statement waits for the lock before it raises
                `TimeoutError`. `None` waits forever.

        Returns:
            A lock that has not been acquired yet.
        """
        return self._lock(_lock_queue(name, WRITERS), ttl, on_lost=on_lost, timeout=timeout)

    def semaphore(
        self,
        name: Text,
        seats: int,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Lock], object] | None = None,
        timeout: Duration | None = None,
    ) -> Lock:
        """Create a distributed semaphore: a lock with up to `seats` holders at a time.

        Args:
            name: The semaphore's name. Store no other keys under `name/`.
            seats: Maximum number of holders. All clients must pass the same number.
            ttl: Lease TTL in seconds. If the holder dies or loses contact with the cluster, the
                lock is released after this long.
            on_lost: A function that is called, with the lock as its argument, if the holder's lease
                is lost or its key is deleted. In the asyncio client, it may be `async`.
            timeout: Seconds that a `with` statement waits for the lock before it raises
                `TimeoutError`. `None` waits forever.

        Returns:
            A lock that has not been acquired yet.

        Raises:
            InvalidArgument: `seats` is less than 1, or not a whole number.

        Example:
            ```python
            with client.semaphore("licenses", 3):
                print("one of at most three holders")
            ```
        """
        from petcd.client.blocking.recipes.context import check_limits, whole_number

        check_limits(seats=seats)
        seats = whole_number("seats", seats)
        return self._lock(_lock_queue(name, seats=seats), ttl, on_lost=on_lost, timeout=timeout)

    def _lock(
        self,
        queue: LockQueue,
        ttl: Duration,
        *,
        on_lost: Callable[[Lock], object] | None,
        reentrant: bool = False,
        timeout: Duration | None,
    ) -> Lock:
        return Lock(
            self._recipe_context(),
            queue,
            to_seconds(ttl),
            on_lost=on_lost,
            reentrant=reentrant,
            timeout=timeout,
        )

    def barrier(self, name: str) -> Barrier:
        """Create a barrier, which blocks waiting clients while it is held.

        Go's `recipe.Barrier` can hold and release the same barrier, but cannot reliably wait for
        it.

        Args:
            name: The key that exists while the barrier is held.

        Returns:
            The barrier. It is not held until you call its `hold` method.

        Example:
            ```python
            barrier = client.barrier("migration")
            barrier.hold()
            barrier.release()

            # In other processes:
            client.barrier("migration").wait()
            ```
        """
        return Barrier(self._recipe_context(), name)

    def double_barrier(self, name: str, count: int, *, ttl: Duration = 10) -> DoubleBarrier:
        """Create a double barrier, which makes `count` clients start and finish a step together.

        Entering the block waits until all participants have entered, and leaving it waits until all
        have finished. If the block raises, this participant leaves without waiting. The barrier is
        compatible with Go's `recipe.DoubleBarrier`.

        Args:
            name: The barrier's name. Store no other keys under `name/`.
            count: The number of participants.
            ttl: Lease TTL in seconds. The others stop waiting for a dead participant after this
                long.

        Returns:
            One participant's handle on the barrier.

        Raises:
            InvalidArgument: `count` is less than 1, or not a whole number.

        Example:
            ```python
            with client.double_barrier("step", 3):
                print("all three participants have entered")
            ```
        """
        return DoubleBarrier(self._recipe_context(), name, count=count, ttl=to_seconds(ttl))

    def counter(self, name: str, *, ttl: Duration = 10) -> Counter:
        """Create an atomic distributed counter.

        Args:
            name: The key that stores the count, as decimal text.
            ttl: TTL in seconds of a lease that the counter object keeps alive. A helper key
                attached to this lease records the last write, so that a retried `add` is not
                counted twice.

        Returns:
            The counter. Close it, or use it as a context manager, to revoke its lease.

        Example:
            ```python
            with client.counter("visitors") as counter:
                print(counter.add())
            ```
        """
        return Counter(self._recipe_context(), name, to_seconds(ttl))

    @overload
    def election(
        self,
        name: Text,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Election[V]], object] | None = None,
        codec: None = None,
    ) -> Election[V]: ...

    @overload
    def election[W](
        self,
        name: Text,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Election[W]], object] | None = None,
        codec: Codec[W],
    ) -> Election[W]: ...

    def election(
        self,
        name: Text,
        *,
        ttl: Duration = 10,
        on_lost: Callable[[Election[Any]], object] | None = None,
        codec: Codec[Any] | None = None,
    ) -> Election[Any]:
        """Create a leader election, to campaign in or to observe.

        The election is compatible with Go's `concurrency.Election` and with `etcdctl elect`.

        Args:
            name: The election's name. Store no other keys under `name/`, and give no other recipe
                this name: every key there is treated as a candidate.
            ttl: Lease TTL in seconds. If the leader dies or loses contact with the cluster, the
                next candidate takes over after this long.
            on_lost: A function that is called, with the election as its argument, if the leader's
                lease is lost or its key is deleted. In the asyncio client, it may be `async`.
            codec: Converts the candidates' values. `None` uses the client's codec.

        Returns:
            One candidate's handle on the election. Used as a context manager, it resigns on exit.

        Example:
            ```python
            with client.election("scheduler") as election:
                election.campaign("10.0.0.7")
                print("elected with fencing token", election.token)
            ```
        """
        context = self._recipe_context().using(codec)
        return Election(context, _lock_queue(name), to_seconds(ttl), on_lost=on_lost)

    def singleton(
        self, name: Text, task: Callable[[Leadership], object] | None = None, *, ttl: Duration = 10
    ) -> Singleton:
        """Run a task, such as a scheduler, in exactly one of the processes that start it.

        The processes elect a leader, which runs the task in the background. The task must end when
        its `Leadership.wait` returns `True`. The asyncio client also cancels the task at that
        moment. A task that returns earlier keeps the leadership, and is not called again during
        that term. If the task raises an exception, the exception is logged and the process resigns
        and campaigns again.

        Args:
            name: The election's name. Store no other keys under `name/`.
            task: A function that is called with a `Leadership` each time this process is elected.
                In the asyncio client, it may be `async`, and a regular function runs in a thread.
                Omit it to use the result as a decorator.
            ttl: Lease TTL in seconds. If the leader dies or loses contact with the cluster, another
                process takes over after this long. A leader that cannot renew its lease stops its
                task a fifth of `ttl` earlier.

        Returns:
            The singleton. Call its `start` method, or enter it as a context manager.

        Example:
            ```python
            @client.singleton("cleanup")
            def cleanup(leadership):
                while not leadership.wait(60):
                    client.delete(prefix="expired/")

            with cleanup:
                print("serving requests")
            ```
        """
        return Singleton(self._recipe_context(), _lock_queue(name), to_seconds(ttl), task)

    def registry(self, prefix: str = "services/") -> Registry:
        """Create a registry for service registration, discovery and load balancing.

        The keys are compatible with etcd's gRPC name resolver for Go (`naming/endpoints`).

        Args:
            prefix: The key prefix under which services are registered.

        Returns:
            The registry.

        Example:
            ```python
            registry = client.registry()
            with registry.register("web", "10.0.0.7:80", ttl=10):
                print(registry.discover("web"))
                with registry.balancer("web") as balancer:
                    print(balancer.pick().address)
            ```
        """
        return Registry(self._recipe_context(), prefix)

    @overload
    def cache(
        self,
        *,
        prefix: Text,
        codec: None = None,
        on_change: Callable[[list[Event[V]]], object] | None = None,
        keep_last_good: bool = False,
        file: str | PathLike[str] | None = None,
    ) -> Cache[V]: ...

    @overload
    def cache[W](
        self,
        *,
        prefix: Text,
        codec: Codec[W],
        on_change: Callable[[list[Event[W]]], object] | None = None,
        keep_last_good: bool = False,
        file: str | PathLike[str] | None = None,
    ) -> Cache[W]: ...

    def cache(
        self,
        *,
        prefix: Text,
        codec: Codec[Any] | None = None,
        on_change: Callable[[list[Event[Any]]], object] | None = None,
        keep_last_good: bool = False,
        file: str | PathLike[str] | None = None,
    ) -> Cache[Any]:
        """Create a local cache of the keys with a prefix, kept up to date by a watch.

        Reading the cache makes no request. While the cluster is unreachable, the cache keeps
        serving its last known contents.

        Args:
            prefix: The prefix of the keys to cache.
            codec: Decodes and validates the values. `None` uses the client's codec.
            on_change: A function that is called in the background after each change of the loaded
                cache, with the list of that revision's events. In the asyncio client, it may be
                `async`.
            keep_last_good: If the codec rejects a value, keep serving the key's previous value, or
                omit the key if it has none. By default, reading the key raises the error.
            file: Keep the last good values in this file, which only its owner can read. If the
                cluster is unreachable at the start, the cache serves the file, and is `stale`.

        Returns:
            A read-only mapping from full keys to values. With the asyncio client, enter it as a
            context manager before use.

        Example:
            ```python
            with client.cache(prefix="config/") as config:
                print(config.get("config/color", "blue"))
            ```
        """
        context = self._recipe_context().using(codec)
        return Cache(context, prefix, on_change=on_change, keep_last_good=keep_last_good, file=file)

    @overload
    def queue(
        self,
        name: str,
        *,
        ttl: Duration = 60,
        attempts: int = 5,
        max_jobs: int = 100_000,
        max_age: Duration | None = None,
        retry_delay: Duration = 2,
        codec: None = None,
    ) -> Queue[V]: ...

    @overload
    def queue[W](
        self,
        name: str,
        *,
        ttl: Duration = 60,
        attempts: int = 5,
        max_jobs: int = 100_000,
        max_age: Duration | None = None,
        retry_delay: Duration = 2,
        codec: Codec[W],
    ) -> Queue[W]: ...

    def queue(
        self,
        name: str,
        *,
        ttl: Duration = 60,
        attempts: int = 5,
        max_jobs: int = 100_000,
        max_age: Duration | None = None,
        retry_delay: Duration = 2,
        codec: Codec[Any] | None = None,
    ) -> Queue[Any]:
        """Create a distributed job queue with priorities and at-least-once delivery.

        A job can be delivered more than once, so job handlers should be idempotent.

        Args:
            name: The queue's name. Store no other keys under `name/`.
            ttl: Lease TTL in seconds. If a worker dies, stalls or loses contact with the cluster,
                its jobs are redelivered after this long. A job may run for any time.
            attempts: Maximum number of deliveries of a job. After that, the job moves to the
                dead-letter queue (`Queue.dead`).
            max_jobs: Maximum number of jobs, including dead jobs. `push` fails at this limit.
            max_age: Seconds after which a job is deleted even if it is unfinished. The deletion may
                happen up to 10% of `max_age` late. `None` sets no limit.
            retry_delay: Seconds before a job whose `with` block raised an exception is delivered
                again. The delay doubles with each attempt, up to 5 minutes. 0 disables it.
            codec: Converts the jobs' values. `None` uses the client's codec.

        Returns:
            The queue. Close it, or use it as a context manager, to requeue the jobs that this
            object has claimed but not finished.

        Raises:
            InvalidArgument: `attempts`, `max_jobs` or `max_age` is less than 1.

        Example:
            ```python
            with client.queue("mails") as queue:
                queue.push("to ann")
                for job in queue:
                    with job:  # acknowledged on exit, requeued on an exception
                        print(job.value, job.attempts)
            ```
        """
        return Queue(
            self._recipe_context().using(codec),
            name,
            ttl=to_seconds(ttl),
            attempts=attempts,
            max_jobs=max_jobs,
            max_age=inf if max_age is None else to_seconds(max_age),
            retry_delay=to_seconds(retry_delay),
        )

    def queues(self, prefix: str = "") -> list[QueueInfo]:
        """List the queues that have a job, even a dead one. Consumer groups are omitted.

        The call reads the names of the keys under `prefix`, except for most jobs.

        Args:
            prefix: List only the queues whose names start with this text.

        Returns:
            The queues, sorted by name, with their counts and the ages of their oldest jobs.
        """
        queues = []
        for name in queue_names(self._recipe_context(), prefix):
            queue = self.queue(name)
            queues.append(QueueInfo(name, queue.counts(), queue.oldest_age()))
        return queues

    @overload
    def topic(
        self,
        name: str,
        *,
        ttl: Duration = 60,
        capacity: int | None = None,
        max_messages: int | None = None,
        max_age: Duration | None = None,
        codec: None = None,
    ) -> Topic[V]: ...

    @overload
    def topic[W](
        self,
        name: str,
        *,
        ttl: Duration = 60,
        capacity: int | None = None,
        max_messages: int | None = None,
        max_age: Duration | None = None,
        codec: Codec[W],
    ) -> Topic[W]: ...

    def topic(
        self,
        name: str,
        *,
        ttl: Duration = 60,
        capacity: int | None = None,
        max_messages: int | None = None,
        max_age: Duration | None = None,
        codec: Codec[Any] | None = None,
    ) -> Topic[Any]:
        """Create a publish/subscribe topic that retains its messages.

        Every subscriber receives the messages in the same order, and can replay retained messages.
        In a consumer group (`Topic.group`), each message instead goes to only one of the consumers.

        Args:
            name: The topic's name. Store no other keys under `name/`.
            ttl: Lease TTL in seconds. If a consumer in a group dies, its unacknowledged messages
                are redelivered after this long.
            capacity: About how many messages to retain, by default 10,000. An older message is
                deleted once all consumer groups have read it, and `publish` is rejected while a
                group has this many unread messages. All publishers must pass the same limit.
            max_messages: Replaces `capacity` with a limit that deletes the oldest messages even if
                a group has not read them, and never rejects a publish.
            max_age: Seconds after which a message is deleted even if a group has not finished it.
                The deletion may happen up to 10% of `max_age` late. `None` sets no limit.
            codec: Converts the messages' values. `None` uses the client's codec.

        Returns:
            The topic. Close it, or use it as a context manager, to revoke the lease that it uses
            to deduplicate retried publishes.

        Raises:
            InvalidArgument: A limit is less than 1, or both `capacity` and `max_messages` are set.

        Example:
            ```python
            with client.topic("news") as topic:
                topic.publish("hello")
                for message in topic.subscribe(after=0):
                    print(message.position, message.value)
            ```
        """
        return Topic(
            self._recipe_context().using(codec),
            name,
            ttl=to_seconds(ttl),
            capacity=capacity,
            max_messages=max_messages,
            max_age=inf if max_age is None else to_seconds(max_age),
        )


def _lock_queue(name: Text, suffix: str = "", *, before: str = "", seats: int = 1) -> LockQueue:
    name = to_bytes(name)
    return LockQueue(name + suffix.encode(), name + before.encode(), seats)
