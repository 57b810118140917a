"""A queue of jobs for workers on any machines.

```
async with client.queue("mails") as queue:
    await queue.push({"to": "ann"}, priority=2)       # 0 comes first, 5 unless it says so
    job = await queue.pull(timeout=30)                # None when there is none for so long
    await job.done()                                  # or `await job.again()`
    async for job in queue:                           # waits for ever
        async with job: work(job.value)               # done, or given back when it raises
await queue.size(), await queue.dead(), await queue.revive()
```

    NAME/jobs/PRIORITY/REVISION-NAME  ->  the job, as the client's codec writes it
    NAME/claims/...                       that a worker has it: goes with the worker's lease
    NAME/dead/...                         given out too often without success

A job is given to one worker at a time, the oldest of the best priority first. When its worker dies,
or is cut off for `ttl` seconds, it is given out again. Once `done` has returned True nobody gets it
any more. The version of a job's key counts how often it was given out.

Jobs are ordered by the revision that the store had when they were pushed: who pushes after another
push has returned comes behind it, whatever clocks say. They go after `max_age` seconds, and no more
than `max_jobs` are taken, so a queue without workers does not fill the store.

`petcd.client.blocking.recipes.queue` is generated from this file.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes.context import PAUSE_S, TRANSIENT_ERRORS, RecipeContext, check_limits
from petcd.client.aio.recipes.writer import Writer
from petcd.client.requests import kv, txn
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

V = TypeVar("V")

PRIORITY, PRIORITY_MAX = 5, 999
EXTRA_CANDIDATES = 8
"""So many jobs more are looked at than there are claims."""


class Job(Generic[V]):
    """A job that this worker has. `attempts` is how often it was given out, this time included."""

    def __init__(self, queue: Queue[V], pair: KeyValue[V], lease: AsyncLease, token: int) -> None:
        self.token = token
        """Grows each time the job is given out."""
        self.attempts = pair.version - 1
        self.pair = pair
        self._queue = queue
        self._lease = lease

    @property
    def value(self) -> V:
        """What was pushed. Raises BadValue when the client's codec cannot read it."""
        return self.pair.value

    @property
    def lost(self) -> bool:
        """Whether others may have it by now."""
        return self._lease.lost

    @property
    def guard(self) -> Comparison:
        """A condition for transactions: this worker still has the job."""
        return Key(self._queue.claim_of(self.pair.key)).create_revision == self.token

    async def done(self) -> bool:
        """Take it out of the queue: nobody gets it any more when this is True. False when it was
        lost before, so that others may have it."""
        return await self._queue.finish(self, [Delete(self.pair.key)])

    async def again(self) -> bool:
        """Give it back, for any worker; False when it was lost before, also because no member
        answered for so long."""
        return await self._queue.give_back(self)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is None:
            await self.done()
        else:
            with suppress(e.ClientError):  # the error that there is says more
                await self.again()


