# Generated from petcd/client/aio/recipes/job.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""A claimed job, and the ways in which its claim ends. `queue` describes the keys."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from math import inf, isnan
from traceback import format_exception_only
from types import TracebackType
from typing import Any, NamedTuple, Protocol, Self

from petcd.client import errors as e
from petcd.client.backoff import Backoff
from petcd.client.blocking.calls import ATTEMPT_MIN_S
from petcd.client.blocking.io import Event as Signal
from petcd.client.blocking.items import guard_block, guarded_exit
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.delays import Delays
from petcd.client.blocking.recipes.waiting import GRACE_S, Wait, WaitOver
from petcd.client.blocking.recipes.writer import Writer, WriterPool
from petcd.client.codecs import to_bytes
from petcd.client.durations import Duration, to_seconds
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, leases, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Delete, Get, Key, Put, Txn

RETRY_DELAY_MAX_S = 300
"""The retry delay stops doubling at this value."""
ERROR_CHARS_MAX = 1000
"""A longer error text is shortened to this length, and then ends with "..."."""
_REJECTIONS = (e.ResourceExhausted, e.NotFound, e.PermissionDenied, e.InvalidArgument)


@dataclass
class SentClaim:
    """A claim with the value `name`, under `prefix`. The member may have chosen its key."""

    writer: Writer
    lease: Lease
    name: str
    prefix: str
    may_exist: bool = False
    """Whether an attempt has succeeded, or got no response."""


Sent = list[SentClaim]
"""The claim that a pull has sent and may have to undo, if any."""


class _Retry(NamedTuple):
    """How a worker gives a job back."""

    delay: float = 0
    reason: bytes | None = None
    is_counted: bool = True
    is_final: bool = False
    """Whether the job moves to the dead-letter queue in any case."""


class _Queue(Protocol):
    _held: Claims


class Job[V]:
    """A job that this worker has claimed, returned by `Queue.pull` or by iterating over a queue.

    Used as a context manager, the job is acknowledged when the block exits, or requeued after
    `retry_delay` if the block raises. A child that was forked inside the block does neither.

    Attributes:
        attempts (int): How many times the job has been delivered, including this time.
        last_error (str | None): The last error that a worker recorded in an earlier delivery.
        pair (KeyValue): The job's key and value in the store.
    """

    def __init__(
        self,
        queue: _Queue,
        pair: KeyValue[V],
        lease: Lease,
        token: int,
        *,
        last_error: str | None = None,
    ) -> None:
        self.last_error = last_error
        self.token = token
        """A fencing token that increases each time the job is delivered."""
        self.attempts = job_keys.deliveries(pair)
        self.pair = pair
        self._claims = queue._held
        self._lease = lease
        self._block = Owner()

    @property
    def value(self) -> V:
        """The value that was pushed. Raises `BadValue` if the queue's codec cannot decode it."""
        return self.pair.value

    @property
    def lost(self) -> bool:
        """Whether this worker's lease may have expired, so that another worker may have the job."""
        return self._lease.lost

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds only while this worker's claim on the job exists."""
        return Key(self._claims.claim_of(self.pair.key)).revision == self.token

    @property
    def retry_delay(self) -> float:
        """The seconds for which the job is held back if its `with` block raises an exception."""
        return self._claims.retry_delay(self.attempts)

    def done(self) -> bool:
        """Acknowledge the job and remove it from the queue.

        During a cluster outage, the call retries for as long as the claim can be valid.

        Returns:
            `True` if the job was removed and will never be delivered again. `False` if the claim
            had expired, so that another worker may have the job.

        Raises:
            OutcomeUnknown: The write could not be confirmed. It may have been applied.
        """
        key = self.pair.key
        # Only the holder of the claim records an error, so none has appeared since the pull.
        errors = [] if self.last_error is None else [Delete(self._claims.keys.error(key))]
        return self._claims.finish(self, [Delete(key), *errors])

    def again(
        self,
        delay: Duration = 0,
        *,
        error: BaseException | str | None = None,
        count_attempt: bool = True,
    ) -> bool:
        """Requeue the job, so that any worker can pull it.

        Args:
            delay: The seconds before the job is delivered again, by the clocks of the clients.
            error: Why the job failed. Up to 1,000 characters are stored as its `last_error`. If
                this was the last attempt, the job moves to the dead-letter queue immediately.
            count_attempt: With `False`, this delivery uses up none of the job's attempts, for
                example after a rate limit.

        Returns:
            `True` if the job was requeued. `False` if the claim had expired, or expired while the
            cluster was unreachable; the job is redelivered in that case too.
        """
        if isnan(delay := to_seconds(delay)) or delay == inf:
            raise e.invalid(f"delay={delay}: must be a finite number of seconds")
        retry = _Retry(delay, None if error is None else _text(error), count_attempt)
        return self._claims.give_back(self, retry)

    def dead_letter(self, error: BaseException | str | None = None) -> bool:
        """Move the job to the dead-letter queue now, even if it has attempts left.

        Args:
            error: Why the job cannot succeed. Up to 1,000 characters are stored as its
                `last_error`.

        Returns:
            `True` if the job was moved. `False` if the claim had expired, or expired while the
            cluster was unreachable; the job may then be delivered again.
        """
        retry = _Retry(reason=None if error is None else _text(error), is_final=True)
        return self._claims.give_back(self, retry)

    def __enter__(self) -> Self:
        guard_block(self, self._claims._context.io, partial(self._claims.drop_claim, self))
        self._block = Owner()
        self._claims.enter(self)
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
        try:
            if isinstance(error, Exception):
                self._settle(partial(self.again, self.retry_delay, error=error))
            else:
                self._settle(self.done if kind is None else self.again)
        except e.ClientClosed:
            if kind is None:  # Otherwise propagate the block's exception.
                raise
        finally:
            self._claims.leave(self)

    def _settle(self, action: Callable[[], bool]) -> None:
        """Retry `action` for one TTL. A failure gives up the claim, but does not end the worker."""
        context = self._claims._context
        wait = Wait(context, self._lease.remaining(), f"finishing job {self.pair.key!r}")
        wait.running()
        try:
            is_held = self.token in self._claims.delivered.get(self._lease, ())
            if not wait.persist(action) and is_held:
                LOGGER.warning("job %r may be delivered again: its claim expired", self.pair.key)
        except e.ClientClosed:
            raise
        except e.ClientError, WaitOver:
            LOGGER.warning("job %r may be delivered again: %s", self.pair.key, wait.error)
            context.io.finish_later(partial(self._claims.drop_claim, self))


