"""A distributed job queue with priorities, at-least-once delivery and a dead-letter queue.

    NAME/jobs/PRIORITY/...           the job, encoded by the queue's codec; see `job_keys`
    NAME/jobs/later/DUE/...          a delayed job
    NAME/claims/...                  a worker's claim on a job, attached to the worker's lease
    NAME/dead/...                    a job that exceeded its delivery attempts
    NAME/writers/last-errors/...     the last error of a job
    NAME/waiters/<lease in hex>      an idle worker, on etcd and older members

Workers claim jobs in order of priority and then age, and only one worker at a time holds the claim
on a job. If that worker dies or is partitioned for `ttl` seconds, its claim expires and the job is
redelivered. Once `Job.done` has returned True, the job is never delivered again. A claim key
without a lease, which a copy of the keys can leave behind, belongs to no worker and is overwritten.

The order is determined by the store's revision at the time of the push, not by a clock: if one push
returns before another starts, the first job is ordered before the second job of equal priority.

`pushing` adds a job, `claiming` chooses one, and `claims` ends its delivery. `inventory` inspects
the jobs. `contributing/queues.md` explains the design.

`petcd.client.blocking.recipes.queue` is generated from this file.
"""

from collections.abc import AsyncIterator, Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import ceil, inf
from types import TracebackType
from typing import Any, Self

from petcd.client import errors as e
from petcd.client.aio.items import guard_block, guarded_exit
from petcd.client.aio.lifecycle import Stateful
from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.claiming import Claimer, NoJob, Pull
from petcd.client.aio.recipes.claims import Claims, Sent
from petcd.client.aio.recipes.context import RecipeContext, check_limits, check_name, whole_number
from petcd.client.aio.recipes.delays import Delays
from petcd.client.aio.recipes.idle_worker import IdleWorker
from petcd.client.aio.recipes.inventory import Inventory
from petcd.client.aio.recipes.job import Job as Job
from petcd.client.aio.recipes.job import RetryPolicy, encode_error
from petcd.client.aio.recipes.job_keys import PRIORITY, PRIORITY_MAX
from petcd.client.aio.recipes.lookup import check_id
from petcd.client.aio.recipes.outcomes import Delivery, Outcomes, Retry
from petcd.client.aio.recipes.pushing import NewJob, Pusher
from petcd.client.aio.recipes.search import Search
from petcd.client.aio.recipes.tally import Tally
from petcd.client.aio.recipes.waiting import Wait, WaitOver, Waits
from petcd.client.aio.recipes.week_leases import WeekLeases
from petcd.client.aio.recipes.writer import WriterPool
from petcd.client.aio.watches import Watch
from petcd.client.codecs import to_text
from petcd.client.durations import Duration, to_seconds
from petcd.client.job_reports import JobCounts, JobInfo
from petcd.client.requests import kv
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Get
lazy from petcd.client.aio.lifecycle import Status

WAIT_MAX_S = 3.0
"""The longest wait on the member, and so the longest time for which a stalled worker gets jobs."""
NO_RESULT = (
    "attempt {attempts} ended without a result: the worker crashed, lost contact or stalled for "
    "longer than its ttl, or gave the job back without an error"
)