class Queue(Generic[V]):
    """See `Client.queue`. Tasks and threads may share it."""

    def __init__(
        self,
        context: RecipeContext[V],
        name: str,
        *,
        ttl: int,
        attempts: int,
        max_jobs: int,
        max_age: int,
    ) -> None:
        check_limits(attempts=attempts, max_jobs=max_jobs, max_age=max_age)
        self._context = context
        self._name = name
        self._attempts_max = attempts
        self._jobs_max = max_jobs
        self._age_s = max_age
        self._jobs = f"{name}/jobs/"
        self._claims = f"{name}/claims/"
        self._dead = f"{name}/dead/"
        self._watched = (self._claims, self._jobs[:-1] + "0")
        """Where something may happen that makes work."""
        self.writer = Writer(context, name, ttl)

    # -- pushing -----------------------------------------------------------------------------------

    async def push(
        self, value: V | str | bytes, *, priority: int = PRIORITY, timeout: float | None = None
    ) -> None:
        """Add a job, once, also when answers are lost. Priorities are 0 to 999, 0 comes first.

        Raises ResourceExhausted when the queue is full, and OutcomeUnknown when no member could say
        in time whether it happened.
        """
        if not 0 <= priority <= PRIORITY_MAX:
            raise e.invalid(f"priority={priority}: it is 0 to {PRIORITY_MAX}, 0 comes first")
        until = self._context.deadline(timeout)
        data = self._context.view.codec.encode(value)
        jobs = await self._page(Get(prefix=self._jobs, count_only=True), until)
        if jobs.count >= self._jobs_max:
            full = f"{self._jobs_max} jobs wait already"
            raise e.ResourceExhausted(full).during(f"push to {self._name!r}")
        key_prefix = f"{self._jobs}{priority:03}/{jobs.revision:016x}"
        age = await self.writer.expiry_lease(self._age_s, until)

        def pushing(lease: AsyncLease) -> Txn:
            return Txn([], [Put(f"{key_prefix}-{self.writer.new_name(lease)}", data, lease=age)])

        await self.writer.write(pushing, until)

    async def size(self) -> int:
        """The number of jobs, those that workers have included."""
        return (await self._page(Get(prefix=self._jobs, count_only=True))).count

    # -- pulling -----------------------------------------------------------------------------------

    async def pull(self, timeout: float | None = None) -> Job[V] | None:
        """The next job, for this worker; None when there is none for `timeout` seconds, 0 to look
        only. Outages of the cluster are waited out."""
        until = self._context.until(timeout)
        conflicts = 0
        while True:
            free, revision = await self._free()
            if free:
                # After a defeat not all go for the same one again.
                chosen = free[
                    int(
                        self._context.io.chance() * min(len(free), 1 + conflicts * EXTRA_CANDIDATES)
                    )
                ]
                job = await self._claim(chosen)
                if job is not None:
                    return job
                conflicts += 1
            elif self._context.io.now() >= until:
                return None
            else:
                await self._wait(revision + 1, until)

    async def _free(self) -> tuple[list[KeyValue[bytes]], int]:
        """The first jobs that nobody has, without their values, and since when others may have
        come."""
        start, limit, since = self._jobs, EXTRA_CANDIDATES, 0
        while True:
            claims = Get(prefix=self._claims, keys_only=True)
            jobs = Get(start=start, end=self._jobs[:-1] + "0", keys_only=True, limit=limit)
            call = txn.transaction(self._context.raw, Txn([], [claims, jobs]))
            result = await self._context.send(call)
            since = since or result.revision  # what comes in front of a later page is in none
            claimed, page = result.responses
            taken = {kv.key.removeprefix(self._claims) for kv in claimed}
            free = [kv for kv in page if kv.key.removeprefix(self._jobs) not in taken]
            if free or not page.more:
                return free, since
            start, limit = page[-1].key + "\0", len(taken) + EXTRA_CANDIDATES

    async def _claim(self, found: KeyValue[bytes]) -> Job[V] | None:
        """Have a job, unless others were faster or it has failed too often."""
        sent: list[tuple[AsyncLease, Txn]] = []
        try:
            return await self._take(found, sent)
        except (e.ClientClosed, GeneratorExit):  # there is no way to the cluster any more
            raise
        except BaseException as error:  # whoever wanted the job waits no more
            if sent and self.writer.is_on(sent[-1][0]):
                self._context.io.spawn(lambda: self.writer.undo(*sent[-1]))
            if isinstance(error, e.OutcomeUnknown):
                return None
            raise

    async def _take(
        self, found: KeyValue[bytes], sent: list[tuple[AsyncLease, Txn]]
    ) -> Job[V] | None:
        """The same; `sent` gets the session of each claim, and what takes the claim back."""
        key, claim = found.key, self.claim_of(found.key)

        def claiming(lease: AsyncLease) -> Txn:
            name = self.writer.new_name(lease)
            sent.append((lease, Txn([Key(claim).value == name], [Delete(claim)])))
            return Txn(
                [Key(key).revision == found.revision, Key(claim).version == 0],
                [Put(claim, name, lease=lease), Put(key, keep_lease=True), Get(key)],
            )

        try:
            written = await self.writer.write(claiming)
        except e.OutcomeUnknown:
            raise
        except e.ClientError:
            sent.clear()  # refused: there is nothing to take back
            raise
        lease = sent[-1][0]
        if written is None or lease.lost:  # this program may have been paused meanwhile
            return None
        if written.responses:
            pair = written.responses[2]
        else:
            pair = await self._context.send(kv.get(self._context.raw, key))
            if pair is None:  # too old meanwhile
                return None
        job = Job(self, self._context.with_codec(pair), lease, written.revision)
        if job.attempts <= self._attempts_max:
            return job
        dead_letter = Put(self._dead_letter_key(key), pair.raw_value, lease=pair.lease)
        await self.finish(job, [Delete(key), dead_letter])
        return None

    async def _wait(self, revision: int, until: float) -> None:
        """Until there may be a job."""
        start, end = self._watched
        watch = self._context.client.watch(
            start=start, end=end, revision=revision, compacted="relist"
        )
        await self._context.next_event(watch, until, self._may_be_work)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._jobs):
            return event.kind == "put" and event.kv.version == 1
        is_claim = event.key.startswith(self._claims)
        return event.kind == "reset" or (event.kind == "delete" and is_claim)

    def claim_of(self, key: str) -> str:
        """The key that says who has a job."""
        return self._claims + key.removeprefix(self._jobs)

    async def finish(self, job: Job[V], then: list[Delete | Put]) -> bool:
        """End a claim and do something that ends the job, unless it was lost."""
        try:
            return await self._end(job, then)
        except e.OutcomeUnknown:
            if self.writer.is_on(job._lease):  # others do not have it
                raise
        # The lease is lost here, perhaps not yet in the cluster. Without the claim, what is still
        # under way changes nothing.
        job_keys = [Get(job.pair.key), Get(self._dead_letter_key(job.pair.key))]
        leaving = Txn([job.guard], [Delete(self.claim_of(job.pair.key))], job_keys)
        left = await self._context.send(txn.transaction(self._context.raw, leaving))
        return not left.succeeded and left.responses == [None, None]

    async def give_back(self, job: Job[V]) -> bool:
        """End a claim, unless it was lost: it ends with its lease while no member answers."""
        while not job.lost:
            with suppress(*TRANSIENT_ERRORS):
                return await self._end(job, [], job._lease.remaining() + 2 * PAUSE_S)
        return False

    async def _end(self, job: Job[V], then: list[Delete | Put], timeout_s: float = inf) -> bool:
        ending = Txn([job.guard], [Delete(self.claim_of(job.pair.key)), *then])
        return await self.writer.write(ending, self._context.until(timeout_s)) is not None

    def _dead_letter_key(self, key: str) -> str:
        return self._dead + key.removeprefix(self._jobs)

    # -- dead letters ------------------------------------------------------------------------------

    async def dead(self) -> list[KeyValue[V]]:
        """Jobs that were given out too often without being done."""
        page = await self._page(Get(prefix=self._dead))
        return [self._context.with_codec(pair) for pair in page]

    async def revive(self) -> int:
        """Give dead jobs out again, as if they were new: how many."""
        revived = 0
        for pair in await self._page(Get(prefix=self._dead)):
            key = self._jobs + pair.key.removeprefix(self._dead)
            back = Txn(
                [Key(pair.key).revision == pair.revision],
                [Delete(pair.key), Put(key, pair.raw_value, lease=pair.lease)],
            )
            revived += await self.writer.write(back) is not None
        return revived

    # ----------------------------------------------------------------------------------------------

    async def _page(self, wanted: Get, until: float = inf) -> Page[bytes]:
        return await self._context.send(kv.page(self._context.raw, wanted), until)

    async def close(self) -> None:
        """Give back the jobs that this worker has."""
        await self.writer.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Job[V]:
        try:
            job = await self.pull()
        except e.ClientClosed:
            raise StopAsyncIteration from None
        assert job is not None
        return job

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"Queue({self._name!r})"