def _text(error: BaseException | str) -> bytes:
    text = (
        "".join(format_exception_only(error)).strip()
        if isinstance(error, BaseException)
        else str(error)
    )
    if len(text) > ERROR_CHARS_MAX:
        text = text[: ERROR_CHARS_MAX - 3] + "..."
    return text.encode(errors="backslashreplace")


class Claims:
    """The claims that one queue object holds."""

    def __init__(
        self,
        context: RecipeContext[Any],
        name: str,
        *,
        writers: WriterPool,
        delays: Delays,
        on_requeue: Callable[[], None],
        attempts: int,
        retry_delay: float,
    ) -> None:
        self.writers = writers
        self.is_closing = False
        """Whether the last running job has to revoke the lease."""
        self.first_tally = job_keys.END
        """The first tally from which a job was removed, and which may no longer be needed."""
        self._context = context
        self.keys = job_keys.QueueKeys(name)
        self._delays = delays
        self._on_requeue = on_requeue
        self._attempts_max = attempts
        self._retry_delay = retry_delay
        self._running: dict[Job[Any], tuple[Owner, object, Signal]] = {}
        """The jobs inside their `with` blocks: process, task or thread, and the end event."""
        self.delivered: dict[Lease, set[int]] = {}
        """For each lease that may have claims, the tokens of the jobs that a worker still has."""
        self._cleanups: dict[Signal, Owner] = {}
        """An event for the end of each cleanup that runs in the background."""

    def claim_of(self, key: str) -> str:
        """Return the claim key for a job key."""
        return self.keys.claim(key)

    def retry_delay(self, attempts: int) -> float:
        """Return the delay after a job's delivery number `attempts` has failed."""
        if attempts >= self._attempts_max:
            return 0.0
        doubled = self._retry_delay * 2.0 ** min(attempts - 1, 32)
        return max(min(doubled, RETRY_DELAY_MAX_S), self._retry_delay)

    def running(self) -> list[tuple[Owner, object, Signal]]:
        """Return the records of the jobs that are running in this process."""
        return [each for each in self._running.copy().values() if not each[0].is_inherited]

    def enter[V](self, job: Job[V]) -> None:
        """Record that the job's `with` block has started."""
        self._running[job] = Owner(), self._context.io.caller(), self._context.io.event()

    def leave[V](self, job: Job[V]) -> None:
        """Record that the job's `with` block has ended. Idempotent."""
        if entry := self._running.pop(job, None):
            entry[2].set()
        if self.is_closing and not self.running():
            self._context.io.finish_later(partial(self.close, self._context.deadline(None)))

    def close(self, until: float) -> None:
        """Revoke the lease of all claims, or leave that to a job that still runs at `until`."""
        context = self._context
        for _, caller, finished in self.running():
            if caller != context.io.caller():  # A signal handler cannot wait for its thread.
                context.wait(finished, until)
        self.is_closing = True
        if self.running():
            return
        self.is_closing = False
        for finished, owner in self._cleanups.copy().items():
            if not owner.is_inherited:
                context.wait(finished, until)
        self.delivered.clear()
        wait_s = None if until == inf else max(until - context.io.now(), GRACE_S)
        self.writers.owner.close(wait_s)

    def revoke_lost(self) -> None:
        """Revoke the lost leases whose jobs no worker has. Their claims can outlast an outage."""
        for lease, tokens in self.delivered.copy().items():
            if lease.lost and not tokens and self.delivered.pop(lease, None) is not None:
                lease._revoke_later()

    def _returned[V](self, job: Job[V]) -> None:
        self.delivered.get(job._lease, set()).discard(job.token)
        if self._context.io.can_spawn():
            self.revoke_lost()

    def undo(self, sent: Sent) -> None:
        """Undo the claim in `sent`, if any, in the background."""
        for claim in sent:
            self.writers.reserve(claim.writer)  # Another pull could wait with this writer.
            release = partial(self.writers.release, claim.writer)
            self._clean_up(claim.lease, partial(self._unclaim, claim), release)
        sent.clear()

    def find(self, sent: SentClaim, until: float) -> tuple[str, KeyValue[bytes] | None]:
        """Return the key of a claim, or "" if it does not exist, and its job."""
        context, keys = self._context, self.keys
        for claim in context.send(kv.page(context.raw, Get(prefix=sent.prefix)), until):
            if claim.raw_value == sent.name.encode():
                key = keys.jobs + claim.key.removeprefix(keys.claims)
                return claim.key, context.send(kv.get(context.raw, key), until)
        return "", None

    def _unclaim(self, sent: SentClaim, until: float) -> None:
        """Delete a claim if it exists, and discount the delivery."""
        # Any write of this writer makes the claim fail if it is still in flight.
        sent.writer.write(Txn(), until)
        claim, pair = self.find(sent, until)
        moving: list[Txn] = []
        if pair is not None:
            key = self.keys.moved(pair, job_keys.deliveries(pair) - 1)
            moved = Put(key, pair.raw_value, lease=pair.lease)
            moving = [Txn([Key(pair.key).revision == pair.revision], [Delete(pair.key), moved])]
        if claim:
            is_ours = Key(claim).value == sent.name
            sent.writer.write(Txn([is_ours], [Delete(claim), *moving]), until)
            self._on_requeue()

    def _clean_up(
        self,
        lease: Lease,
        work: Callable[[float], object],
        afterwards: Callable[[], None] = lambda: None,
    ) -> None:
        """Run `work` on a claim in the background, until it succeeds or the lease is lost."""
        finished = self._context.io.event()

        def clean_up() -> None:
            try:
                self.writers.owner.settle(lease, work)
            finally:
                afterwards()
                finished.set()
                self._cleanups.pop(finished, None)

        if lease.lost:
            afterwards()
        else:
            self._cleanups[finished] = Owner()
            self._context.io.finish_later(clean_up)

    def finish[V](self, job: Job[V], then: list[Delete | Put]) -> bool:
        """Delete a job's claim and run the operations in `then`, atomically.

        Return False, without running the operations, if this worker has lost the claim.
        """
        try:
            return self._finish(job, then)
        except BaseException as error:
            if not isinstance(error, e.ClientError):  # The caller was cancelled or interrupted.
                self._clean_up(job._lease, partial(self.end, job, then))
            raise
        finally:
            self._returned(job)

    def _finish[V](self, job: Job[V], then: list[Delete | Put]) -> bool:
        unknown: e.OutcomeUnknown | None = None
        backoff = Backoff(self._context.io)
        try:
            while True:
                try:
                    if self.end(job, then, self._context.deadline(None)):
                        return True
                    break
                except e.TRANSIENT as error:
                    unknown = error if isinstance(error, e.OutcomeUnknown) else unknown
                    if job.lost:
                        break
                    self._context.pause(backoff)
            return unknown is not None and self._was_finished(job)
        except e.ClientError as error:
            if unknown is None:
                raise
            raise unknown from error

    def _was_finished[V](self, job: Job[V]) -> bool:
        """Find out whether a request to finish `job` that got no response was applied.

        The claim may still exist in the cluster, so delete the claim: the request then fails if it
        is still in flight. If the claim is already gone, and the job is in neither the queue nor
        the dead-letter queue, assume that the request was applied.
        """
        context, place = self._context, job_keys.original(self.keys.place(job.pair.key))
        prefixes = [self.keys.jobs, self.keys.dead]
        places = [Get(x + place) for x in prefixes] + [Get(prefix=f"{x}{place}~") for x in prefixes]
        leaving = Txn([job.guard], [Delete(self.claim_of(job.pair.key))], places)
        left = context.send(txn.transaction(context.raw, leaving))
        if left.succeeded or any(left.responses):
            return False
        for prefix in prefixes:  # Another worker may have delayed the job until an unknown time.
            delayed = Get(
                prefix=f"{prefix}later/",
                keys_only=True,
                revision=left.revision,
                min_create_revision=job.token,
            )
            for pair in context.send(kv.page(context.raw, delayed)):
                if job_keys.original(self.keys.place(pair.key)) == place:
                    return False
        return True

    def give_back[V](self, job: Job[V], retry: _Retry | None = None) -> bool:
        """End a job's claim without finishing the job.

        Transient errors are retried until the claim's lease is lost. Return False if the claim or
        its lease was lost first.
        """
        try:
            while not job.lost:
                with suppress(*e.TRANSIENT):
                    until = self._context.until(job._lease.remaining() + 2 * ATTEMPT_MIN_S)
                    return self._give_back(job, retry or _Retry(), until)
            return False
        except BaseException as error:
            if not isinstance(error, e.ClientError):  # The caller was cancelled or interrupted.
                self._clean_up(job._lease, partial(self.end, job, []))
            raise
        finally:
            self._returned(job)
            self._on_requeue()

    def _give_back[V](self, job: Job[V], retry: _Retry, until: float) -> bool:
        """Try once. If the store has no room, omit first the reason and then the move."""
        pair, key = job.pair, self._new_key(job, retry, until)
        moving = self.keys.moving(pair, key, pair.lease) if key else []
        if retry.reason is not None:
            reason = Put(self.keys.error(pair.key), retry.reason, lease=pair.lease)
            is_dead = retry.is_final or (retry.is_counted and job.attempts >= self._attempts_max)
            failing = moving
            if is_dead:
                failing = [*self._dead_lettering(job, pair.lease), *self._uncounting(job)]
            try:
                return self._requeue(job, [reason, *failing], until, adds_key=True)
            except _REJECTIONS as error:
                LOGGER.warning("cannot store the error text of job %r: %s", pair.key, error)
        if retry.is_final:
            with suppress(e.NotFound):  # The job has expired.
                return self.dead_letter(job, until)
        elif moving:
            try:
                with suppress(e.PermissionDenied):  # See `delays`.
                    return self._requeue(job, moving, until, adds_key=False)
                lease = self._delays.substitute(pair.lease, until)
                moving = self.keys.moving(pair, key, lease)
                return self._requeue(job, moving, until, adds_key=True)
            except _REJECTIONS as error:
                text = "requeueing job %r without a delay, and as a used attempt: %s"
                LOGGER.warning(text, pair.key, error)
        return self.end(job, [], until)

    def _new_key[V](self, job: Job[V], retry: _Retry, until: float) -> str:
        """Return the key that delays a job or discounts its delivery, or "" if it needs neither."""
        if retry.delay <= 0 and retry.is_counted:
            return ""
        context, pair = self._context, job.pair
        key = self.keys.moved(pair, job.attempts if retry.is_counted else job.attempts - 1)
        if retry.delay > 0:
            key = self.keys.delayed(key, context.wall_time() + retry.delay)
            age = context.send(leases.status(context.raw, pair.lease), until)
            if age is not None and age.remaining_s + 1 <= retry.delay:  # The server rounds down.
                text = "job %r will not be delivered again: it reaches max_age during its delay"
                LOGGER.error(text + " of %g s", pair.key, retry.delay)
        return key

    def _requeue[V](
        self, job: Job[V], then: list[Delete | Put], until: float, *, adds_key: bool
    ) -> bool:
        """Delete the claim, and write `then` unless the job has expired or was deleted."""
        claim, when = self.claim_of(job.pair.key), [job.guard, Key(job.pair.key).version > 0]

        def requeueing(_: Lease) -> Txn:
            # At a tenant limit, neither a new key nor a longer key may take the room for a claim.
            if adds_key or not writer.has_marker:
                return Txn(when, [*then, Delete(claim), writer.headroom()])
            room = [] if writer.has_low_limit else [self._claim_headroom(claim)]
            return Txn(when, [*then, Delete(claim), *room])

        with self.writers.borrow() as writer:
            written = writer.write(requeueing, until)
        return written is not None or self.end(job, [], until)

    def _claim_headroom(self, claim: str) -> Txn:
        """Return a smaller `Writer.headroom` for a worker whose marker exists."""
        key = f"{self.keys.writers}claim"
        return Txn([Key(key).version < 0], [Put(key, bytes(len(to_bytes(claim)) + 32))])

    def dead_letter[V](self, job: Job[V], until: float) -> bool:
        """Try once to move a claimed job to the dead-letter queue."""
        with suppress(e.PermissionDenied):  # See `delays`.
            return self._dead_letter(job, job.pair.lease, until)
        lease = self._delays.substitute(job.pair.lease, until)
        return self._dead_letter(job, lease, until)

    def _dead_letter[V](self, job: Job[V], lease: int, until: float) -> bool:
        moving = [*self._dead_lettering(job, lease), Delete(self.claim_of(job.pair.key))]
        with self.writers.borrow() as writer:
            written = writer.move(Txn([job.guard], moving), self._uncounting(job), until)
        return written is not None

    def _dead_lettering[V](self, job: Job[V], lease: int) -> list[Delete | Put]:
        """Return the operations that move a job to the dead-letter queue."""
        pair = job.pair
        dead = Put(self.keys.dead + self.keys.place(pair.key), pair.raw_value, lease=lease)
        return [Delete(pair.key), dead]

    def drop_claim[V](self, job: Job[V]) -> None:
        """Requeue a job whose `with` block was interrupted.

        This can run during `close`, so it avoids the writer, which would grant a new session lease.
        """
        dropping = Txn([job.guard], [Delete(self.claim_of(job.pair.key))])
        call = txn.transaction(self._context.raw, dropping)
        self.writers.owner.settle(job._lease, partial(self._context.send, call))
        self._returned(job)
        self._on_requeue()
        self.leave(job)

    def end[V](self, job: Job[V], then: list[Delete | Put], until: float) -> bool:
        """Try once to delete a job's claim together with the operations in `then`."""
        ending = Txn([job.guard], [Delete(self.claim_of(job.pair.key)), *then])
        is_removed = any(isinstance(x, Delete) and x.key == job.pair.key for x in then)
        counting = self._uncounting(job) if is_removed else []
        with self.writers.borrow() as writer:
            if not writer.has_marker:  # A new marker must not take the headroom of a claim.
                with suppress(e.InvalidArgument):  # The server allows few operations.
                    return writer.delete(ending, until, [*counting, writer.headroom()])
            return writer.delete(ending, until, counting)

    def _uncounting[V](self, job: Job[V]) -> list[Put]:
        self.first_tally = min(self.first_tally, self.keys.tally(job.pair.lease))
        return self.keys.counting(job.pair.lease, -1)
