# Generated from petcd/client/aio/recipes/queue.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A distributed job queue with priorities, at-least-once delivery and a dead-letter queue.

    NAME/jobs/PRIORITY/REVISION-ID   the job, encoded by the client's codec
    NAME/claims/...                  a worker's claim on a job, attached to the worker's lease
    NAME/dead/...                    a job that exceeded its delivery attempts
    NAME/waiters/<lease in hex>      an idle worker

Workers claim jobs in order of priority and then age, and only one worker at a time holds the claim
on a job. If that worker dies or is partitioned for `ttl` seconds, its claim expires and the job is
redelivered. Once `Job.done` has returned True, the job is never delivered again. The module
`job_keys` describes how deliveries are counted.

Idle workers wait in a semaphore, and only its holders watch for jobs, so a job does not wake every
worker. The semaphore only saves requests: a worker that ignores it can still claim any job.

A job's age is determined by the store's revision at the time of the push, not by a clock: if one
push returns before another starts, the first job is ordered before the second job of equal
priority. The `max_age` and `max_jobs` limits keep a queue without workers from filling the store.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.io import Event as Signal
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.backlog import EXTRA_CANDIDATES, Backlog
from petcd.client.blocking.recipes.batching import BATCH_CALLS
from petcd.client.blocking.recipes.context import PAUSE_S, RecipeContext, check_limits
from petcd.client.blocking.recipes.idle_worker import IdleWorker
from petcd.client.blocking.recipes.key_count import KeyCount
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait, WaitOver, Waits
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, txn
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

V = TypeVar("V")

PRIORITY, PRIORITY_MAX = 5, 999
Sent = list[tuple[Lease, str, str]]
"""The claims that a pull has sent and may have to undo: lease, job key and the claim's value."""


class Job(Generic[V]):
    """A job that this worker has claimed, returned by `Queue.pull` or by iterating over a queue.

    Used as a context manager, the job is acknowledged when the block exits, or requeued if the
    block raises. A child that was forked inside the block does neither.

    Attributes:
        attempts (int): How many times the job has been delivered, including this time.
        pair (KeyValue): The job's key and value in the store.
    """

    def __init__(self, queue: Queue[V], pair: KeyValue[V], lease: Lease, token: int) -> None:
        self.token = token
        """A fencing token that increases each time the job is delivered."""
        self.attempts = job_keys.deliveries(pair)
        self.pair = pair
        self._queue = queue
        self._lease = lease
        self._block = Owner()

    @property
    def value(self) -> V:
        """The value that was pushed. Raises `BadValue` if the client's codec cannot decode it."""
        return self.pair.value

    @property
    def lost(self) -> bool:
        """Whether this worker's lease may have expired, so that another worker may have the job."""
        return self._lease.lost

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds only while this worker's claim on the job exists."""
        return Key(self._queue.claim_of(self.pair.key)).create_revision == self.token

    def done(self) -> bool:
        """Acknowledge the job and remove it from the queue.

        During a cluster outage, the call retries for as long as the claim can be valid.

        Returns:
            `True` if the job was removed and will never be delivered again. `False` if the claim
            had expired, so that another worker may have the job.

        Raises:
            OutcomeUnknown: The write could not be confirmed. It may have been applied.
        """
        return self._queue.finish(self, [Delete(self.pair.key)])

    def again(self) -> bool:
        """Requeue the job, so that any worker can pull it.

        Returns:
            `True` if the job was requeued. `False` if the claim had expired, or expired while the
            cluster was unreachable; the job is redelivered in that case too.
        """
        return self._queue.give_back(self)

    def __enter__(self) -> Self:
        guard_block(self, self._queue._context.io, partial(self._queue.drop_claim, self))
        self._block = Owner()
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._block.is_inherited:
            return
        if kind is not None:
            with suppress(e.ClientError):  # Propagate the block's exception instead.
                self.again()
            return
        try:
            self.done()
        except e.TRANSIENT as failure:
            LOGGER.warning("job %r may be delivered again: %s", self.pair.key, failure)


