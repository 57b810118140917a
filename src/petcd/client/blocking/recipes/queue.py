# Generated from petcd/client/aio/recipes/queue.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A distributed job queue with priorities, at-least-once delivery and a dead-letter queue.

    NAME/jobs/PRIORITY/REVISION-ID   the job, encoded by the client's codec
    NAME/claims/...                  a worker's claim on a job, attached to the worker's lease
    NAME/dead/...                    a job that exceeded its delivery attempts

Workers claim jobs in order of priority and then age, and only one worker at a time holds the claim
on a job. If that worker dies or is partitioned for `ttl` seconds, its claim expires and the job is
redelivered. Once `Job.done` has returned True, the job is never delivered again. Each claim
rewrites the job's key, so the number of deliveries is the key's version minus 1.

A job's age is determined by the store's revision at the time of the push, not by a clock: if one
push returns before another starts, the first job is ordered before the second job of equal
priority. The `max_age` and `max_jobs` limits keep a queue without workers from filling the store.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import (
    PAUSE_S,
    TRANSIENT_ERRORS,
    RecipeContext,
    check_limits,
)
from petcd.client.blocking.recipes.writer import Writer
from petcd.client.requests import kv, txn
from petcd.client.results import Event, KeyValue, Page
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

V = TypeVar("V")

PRIORITY, PRIORITY_MAX = 5, 999
EXTRA_CANDIDATES = 8
"""How many jobs a worker reads on its first attempt to find an unclaimed job.

If all of them are claimed, the worker reads further pages of jobs. The size of those pages is
`EXTRA_CANDIDATES` plus the number of claimed jobs in the queue.
"""


class Job(Generic[V]):
    """A job that this worker has claimed, returned by `Queue.pull` or by iterating over a queue.

    Used as a context manager, the job is acknowledged when the block exits, or requeued if the
    block raises.

    Attributes:
        attempts (int): How many times the job has been delivered, including this time.
        pair (KeyValue): The job's key and value in the store.
    """

    def __init__(self, queue: Queue[V], pair: KeyValue[V], lease: Lease, token: int) -> None:
        self.token = token
        """A fencing token that increases each time the job is delivered."""
        self.attempts = pair.version - 1
        self.pair = pair
        self._queue = queue
        self._lease = lease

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
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is None:
            self.done()
        else:
            with suppress(e.ClientError):  # Propagate the block's exception instead.
                self.again()