class Queue[V](Stateful):
    """A job queue, returned by `client.queue`. Tasks or threads may share it.

    Iterating over the queue pulls jobs, waiting for new ones until the queue is stopped or closed,
    or the client is closed. Once the loop has started, it retries every error.
    """

    def __init__(
        self,
        context: RecipeContext[V],
        name: str,
        *,
        ttl: float,
        attempts: int,
        max_jobs: int,
        max_age: float,
        retry_delay: float = 0,
    ) -> None:
        if not 0 <= retry_delay < inf:
            raise e.invalid(f"retry_delay={retry_delay}: must be 0 or more seconds")
        check_name(name)
        check_limits(attempts=attempts, max_jobs=max_jobs, max_age=max_age)
        self._context = context
        self._name = name
        self._policy = RetryPolicy(attempts, retry_delay)
        self._age_s = max_age
        self._keys = keys = job_keys.QueueKeys(name)
        self._jobs, self._claims, self._dead = keys.jobs, keys.claims, keys.dead
        self._signals: list[str] = []
        """The prefixes whose new keys end a wait on the member."""
        # A waiting pull occupies its writer, so a bounded pool could block the acknowledgments.
        self.writer = writers = WriterPool(context, name, ttl, size=None)
        self._weeks = weeks = WeekLeases(context, keys, max_age)
        delays, search = Delays(context, keys), Search(context, keys)
        self._tally = tally = Tally(context, keys, weeks, max_age)
        self._pusher = Pusher(context, keys, writers, tally, max_jobs=max_jobs, max_age=max_age)
        self._outcomes = Outcomes(context, keys, writers, delays, weeks)
        self._held = Claims(context, self._outcomes, writers, on_requeue=search.forget)
        self._claimer = Claimer(context, self._held, search, delays)
        self._inventory = Inventory(context, keys)
        self._idle = NoJob()
        self._error: e.ClientError | None = None
        """Why the last search failed. A pull that times out does not raise this error."""
        self._pulls = Waits(context)
        self._is_closed = self._is_stopped = self._is_crowded = False
        self._has_run = self._has_pushed = False

    def _status(self) -> Status:
        pulls = self._pulls.own()
        if self._is_closed or self._is_stopped:
            return "draining" if pulls or self._held.running() else "closed", None
        error = next((pull.error for pull in pulls if pull.error), self._error)
        if not (self._has_run or self._has_pushed or any(pull.has_run for pull in pulls)):
            return "starting", error
        return "running" if error is None else "recovering", error

    # -- pushing -----------------------------------------------------------------------------------

    async def push(
        self,
        value: V | str | bytes,
        *,
        id: str | None = None,
        priority: int = PRIORITY,
        delay: Duration = 0,
        timeout: Duration | None = None,
    ) -> str:
        """Add a job to the queue. Internal retries never create a duplicate.

        Concurrent calls through one client are combined into one transaction.

        Args:
            value: The job's payload, which the queue's codec encodes.
            id: Your own ID for the job, of up to 128 bytes. While a job with this ID is waiting,
                delayed, running or dead, the call adds nothing. `None` generates an ID.
            priority: From 0 to 999. Jobs with lower numbers are delivered first.
            delay: The seconds before the job is delivered, by the cluster's clock. On etcd, the
                clients' clocks decide.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The job's ID, for `get`, `cancel` and `revive`.

        Raises:
            ResourceExhausted: The queue already holds `max_jobs` jobs, including its dead jobs.
            InvalidArgument: `id` is empty or too long, `priority` is not a whole number in its
                range, or `delay` is negative or not below `max_age`.
            OutcomeUnknown: The write could not be confirmed in time. It may have been applied.
        """
        if not 0 <= priority <= PRIORITY_MAX:
            raise e.invalid(f"priority={priority}: must be from 0 (first) to {PRIORITY_MAX} (last)")
        priority = whole_number("priority", priority)
        if not 0 <= (delay := to_seconds(delay)) < self._age_s:
            limit = f"less than max_age={self._age_s:g}" if self._age_s < inf else "finite"
            raise e.invalid(f"delay={delay:g}: must be 0 or more seconds, and {limit}")
        if id is not None:
            check_id(id)
        until, data = self._context.deadline(timeout), self._context.view.codec.encode(value)
        # A reading of the clock is rounded down, so a delay gets one more millisecond.
        job = NewJob(data, priority, ceil(delay * 1000) + 1 if delay else 0, id or "")
        pushed = await self._pusher.push(job, until)
        self._has_pushed = True
        return pushed

    # -- inspecting and purging --------------------------------------------------------------------

    async def size(self) -> int:
        """Return the number of waiting, delayed and running jobs. For a group, this is its lag."""
        while True:
            with suppress(e.Compacted):
                return await self._size()

    async def _size(self) -> int:
        return (await self._page(Get(prefix=self._jobs, count_only=True))).count

    async def counts(self) -> JobCounts:
        """Count the waiting, delayed, running, dead and expired jobs at one revision.

        Unlike `size`, this reads one key for each running job.
        """
        while True:
            with suppress(e.Compacted):
                return await self._counts(await self._context.revision(self._jobs))

    async def _counts(self, revision: int) -> JobCounts:
        jobs, lost = await self._inventory.counts(revision), await self._tally.losses(revision)
        return replace(jobs, expired=lost.expired, unaccounted=lost.unaccounted)

    async def oldest_age(self) -> float | None:
        """Return the seconds since the oldest waiting or running job was pushed.

        Returns:
            The age, or `None` if there is no such job or its time is unknown. A consumer group and
            releases before 0.8.0 record no time.
        """
        return await self._inventory.oldest_age()

    async def get(self, id: str) -> JobInfo[V] | None:
        """Look up one job, without claiming it.

        For a job in a retry's delay, and for a generated ID whose job no longer exists, the call
        reads the keys of all delayed jobs.

        Args:
            id: The ID that `push` returned.

        Returns:
            The job, or `None` if it was finished, cancelled or purged, or never existed.
        """
        check_id(id)
        return await self._inventory.get(id)

    async def cancel(self, id: str) -> bool:
        """Delete one job that is waiting, delayed or dead.

        Args:
            id: The ID that `push` returned.

        Returns:
            `True` if the job was deleted. `False` if it is running, or does not exist.
        """
        check_id(id)
        with self.writer.borrow() as writer:
            return await self._inventory.cancel(writer, id)

    async def jobs(self) -> AsyncIterator[JobInfo[V]]:
        """List the jobs with their IDs, states, attempts and last errors, without claiming them.

        Returns:
            An iterator over the jobs in delivery order, then the delayed jobs by due time, and then
            the dead jobs. It reads one page at a time, so it is not a snapshot.
        """
        async for job in self._live_jobs():
            yield job
        async for job in self._inventory.jobs(dead=True):
            yield job

    def _live_jobs(self) -> AsyncIterator[JobInfo[V]]:
        return self._inventory.jobs(dead=False)

    async def purge(self, states: str | Collection[str] = ("waiting", "delayed")) -> int:
        """Delete jobs. Running jobs, and jobs that are pushed during the call, are kept.

        Args:
            states: One or more of `"waiting"`, `"delayed"` and `"dead"`.

        Returns:
            The number of deleted jobs.

        Raises:
            InvalidArgument: `states` has another value.
        """
        states = [states] if isinstance(states, str) else list(states)
        for state in states:
            if state not in ("waiting", "delayed", "dead"):
                raise e.invalid(f"cannot purge {state!r} jobs: choose waiting, delayed or dead")
        purged = await self._purge(states)
        until = self._context.deadline(None)
        with suppress(e.ClientError):  # This deletes the last keys of an empty queue.
            jobs = await self._pusher.count.exact(until)
            await self._tally.check_counted(jobs, until, restart=True)
        return purged

    async def _purge(self, states: list[str]) -> int:
        with self.writer.borrow() as writer:
            return await self._inventory.purge(writer, states)

    # -- pulling -----------------------------------------------------------------------------------

    async def pull(self, timeout: Duration | None = None) -> Job[V] | None:
        """Claim the next job, waiting for one if necessary.

        A call that is cancelled or times out does not count as a delivery attempt.

        Args:
            timeout: Seconds to wait for a job. 0 does not wait, and `None` waits forever.

        Returns:
            The claimed job, or `None` after the timeout, `stop` or `close`.

        Raises:
            ClientError: The first requests were rejected, a later rejection lasted until the
                timeout, or `timeout` is 0 and the cluster was unavailable for the client's timeout.

        Example:
            ```python
            queue = client.queue("mails")
            if job := await queue.pull(timeout=30):
                print(job.value)
                await job.done()
            ```
        """
        return await self._pull(Wait(self._context, timeout, repr(self)))

    async def _pull(self, wait: Wait, *, is_iterating: bool = False) -> Job[V] | None:
        idle, job = IdleWorker(self._context, self._name, wait, is_crowded=self._is_crowded), None
        sent: Sent = []
        try:
            self._pulls.add(wait)
            wait.has_run = is_iterating and self._has_run
            if not (self._is_stopped or (is_iterating and self._is_closed)):
                with suppress(WaitOver):
                    job = await wait.persist(partial(self._wait_for_job, wait, idle, sent))
                self._has_run = self._has_run or wait.has_run or job is not None
            self._is_crowded = idle.is_crowded
            await idle.leave()
            if wait.is_ended:
                job = None
                self._held.undo(sent)
            elif job is not None:
                self._held.hold(job._delivery)
            self._pulls.remove(wait)
            return job
        except BaseException:  # The caller will not get the job.
            self._held.undo(sent)
            self._pulls.remove(wait)
            await idle.leave()
            raise

    async def _wait_for_job(self, wait: Wait, idle: IdleWorker, sent: Sent) -> Job[V]:
        context = self._context
        while True:
            try:
                found = await wait.retry(partial(self._attempt, sent, wait))
            except e.ResourceExhausted as error:
                # At a tenant limit, the jobs that other workers finish make room for the claim.
                wait.has_run = wait.has_run or error.unprocessed
                raise
            if isinstance(found, Job):
                return found
            if self._claimer.uses_rpc:
                wait.running()
                await idle.leave()
                wait.check()
                continue
            due_at = context.until(found.due_s)
            await idle.wait_for(self._watches(found.revision + 1), self._may_be_work, due_at)

    async def _attempt(self, sent: Sent, wait: Wait, until: float) -> Job[V] | NoJob:
        """Claim a job. If there is none, return what the worker has to wait for."""
        try:
            self._held.revoke_lost()
            await self._context.revoke_abandoned(until)
            if self._tally.is_due():
                await self._tally.check(until)
            found = await self._claim_any(sent, wait, until)
        except BaseException as error:
            self._held.undo(sent)
            if isinstance(error, e.ClientError):
                # The next attempt does not wait, so that a recovery shows in the state at once.
                self._error, self._idle = error, NoJob()
            raise
        self._error = None
        return found

    async def _claim_any(self, sent: Sent, wait: Wait, until: float) -> Job[V] | NoJob:
        after = self._idle.revision
        wait_s = max(min(WAIT_MAX_S, wait.until - self._context.io.now()), 0) if after else 0
        while True:
            token_floor = self._context.shared.highest_token
            found = await self._claimer.claim(Pull(wait, sent, until, wait_s, after), self._signals)
            if wait_s > 0:  # The member's wait does not count against the client's timeout.
                wait_s, until = 0, wait.attempt_deadline()
            if isinstance(found, Delivery):
                job = await self._job(found, token_floor, until)
                if job.attempts <= self._policy.attempts:
                    return job
                await self._dead_letter(job, until)
                sent.clear()
            elif not await self._refill(found.revision, until):
                self._idle = found
                return found

    async def _dead_letter(self, job: Job[V], until: float) -> None:
        """Move a job that had used up its attempts before this claim."""
        reason = NO_RESULT.format(attempts=job.attempts - 1)
        if job.last_error is not None:
            reason += f"; an earlier error was: {job.last_error}"
        final = Retry(reason=encode_error(reason), is_counted=False, is_final=True, must_move=True)
        await self._outcomes.give_back(job._delivery, final, until)

    async def _refill(self, searched: int, until: float) -> bool:
        """Add jobs, because none was free at the revision `searched`. Return whether any may be."""
        return False

    async def _job(self, delivery: Delivery, token_floor: int, until: float) -> Job[V]:
        context, pair, text = self._context, delivery.pair, None
        if job_keys.deliveries(pair) > 1 or "~" in self._keys.place(pair.key):
            error = await context.send(kv.get(context.raw, self._keys.error(pair.key)), until)
            text = None if error is None else to_text(error.raw_value)
        delivery.has_error = text is not None
        context.shared.highest_token = max(context.shared.highest_token, pair.revision)
        decoded = context.with_codec(pair)
        return Job(self._held, delivery, decoded, self._policy, text, token_floor=token_floor)

    def _watches(self, revision: int) -> list[Watch[Event[V]]]:
        """Return the watches for new jobs and released claims."""
        watch, end = self._context.client.watch, self._jobs[:-1] + "0"
        return [watch(start=self._claims, end=end, revision=revision, compacted="relist")]

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._jobs):
            return event.kind == "put" and event.kv.version == 1
        return event.kind == "delete" and event.key.startswith(self._claims)

    # -- dead letters ------------------------------------------------------------------------------

    async def dead(self) -> list[KeyValue[V]]:
        """Return the dead-letter queue: the jobs that used all their attempts without success."""
        page = await self._page(Get(prefix=self._dead))
        return [self._context.with_codec(pair) for pair in page]

    async def revive(self, id: str | None = None) -> int:
        """Move dead-lettered jobs back to the queue, and reset their attempts and errors.

        Args:
            id: The ID of one job. `None` revives all dead jobs.

        Returns:
            The number of jobs that were moved.
        """
        if id is None:
            dead = list(await self._page(Get(prefix=self._dead)))
        else:
            check_id(id)
            job = await self._inventory.read(id)
            dead = [job] if job and job.key.startswith(self._dead) else []
        with self.writer.borrow() as writer:
            return await self._inventory.revive(writer, dead)

    # ----------------------------------------------------------------------------------------------

    async def _page(self, wanted: Get, until: float | None = None) -> Page[bytes]:
        return await self._context.send(kv.page(self._context.raw, wanted), until)

    def stop(self) -> None:
        """Take no more jobs, but keep the claims of the current jobs, so that they can finish.

        `for` loops over this object end, and `pull` returns `None` from now on. The method returns
        immediately, and may be called from a signal handler.
        """
        self._is_stopped = True
        for pull in self._pulls.own():
            pull.end()

    async def close(self, timeout: Duration | None = None) -> None:
        """Let the jobs inside their `with` blocks finish, and requeue the other claimed jobs.

        Waiting `pull` calls return `None`, and `for` loops over the queue end.

        Args:
            timeout: Seconds to wait for running jobs. `None` uses the client's timeout. A job that
                runs longer keeps its claim, and the queue closes when that job ends.
        """
        self._is_closed = True
        try:
            await self._close(timeout)
        except BaseException:
            self._context.io.finish_later(partial(self._close, timeout))
            raise

    async def _close(self, timeout: Duration | None) -> None:
        until = self._context.deadline(timeout)
        await self._pulls.end()
        await self._held.close(until)
        start, self._outcomes.first_tally = self._outcomes.first_tally, job_keys.END
        if start != job_keys.END and not self._context.is_late(until):
            with suppress(e.ClientError):  # This deletes the last keys of a drained queue.
                await self._tally.check(until, start)

    def __aiter__(self) -> Self:
        self._is_closed = self._held.is_closing = False
        return self

    async def __anext__(self) -> Job[V]:
        with suppress(e.ClientClosed):
            if job := await self._pull(Wait(self._context, what=repr(self)), is_iterating=True):
                return job
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        guard_block(self, self._context.io, self.close)
        return self

    @guarded_exit
    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"Queue({self._name!r})"
