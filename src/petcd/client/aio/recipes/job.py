"""A claimed job. `claims` ends its delivery, and `queue` describes the keys.

`petcd.client.blocking.recipes.job` is generated from this file.
"""

from collections.abc import Awaitable, Callable
from functools import partial
from math import inf, isnan
from traceback import format_exception_only
from types import TracebackType
from typing import NamedTuple, Self

from petcd.client import errors as e
from petcd.client.aio.items import guard_block, guarded_exit
from petcd.client.aio.leases import AsyncLease
from petcd.client.aio.recipes import job_keys
from petcd.client.aio.recipes.claims import Claims
from petcd.client.aio.recipes.outcomes import Delivery, Retry
from petcd.client.aio.recipes.ownership import checked_token
from petcd.client.aio.recipes.waiting import Wait, WaitOver
from petcd.client.durations import Duration, to_seconds
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison

RETRY_DELAY_MAX_S = 300
"""The retry delay stops doubling at this value."""
ERROR_CHARS_MAX = 1000
"""A longer error text is shortened to this length, and then ends with "..."."""
NO_ERROR_GIVEN = "the worker called dead_letter() without an error"


class RetryPolicy(NamedTuple):
    """The most deliveries of a job, and the delay in seconds after the first one has failed."""

    attempts: int
    delay: float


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
        claims: Claims,
        delivery: Delivery,
        pair: KeyValue[V],
        policy: RetryPolicy,
        last_error: str | None,
        *,
        token_floor: int,
    ) -> None:
        self.last_error = last_error
        self._token_floor = token_floor
        self.attempts = job_keys.deliveries(pair)
        self.pair = pair
        self._claims = claims
        self._delivery = delivery
        self._policy = policy
        self._block = Owner()

    @property
    def _lease(self) -> AsyncLease:
        return self._delivery.lease

    @property
    def id(self) -> str:
        """The ID that `Queue.push` returned."""
        return job_keys.job_id(self._claims.keys.place(self.pair.key))

    @property
    def value(self) -> V:
        """The value that was pushed. Raises `BadValue` if the queue's codec cannot decode it."""
        return self.pair.value

    @property
    def lost(self) -> bool:
        """Whether this worker's lease may have expired, so that another worker may have the job.

        If the claim has survived an outage, the worker resumes it, and this is `False` again.
        """
        return self._lease.lost

    @property
    def token(self) -> int:
        """A fencing token that increases each time the job is delivered.

        Raises:
            FailedPrecondition: The token is not above one that this client had earlier, as after a
                restore without a revision bump.
        """
        return checked_token(self.pair.revision, self._token_floor, self.pair.key)

    @property
    def guard(self) -> Comparison:
        """A transaction condition that holds only while this worker's claim on the job exists."""
        return self._delivery.is_claimed

    @property
    def retry_delay(self) -> float:
        """The seconds for which the job is held back if its `with` block raises an exception."""
        if self.attempts >= self._policy.attempts:
            return 0.0
        doubled = self._policy.delay * 2.0 ** min(self.attempts - 1, 32)
        return max(min(doubled, RETRY_DELAY_MAX_S), self._policy.delay)

    async def done(self) -> bool:
        """Acknowledge the job and remove it from the queue.

        This also works after the claim has expired, unless another worker has started the job.
        During an outage, the call retries for up to `ttl`, and then continues in the background.

        Returns:
            `True` if the job was removed and will never be delivered again. `False` if another
            worker has started the job, or the outage has outlasted the call.

        Raises:
            OutcomeUnknown: The write could not be confirmed. It may have been applied.
        """
        return await self._claims.finish(self._delivery)

    async def again(
        self,
        delay: Duration = 0,
        *,
        error: BaseException | str | None = None,
        count_attempt: bool = True,
    ) -> bool:
        """Requeue the job, so that any worker can pull it.

        Args:
            delay: The seconds before the job is delivered again.
            error: Why the job failed. Up to 1,000 characters are stored as its `last_error`. If
                this was the last attempt, the job moves to the dead-letter queue immediately.
            count_attempt: With `False`, this delivery uses up none of the job's attempts, for
                example after a rate limit.

        Returns:
            `True` if the job was requeued. `False` if another worker has started the job, or the
            claim expired during an outage, after which the job is redelivered too.
        """
        if isnan(delay := to_seconds(delay)) or delay == inf:
            raise e.invalid(f"delay={delay}: must be a finite number of seconds")
        reason = None if error is None else encode_error(error)
        is_last = count_attempt and self.attempts >= self._policy.attempts
        retry = Retry(delay, reason, count_attempt, is_final=is_last and reason is not None)
        return await self._claims.give_back(self._delivery, retry)

    async def dead_letter(self, error: BaseException | str | None = None) -> bool:
        """Move the job to the dead-letter queue now, even if it has attempts left.

        Args:
            error: Why the job cannot succeed. Up to 1,000 characters are stored as its
                `last_error`.

        Returns:
            `True` if the job was moved. `False` if another worker has started the job, or the
            claim expired during an outage, after which the job may be delivered again.
        """
        reason = encode_error(NO_ERROR_GIVEN if error is None else error)
        final = Retry(reason=reason, is_final=True, must_move=True)
        return await self._claims.give_back(self._delivery, final)

    async def __aenter__(self) -> Self:
        guard_block(self, self._claims.context.io, partial(self._claims.drop_claim, self._delivery))
        self._block = Owner()
        self._claims.enter(self._delivery)
        return self

    @guarded_exit
    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._block.is_inherited:
            return
        try:
            if isinstance(error, Exception):
                await self._settle(partial(self.again, self.retry_delay, error=error))
            else:
                await self._settle(self.done if kind is None else self.again)
        except e.ClientClosed:
            if kind is None:  # Otherwise propagate the block's exception.
                raise
        finally:
            self._claims.leave(self._delivery)

    async def _settle(self, action: Callable[[], Awaitable[bool]]) -> None:
        """Retry `action` for one TTL. A failure gives up the claim, but does not end the worker."""
        context = self._claims.context
        wait = Wait(context, self._lease.remaining(), f"finishing job {self.pair.key!r}")
        wait.running()
        try:
            is_held = self._delivery.state != "ended"
            if not await wait.persist(action) and is_held:
                LOGGER.warning("job %r may be delivered again: its claim expired", self.pair.key)
        except e.ClientClosed:
            raise
        except e.ClientError, WaitOver:
            LOGGER.warning("job %r may be delivered again: %s", self.pair.key, wait.error)
            context.io.finish_later(partial(self._claims.drop_claim, self._delivery))


def encode_error(error: BaseException | str) -> bytes:
    """Return the text that is stored as a job's last error."""
    text = (
        "".join(format_exception_only(error)).strip()
        if isinstance(error, BaseException)
        else str(error)
    )
    if len(text) > ERROR_CHARS_MAX:
        text = text[: ERROR_CHARS_MAX - 3] + "..."
    return text.encode(errors="backslashreplace")
