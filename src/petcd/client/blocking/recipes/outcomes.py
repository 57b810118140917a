# Generated from petcd/client/aio/recipes/outcomes.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The writes that record how a delivery ended: the job is finished, requeued or dead.

Each method makes one attempt, and may be repeated. `claims` explains their condition, and retries.
"""

from dataclasses import dataclass
from math import ceil
from typing import Any, Literal, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes import job_keys
from petcd.client.blocking.recipes.cluster_clock import read_clock
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.blocking.recipes.delays import Delays
from petcd.client.blocking.recipes.job_keys import QueueKeys
from petcd.client.blocking.recipes.lookup import Lookup
from petcd.client.blocking.recipes.week_leases import WeekLeases
from petcd.client.blocking.recipes.writer import CLAIM_BYTES, Writer, WriterPool, without_responses
from petcd.client.codecs import to_bytes
from petcd.client.logger import LOGGER
from petcd.client.requests import leases, txn
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Delete, Key, Operation, Put, Txn

_REJECTIONS = (e.ResourceExhausted, e.NotFound, e.PermissionDenied, e.InvalidArgument)


@dataclass(eq=False, slots=True)
class Delivery:
    """A job that this worker has claimed. The revision of `pair` is the fencing token."""

    pair: KeyValue[bytes]
    claim: str
    lease: Lease
    claimed: int
    """The revision of the claim, which changes when the claim is resumed."""
    has_error: bool = False
    """Whether the job has a last error. No other worker can record one during this delivery."""
    state: Literal["running", "finishing", "ended"] = "running"
    """While "finishing", the acknowledgment is retried in the background."""
    unknown: e.OutcomeUnknown | None = None
    """The error of an acknowledgment that may have been applied."""

    @property
    def is_latest(self) -> Comparison:
        """The condition that no other worker has started the job."""
        return Key(self.pair.key).revision == self.pair.revision

    @property
    def is_claimed(self) -> Comparison:
        """The condition that this worker's claim exists."""
        return Key(self.claim).revision == self.claimed


class Retry(NamedTuple):
    """How a worker gives a job back."""

    delay: float = 0
    reason: bytes | None = None
    is_counted: bool = True
    is_final: bool = False
    """Whether the job moves to the dead-letter queue."""
    must_move: bool = False
    """Whether a rejected move is an error. Otherwise the job is then only requeued."""