class Queue(Generic[V]):
    """A job queue, returned by `client.queue`. Tasks or threads may share it.

    Iterating over the queue pulls jobs, waiting for new ones until the queue or the client is
    closed.
    """

    def __init__(
        self,
        context: RecipeContext[V],
        name: str,
        *,
        ttl: float,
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
        """The key range to watch for new jobs and released claims."""
        self.writer = Writer(context, name, ttl)
        self._backlog = Backlog(context, jobs=self._jobs, claims=self._claims)
        self._count = KeyCount(context, self._jobs, BATCH_CALLS)
        self._batcher = context.batcher(name, "push", max_jobs, max_age)
        self._searching = context.io.lock()
        """Held while a pull finds and claims a job, so that this object's pulls do not collide."""
        self._pulls = Waits(context)
        self._cleanups: dict[Signal, Owner] = {}
        """An event for the end of each cleanup that runs in the background."""
        self._is_closed = self._is_crowded = False

    # -- pushing -----------------------------------------------------------------------------------

    def push(
        self, value: V | str | bytes, *, priority: int = PRIORITY, timeout: float | None = None
    ) -> None:
        """Add a job to the queue. Internal retries never create a duplicate.

        Concurrent calls through one client are combined into one transaction.

        Args:
            value: The job's payload, which the client's codec encodes.
            priority: From 0 to 999. Jobs with lower numbers are delivered first.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            ResourceExhausted: The queue already holds `max_jobs` jobs.
            InvalidArgument: `priority` is out of range.
            OutcomeUnknown: The write could not be confirmed in time. It may have been applied.
        """
        if not 0 <= priority <= PRIORITY_MAX:
            raise e.invalid(f"priority={priority}: must be from 0 (first) to {PRIORITY_MAX} (last)")
        until = self._context.deadline(timeout)
        data = self._context.view.codec.encode(value)
        self._batcher.run(self._push_all, (priority, data), until, len(data))

    def _push_all(self, jobs: list[tuple[int, bytes]], until: float) -> list[e.ClientError | None]:
        """Push as many of `jobs` as fit, in one write. Return an error for each of the others."""
        before = self._count.read(self._jobs_max - len(jobs), until)
        fitting = jobs[: max(self._jobs_max - before.keys, 0)]
        if fitting:
            age = self.writer.expiry_lease(self._age_s, until)

            def pushing(lease: Lease) -> Txn:
                name = f"{before.revision:016x}-{self.writer.new_name(lease)}"
                names = [name, *(f"{name}.{index:02}" for index in range(1, len(fitting)))]
                puts = [
                    Put(f"{self._jobs}{priority:03}/{name}", data, lease=age)
                    for name, (priority, data) in zip(names, fitting, strict=True)
                ]
                return Txn([], puts)

            written = self.writer.write(pushing, until)
            assert written is not None
            self._count.added(before, len(fitting), written.revision)
        full, call = f"the queue is full (max_jobs={self._jobs_max})", f"push to {self._name!r}"
        return [
            None if index < len(fitting) else e.ResourceExhausted(full).during(call)
            for index in range(len(jobs))
        ]

    def size(self) -> int:
        """Return the number of jobs, including claimed jobs but not dead-lettered jobs."""
        return (self._page(Get(prefix=self._jobs, count_only=True))).count

    # -- pulling -----------------------------------------------------------------------------------

    def pull(self, timeout: float | None = None) -> Job[V] | None:
        """Claim the next job, waiting for one if necessary.

        A call that is cancelled or times out does not count as a delivery attempt.

        Args:
            timeout: Seconds to wait for a job. 0 does not wait, and `None` waits forever.

        Returns:
            The claimed job, or `None` if none became available in time or `close` was called.

        Raises:
            ClientError: A request failed permanently, or `timeout` is 0 and the cluster was
                unavailable for the client's timeout.

        Example:
            ```python
            queue = client.queue("mails")
            if job := queue.pull(timeout=30):
                print(job.value)
                job.done()
            ```
        """
        return self._pull(Wait(self._context, timeout))

    def _pull(self, wait: Wait, *, is_iterating: bool = False) -> Job[V] | None:
        idle, job = IdleWorker(self._context, self._name, wait, is_crowded=self._is_crowded), None
        sent: Sent = []
        try:
            self._pulls.add(wait)
            if not (is_iterating and self._is_closed):
                with suppress(WaitOver):
                    job = self._wait_for_job(wait, idle, sent)
            self._is_crowded = idle.is_crowded
            idle.leave()
            if wait.is_ended:
                job = None
                self._undo(sent)
            self._pulls.remove(wait)
            return job
        except BaseException:  # The caller will not get the job.
            self._undo(sent)
            self._pulls.remove(wait)
            idle.leave()
            raise

    def _wait_for_job(self, wait: Wait, idle: IdleWorker, sent: Sent) -> Job[V]:
        while isinstance(found := wait.retry(partial(self._search, sent)), int):
            start, end = self._watched
            watch = self._context.client.watch(
                start=start, end=end, revision=found + 1, compacted="relist"
            )
            idle.wait_for(watch, self._may_be_work)
        return found

    def _search(self, sent: Sent, until: float) -> Job[V] | int:
        """Claim a job. If there is none, return the revision after which a job may appear."""
        holder = object()
        try:
            if not self._searching.acquire(self._context.finite(until), holder):
                raise e.DeadlineExceeded("waiting for an earlier pull on this object", local=True)
            found = self._claim_any(sent, until)
            self._searching.release(holder)
        except BaseException:
            self._searching.release(holder)
            self._undo(sent)
            raise
        return found

    def _claim_any(self, sent: Sent, until: float) -> Job[V] | int:
        conflicts = 0
        while True:
            started = self._context.io.now()
            free, revision = self._free(until)
            if not free:
                return revision
            # Try the first unclaimed job. After a failed claim, choose at random among the first
            # few unclaimed jobs, so that competing workers do not collide again.
            choices = min(len(free), 1 + conflicts * EXTRA_CANDIDATES)
            job = self._claim(free[int(self._context.io.random() * choices)], sent, until)
            if job is None:
                conflicts += 1
                self._context.back_off(conflicts // 2, started, until)
            elif job.attempts <= self._attempts_max:
                return job
            else:
                pair = job.pair
                dead = Put(self._dead_letter_key(pair.key), pair.raw_value, lease=pair.lease)
                self._end(job, [Delete(pair.key), dead], until)
            sent.clear()

    def _free(self, until: float) -> tuple[list[KeyValue[bytes]], int]:
        return self._backlog.free(until)

    def _claim(self, found: KeyValue[bytes], sent: Sent, until: float) -> Job[V] | None:
        """Claim the job `found`. Return None if another worker was faster or the job has expired.

        The claim is recorded in `sent` before it is sent, so that the caller can undo it.
        """
        key, claim = found.key, self.claim_of(found.key)

        def claiming(lease: Lease) -> Txn:
            name = self.writer.new_name(lease)
            sent[:] = [(lease, key, name)]
            return Txn(
                [Key(key).revision == found.revision, Key(claim).version == 0],
                [Put(claim, name, lease=lease), Put(key, keep_lease=True), Get(key)],
            )

        try:
            written = self.writer.write(claiming, until)
        except e.ClientError as error:
            if not isinstance(error, e.OutcomeUnknown):
                sent.clear()  # The claim was rejected, so there is nothing to undo.
            raise
        lease = sent[-1][0]
        if written is None or lease.lost:  # The lease can expire during a process pause.
            return None
        if written.responses:
            pair = written.responses[2]
        else:
            pair = self._context.send(kv.get(self._context.raw, key), until)
            if pair is None:  # The job reached `max_age` in the meantime.
                return None
        return Job(self, self._context.with_codec(pair), lease, written.revision)

    def _undo(self, sent: Sent) -> None:
        """Undo the claim in `sent`, if any, in the background."""
        for lease, key, name in sent:
            self._clean_up(lease, partial(self._unclaim, key, name))
        sent.clear()

    def _unclaim(self, key: str, name: str, until: float) -> None:
        """Delete the claim on the job `key` if its value is `name`, and discount the delivery."""
        claim = self.claim_of(key)
        is_ours = Key(claim).value == name
        # Any write of this writer makes the claim fail if it is still in flight.
        written = self.writer.write(Txn(), until)
        reading = txn.transaction(self._context.raw, Txn([is_ours], [Get(key)]))
        read = self._context.send(reading, until)
        if written is None or not read.succeeded:
            return
        moving: list[Txn] = []
        if pair := read.responses[0]:
            moved = Put(job_keys.unclaimed(pair), pair.raw_value, lease=pair.lease)
            moving = [Txn([Key(key).revision == pair.revision], [Delete(key), moved])]
        self.writer.write(Txn([is_ours], [Delete(claim), *moving]), until)

    def _clean_up(self, lease: Lease, work: Callable[[float], object]) -> None:
        """Run `work` on a claim in the background, until it succeeds or the lease is lost."""
        finished = self._context.io.event()

        def clean_up() -> None:
            try:
                self.writer.settle(lease, work)
            finally:
                finished.set()
                self._cleanups.pop(finished, None)

        if not lease.lost:
            self._cleanups[finished] = Owner()
            self._context.io.finish_later(clean_up)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._jobs):
            return event.kind == "put" and event.kv.version == 1
        return event.kind == "delete" and event.key.startswith(self._claims)

    def claim_of(self, key: str) -> str:
        """Return the claim key for a job key. For internal use."""
        return self._claims + key.removeprefix(self._jobs)

    def finish(self, job: Job[V], then: list[Delete | Put]) -> bool:
        """Delete a job's claim and run the operations in `then`, atomically. For internal use.

        Return False, without running the operations, if this worker has lost the claim.
        """
        try:
            return self._finish(job, then)
        except BaseException as error:
            if not isinstance(error, e.ClientError):  # The caller was cancelled or interrupted.
                self._clean_up(job._lease, partial(self._end, job, then))
            raise

    def _finish(self, job: Job[V], then: list[Delete | Put]) -> bool:
        unknown: e.OutcomeUnknown | None = None
        try:
            while True:
                try:
                    if self._end(job, then, self._context.deadline(None)):
                        return True
                    break
                except e.TRANSIENT as error:
                    unknown = error if isinstance(error, e.OutcomeUnknown) else unknown
                    if job.lost:
                        break
                    self._context.io.sleep(PAUSE_S)
            return unknown is not None and self._was_finished(job)
        except e.ClientError as error:
            if unknown is None:
                raise
            raise unknown from error

    def _was_finished(self, job: Job[V]) -> bool:
        """Find out whether a request to finish `job` that got no response was applied.

        The claim may still exist in the cluster, so delete the claim: the request then fails if it
        is still in flight. If the claim is already gone, and the job is in neither the queue nor
        the dead-letter queue, assume that the request was applied.
        """
        key = job_keys.original(job.pair.key)
        keys = [key, self._dead_letter_key(key)]
        places = [*map(Get, keys), *(Get(prefix=f"{each}~") for each in keys)]
        leaving = Txn([job.guard], [Delete(self.claim_of(job.pair.key))], places)
        left = self._context.send(txn.transaction(self._context.raw, leaving))
        return not left.succeeded and not any(left.responses)

    def give_back(self, job: Job[V]) -> bool:
        """Requeue a job by deleting its claim. For internal use.

        Transient errors are retried until the claim's lease is lost. Return False if the claim or
        its lease was lost first.
        """
        try:
            while not job.lost:
                with suppress(*e.TRANSIENT):
                    until = self._context.until(job._lease.remaining() + 2 * PAUSE_S)
                    return self._end(job, [], until)
            return False
        except BaseException as error:
            if not isinstance(error, e.ClientError):  # The caller was cancelled or interrupted.
                self._clean_up(job._lease, partial(self._end, job, []))
            raise

    def drop_claim(self, job: Job[V]) -> None:
        """Requeue a job whose `with` block was interrupted. For internal use.

        This can run during `close`, so it avoids the writer, which would grant a new session lease.
        """
        dropping = Txn([job.guard], [Delete(self.claim_of(job.pair.key))])
        call = txn.transaction(self._context.raw, dropping)
        self.writer.settle(job._lease, partial(self._context.send, call))

    def _end(self, job: Job[V], then: list[Delete | Put], until: float) -> bool:
        ending = Txn([job.guard], [Delete(self.claim_of(job.pair.key)), *then])
        return self.writer.write(ending, until) is not None

    def _dead_letter_key(self, key: str) -> str:
        return self._dead + key.removeprefix(self._jobs)

    # -- dead letters ------------------------------------------------------------------------------

    def dead(self) -> list[KeyValue[V]]:
        """Return the dead-letter queue: the jobs that used all their attempts without success."""
        page = self._page(Get(prefix=self._dead))
        return [self._context.with_codec(pair) for pair in page]

    def revive(self) -> int:
        """Move all dead-lettered jobs back to the queue, and reset their attempt counts.

        Returns:
            The number of jobs that were moved.
        """
        revived = 0
        for pair in self._page(Get(prefix=self._dead)):
            key = self._jobs + job_keys.original(pair.key).removeprefix(self._dead)
            back = Txn(
                [Key(pair.key).revision == pair.revision],
                [Delete(pair.key), Put(key, pair.raw_value, lease=pair.lease)],
            )
            revived += self.writer.write(back, self._context.deadline(None)) is not None
        return revived

    # ----------------------------------------------------------------------------------------------

    def _page(self, wanted: Get, until: float | None = None) -> Page[bytes]:
        return self._context.send(kv.page(self._context.raw, wanted), until)

    def close(self) -> None:
        """Requeue all jobs that this object has claimed, by revoking its lease.

        Waiting `pull` calls return `None`, and `for` loops over the queue end.
        """
        self._is_closed = True
        try:
            self._close()
        except BaseException:
            self._context.io.finish_later(self._close)
            raise

    def _close(self) -> None:
        until = self._context.deadline(None)
        self._pulls.end()
        for finished, owner in self._cleanups.copy().items():
            if not owner.is_inherited:
                self._context.wait(finished, until)
        self.writer.close(None if until == inf else max(until - self._context.io.now(), GRACE_S))

    def __iter__(self) -> Self:
        self._is_closed = False
        return self

    def __next__(self) -> Job[V]:
        with suppress(e.ClientClosed):
            if job := self._pull(Wait(self._context), is_iterating=True):
                return job
        raise StopIteration

    def __enter__(self) -> Self:
        guard_block(self, self._context.io, self.close)
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Queue({self._name!r})"