class Queue(Generic[V]):
    """A job queue, returned by `client.queue`. Tasks or threads may share it.

    Iterating over the queue pulls jobs, waiting for new ones until the client is closed.
    """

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
        """The key range to watch for new jobs and released claims."""
        self.writer = Writer(context, name, ttl)

    # -- pushing -----------------------------------------------------------------------------------

    def push(
        self, value: V | str | bytes, *, priority: int = PRIORITY, timeout: float | None = None
    ) -> None:
        """Add a job to the queue. Internal retries never create a duplicate.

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
        jobs = self._page(Get(prefix=self._jobs, count_only=True), until)
        if jobs.count >= self._jobs_max:
            full = f"the queue is full (max_jobs={self._jobs_max})"
            raise e.ResourceExhausted(full).during(f"push to {self._name!r}")
        key_prefix = f"{self._jobs}{priority:03}/{jobs.revision:016x}"
        age = self.writer.expiry_lease(self._age_s, until)

        def pushing(lease: Lease) -> Txn:
            return Txn([], [Put(f"{key_prefix}-{self.writer.new_name(lease)}", data, lease=age)])

        self.writer.write(pushing, until)

    def size(self) -> int:
        """Return the number of jobs, including claimed jobs but not dead-lettered jobs."""
        return (self._page(Get(prefix=self._jobs, count_only=True))).count

    # -- pulling -----------------------------------------------------------------------------------

    def pull(self, timeout: float | None = None) -> Job[V] | None:
        """Claim the next job, waiting for one if necessary.

        During a cluster outage, the call keeps retrying, even past `timeout`.

        Args:
            timeout: Seconds to wait for a job. 0 does not wait, and `None` waits forever.

        Returns:
            The claimed job, or `None` if none became available in time.

        Example:
            ```python
            queue = client.queue("mails")
            if job := queue.pull(timeout=30):
                print(job.value)
                job.done()
            ```
        """
        until = self._context.until(timeout)
        conflicts = 0
        while True:
            free, revision = self._free()
            if free:
                # Try the first unclaimed job. After a failed claim, choose at random among the
                # first few unclaimed jobs, so that competing workers do not collide again.
                chosen = free[
                    int(
                        self._context.io.random() * min(len(free), 1 + conflicts * EXTRA_CANDIDATES)
                    )
                ]
                job = self._claim(chosen)
                if job is not None:
                    return job
                conflicts += 1
            elif self._context.io.now() >= until:
                return None
            else:
                self._wait(revision + 1, until)

    def _free(self) -> tuple[list[KeyValue[bytes]], int]:
        """Return the unclaimed jobs nearest the front of the queue (keys only), and a revision.

        If there are no unclaimed jobs, the caller must watch for changes after that revision.
        """
        start, limit, since = self._jobs, EXTRA_CANDIDATES, 0
        while True:
            claims = Get(prefix=self._claims, keys_only=True)
            jobs = Get(start=start, end=self._jobs[:-1] + "0", keys_only=True, limit=limit)
            call = txn.transaction(self._context.raw, Txn([], [claims, jobs]))
            result = self._context.send(call)
            # Return the revision of the first page, not the last. A job that is added between two
            # pages may sort before the later page's start key, and only a watch from the earlier
            # revision finds that job.
            since = since or result.revision
            claimed, page = result.responses
            taken = {kv.key.removeprefix(self._claims) for kv in claimed}
            free = [kv for kv in page if kv.key.removeprefix(self._jobs) not in taken]
            if free or not page.more:
                return free, since
            start, limit = page[-1].key + "\0", len(taken) + EXTRA_CANDIDATES

    def _claim(self, found: KeyValue[bytes]) -> Job[V] | None:
        """Claim the job `found`.

        Return None if the claim did not succeed or could not be confirmed (for example, another
        worker was faster), or if the job had used all its attempts and was dead-lettered instead.
        """
        sent: list[tuple[Lease, Txn]] = []
        try:
            return self._take(found, sent)
        # The client is closed or this coroutine is being destroyed, so no request can be sent to
        # undo the claim.
        except (e.ClientClosed, GeneratorExit):
            raise
        except BaseException as error:  # The caller will not get the job, so undo the claim.
            if sent and self.writer.is_on(sent[-1][0]):
                self._context.io.spawn(lambda: self.writer.undo(*sent[-1]))
            if isinstance(error, e.OutcomeUnknown):
                return None
            raise

    def _take(self, found: KeyValue[bytes], sent: list[tuple[Lease, Txn]]) -> Job[V] | None:
        """Claim the job `found` by writing its claim key. Return the job, or None if this worker
        did not get it.

        `sent` is an output list. For each attempt, this method appends the claim's lease and a
        transaction that deletes the claim. `_claim` uses them to undo the claim if this call is
        interrupted.
        """
        key, claim = found.key, self.claim_of(found.key)

        def claiming(lease: Lease) -> Txn:
            name = self.writer.new_name(lease)
            sent.append((lease, Txn([Key(claim).value == name], [Delete(claim)])))
            return Txn(
                [Key(key).revision == found.revision, Key(claim).version == 0],
                [Put(claim, name, lease=lease), Put(key, keep_lease=True), Get(key)],
            )

        try:
            written = self.writer.write(claiming)
        except e.OutcomeUnknown:
            raise
        except e.ClientError:
            sent.clear()  # The claim was rejected, so there is nothing to undo.
            raise
        lease = sent[-1][0]
        if written is None or lease.lost:  # The lease can expire during a process pause.
            return None
        if written.responses:
            pair = written.responses[2]
        else:
            pair = self._context.send(kv.get(self._context.raw, key))
            if pair is None:  # The job reached `max_age` in the meantime.
                return None
        job = Job(self, self._context.with_codec(pair), lease, written.revision)
        if job.attempts <= self._attempts_max:
            return job
        dead_letter = Put(self._dead_letter_key(key), pair.raw_value, lease=pair.lease)
        self.finish(job, [Delete(key), dead_letter])
        return None

    def _wait(self, revision: int, until: float) -> None:
        """Wait until a job may be available."""
        start, end = self._watched
        watch = self._context.client.watch(
            start=start, end=end, revision=revision, compacted="relist"
        )
        self._context.next_event(watch, until, self._may_be_work)

    def _may_be_work(self, event: Event[Any]) -> bool:
        if event.key.startswith(self._jobs):
            return event.kind == "put" and event.kv.version == 1
        is_claim = event.key.startswith(self._claims)
        return event.kind == "reset" or (event.kind == "delete" and is_claim)

    def claim_of(self, key: str) -> str:
        """Return the claim key for a job key. For internal use."""
        return self._claims + key.removeprefix(self._jobs)

    def finish(self, job: Job[V], then: list[Delete | Put]) -> bool:
        """Delete a job's claim and run the operations in `then`, atomically. For internal use.

        Return False, without running the operations, if this worker has lost the claim.
        """
        try:
            return self._end(job, then)
        except e.OutcomeUnknown:
            # While the claim's lease is alive, no other worker can take the job. In that case it is
            # safe to raise OutcomeUnknown and let the caller decide what to do.
            if self.writer.is_on(job._lease):
                raise
        # The request to finish the job got no response, and this client considers the claim's lease
        # lost. The lease may still exist in the cluster, so delete the claim: the request then
        # fails if it is still in flight. If the claim is already gone, and the job is in neither
        # the queue nor the dead-letter queue, assume that the request was applied.
        job_keys = [Get(job.pair.key), Get(self._dead_letter_key(job.pair.key))]
        leaving = Txn([job.guard], [Delete(self.claim_of(job.pair.key))], job_keys)
        left = self._context.send(txn.transaction(self._context.raw, leaving))
        return not left.succeeded and left.responses == [None, None]

    def give_back(self, job: Job[V]) -> bool:
        """Requeue a job by deleting its claim. For internal use.

        Transient errors are retried until the claim's lease is lost. Return False if the claim or
        its lease was lost first.
        """
        while not job.lost:
            with suppress(*TRANSIENT_ERRORS):
                return self._end(job, [], job._lease.remaining() + 2 * PAUSE_S)
        return False

    def _end(self, job: Job[V], then: list[Delete | Put], timeout_s: float = inf) -> bool:
        ending = Txn([job.guard], [Delete(self.claim_of(job.pair.key)), *then])
        return self.writer.write(ending, self._context.until(timeout_s)) is not None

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
            key = self._jobs + pair.key.removeprefix(self._dead)
            back = Txn(
                [Key(pair.key).revision == pair.revision],
                [Delete(pair.key), Put(key, pair.raw_value, lease=pair.lease)],
            )
            revived += self.writer.write(back) is not None
        return revived

    # ----------------------------------------------------------------------------------------------

    def _page(self, wanted: Get, until: float = inf) -> Page[bytes]:
        return self._context.send(kv.page(self._context.raw, wanted), until)

    def close(self) -> None:
        """Revoke this worker's session lease, which requeues all jobs that it has claimed."""
        self.writer.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Job[V]:
        try:
            job = self.pull()
        except e.ClientClosed:
            raise StopIteration from None
        assert job is not None
        return job

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Queue({self._name!r})"