class Outcomes:
    """Writes the outcomes of one queue object's deliveries."""

    def __init__(
        self,
        context: RecipeContext[Any],
        keys: QueueKeys,
        writers: WriterPool,
        delays: Delays,
        weeks: WeekLeases,
    ) -> None:
        self.keys = keys
        self.first_tally = job_keys.END
        """The first tally from which a job was removed, and which may no longer be needed."""
        self._context = context
        self._writers = writers
        self._delays = delays
        self._weeks = weeks
        self._lookup = Lookup(context, keys)

    # -- finished ----------------------------------------------------------------------------------

    def finish(self, delivery: Delivery, until: float) -> bool:
        """Delete a job and its claim. Return False if another worker has started the job."""
        pair, keys = delivery.pair, self.keys
        ending = [Delete(delivery.claim), Delete(pair.key)]
        if delivery.has_error:
            ending.append(Delete(keys.error(pair.key)))
        removing = Txn([delivery.is_latest], [*ending, *keys.unindexing(pair.key)])
        if self._acknowledge(delivery, removing, self._uncounting(pair), until):
            return True
        # The job has expired, or was deleted by hand, while this worker had it.
        if self._acknowledge(delivery, Txn([delivery.is_claimed], ending), [], until):
            return True
        place = job_keys.original(keys.place(pair.key))
        job = self._lookup.by_place(place, until, moved_after=pair.revision)
        if job is None:  # Either an earlier attempt or another worker has finished the job.
            return delivery.unknown is not None
        # Another worker has found the attempts used up, and has not started the job.
        is_unstarted = job_keys.deliveries(job) == job_keys.deliveries(pair)
        if not (job.key.startswith(keys.dead) and is_unstarted):
            return False
        ending = [Delete(job.key), Delete(keys.error(job.key)), *keys.unindexing(job.key)]
        removing = Txn([Key(job.key).revision == job.revision], ending)
        return self._acknowledge(delivery, removing, [], until)

    def _acknowledge(
        self, delivery: Delivery, removing: Txn, counting: list[Put], until: float
    ) -> bool:
        try:
            return self._send(Txn(removing.when, [*removing.then, *counting]), until)
        except e.OutcomeUnknown as error:
            delivery.unknown = error
            raise
        except e.ResourceExhausted as error:
            if not counting:
                raise
            # A full store accepts only deletions, but etcd can apply the write that it rejects.
            delivery.unknown = e.OutcomeUnknown(error.message)
            return self._acknowledge(delivery, removing, [], until)

    def _uncounting(self, job: KeyValue[bytes]) -> list[Put]:
        if job.lease:
            self.first_tally = min(self.first_tally, self.keys.tally(job.lease))
        return self.keys.counting(job.lease, -1)

    def _send(self, wanted: Txn, until: float) -> bool:
        call = without_responses(txn.transaction(self._context.raw, wanted))
        return (self._context.once(call, until)).succeeded

    # -- not finished ------------------------------------------------------------------------------

    def release(self, delivery: Delivery, until: float) -> bool:
        """Delete only the claim. Return False if another worker has started the job."""
        for when in (delivery.is_latest, delivery.is_claimed):
            if self._send(Txn([when], [Delete(delivery.claim)]), until):
                return True
        return False

    def undo(
        self,
        writer: Writer,
        claim: str,
        lease: Lease,
        pair: KeyValue[bytes] | None,
        until: float,
    ) -> None:
        """Delete a claim on `lease`, whose job `pair` no worker has seen, or which has no job."""
        if pair is None:
            self._send(Txn([Key(claim).lease == lease], [Delete(claim)]), until)
        else:
            delivery = Delivery(pair, claim, lease, pair.revision)
            self._give_back(writer, delivery, Retry(is_counted=False), until)

    def give_back(self, delivery: Delivery, retry: Retry, until: float) -> bool:
        """Requeue or dead-letter a job. Return False if another worker has started it."""
        with self._writers.borrow() as writer:
            return self._give_back(writer, delivery, retry, until)

    def _give_back(self, writer: Writer, delivery: Delivery, retry: Retry, until: float) -> bool:
        if retry._replace(delay=max(retry.delay, 0)) == Retry():
            return self.release(delivery, until)
        lease = self._weeks.kept(delivery.pair.lease, until)
        change = _Change(self._new_key(delivery.pair, retry, lease, until), retry.reason, lease)
        try:
            try:
                is_stored = self._store(writer, delivery, change, until)
            except e.PermissionDenied:  # See `delays`.
                change = change._replace(lease=self._delays.substitute(lease, until))
                is_stored = self._store(writer, delivery, change, until)
        except _REJECTIONS as error:
            if retry.must_move and not isinstance(error, e.NotFound):
                raise
            text = "requeueing job %r without a delay, and as a used attempt: %s"
            LOGGER.warning(text, delivery.pair.key, error)
            is_stored = False
        return is_stored or self.release(delivery, until)

    def _new_key(self, pair: KeyValue[bytes], retry: Retry, lease: int, until: float) -> str:
        """Return the key to which a job has to move, or "" if it can stay."""
        context, keys = self._context, self.keys
        place = keys.moved(pair, job_keys.deliveries(pair) - (not retry.is_counted))
        if retry.is_final:
            self._uncounting(pair)
            return keys.dead + place
        if retry.delay <= 0:
            return "" if retry.is_counted else keys.jobs + place
        age = context.send(leases.status(context.raw, lease), until) if lease else None
        if age is not None and age.remaining_s + 1 <= retry.delay:  # The server rounds down.
            text = "job %r will not be delivered again: it reaches max_age during its delay"
            LOGGER.error(text + " of %g s", pair.key, retry.delay)
        now = read_clock(context, until)
        return keys.delayed(place, now.time_ms + 1 + ceil(retry.delay * 1000))

    def _store(self, writer: Writer, delivery: Delivery, change: _Change, until: float) -> bool:
        """Write `change`, and delete the claim. If the store has no room, omit the reason."""
        keys, pair, when = self.keys, delivery.pair, [delivery.is_latest]
        moving = keys.moving(pair, change.key, change.lease) if change.key else []
        ending = Delete(delivery.claim)
        if change.reason is not None:
            reason = Put(keys.error(pair.key), change.reason, lease=change.lease)
            try:
                try:
                    whole = Txn(when, [reason, *moving, ending, writer.headroom()])
                    return writer.write(whole, until) is not None
                except e.InvalidArgument:  # The server's limits allow these writes only separately.
                    writer.write(Txn(when, [reason, writer.headroom()]), until)
            except e.InvalidArgument, e.ResourceExhausted:
                LOGGER.warning("the store has no room for the error text of job %r", pair.key)
                if change.key.startswith(keys.dead):  # A key of the same length always fits.
                    moving = keys.moving(pair, keys.dead + keys.place(pair.key), change.lease)
        if not moving:
            return False
        if change.key.startswith(keys.dead):
            return writer.move(Txn(when, [*moving[:2], ending]), moving[2:], until)
        # At a tenant limit, neither a new key nor a longer key may take the room for a claim.
        room: list[Operation] = [writer.headroom()]
        if writer.has_marker and not moving[2:]:
            size_bytes = len(to_bytes(delivery.claim)) + CLAIM_BYTES
            room = [] if writer.has_low_limit else [keys.room(size_bytes)]
        requeueing = Txn(when, [*moving, ending, *room])
        try:
            return writer.write(requeueing, until) is not None
        except e.InvalidArgument:
            return writer.move_in_steps(requeueing, until)


class _Change(NamedTuple):
    """A job's new key, last error and lease. The key is empty if the job stays."""

    key: str
    reason: bytes | None
    lease: int
