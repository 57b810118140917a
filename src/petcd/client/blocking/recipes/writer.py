# Generated from petcd/client/aio/recipes/writer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Idempotent transactions, which take effect once no matter how often they are retried.

Each `Writer` numbers its transactions and has a marker key:

    NAME/writers/<lease in hex>  ->  the sequence number of the last write

Each transaction stores its sequence number in the marker key, which increments the key's version.
The transaction is applied only if that version is still what the writer expects: the number of
writes that the writer knows were applied. A transaction whose response was lost can therefore be
resent: the marker key's value shows whether the first attempt was applied, and a delayed duplicate
fails the version comparison. The marker key is attached to a lease that the writer keeps alive (its
session lease), so the key is deleted after the process exits or the writer is garbage-collected.

The role of every program that writes through a recipe covers `NAME/writers/`. Keys that were added
in 0.6.0 therefore also have that prefix, followed by a name that sorts after the marker keys.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from math import inf
from typing import Any, NamedTuple
from weakref import finalize

from petcd.client import errors as e
from petcd.client.backoff import Backoff
from petcd.client.blocking.calls import ATTEMPT_MIN_S
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.failures import Failure, failure_in
from petcd.client.logger import LOGGER
from petcd.client.requests import kv, leases, txn
from petcd.client.requests.call import Call
from petcd.client.results import KeyValue, TransactionResult
from petcd.client.transactions import Delete, Get, Key, Operation, Put, Txn
from petcd.wire.codec import BOOL, Message, field
from petcd.wire.header import ResponseHeader

AGE_SHARE = 0.1
"""How long a shared expiry lease is reused, as a fraction of the keys' maximum age.

Keys that must be deleted after a maximum age are attached to a shared lease. With a maximum age of
100 s, all keys written in the first 10 s after the lease was granted use that lease, and later keys
get a new lease. A key can therefore outlive its maximum age by up to this fraction.
"""
CLAIM_BYTES = 128
"""Enough for the value of a claim, which includes the worker's host name."""
POOL_WRITERS = 256
"""The most transactions that a `WriterPool` has in flight by default. Each needs a marker key."""
_UNCOUNTED = "cannot count a job in %r, so the number of expired jobs can be wrong: %s"
Send = Callable[[Txn, float], TransactionResult[bytes]]
"""Sends a transaction once, with a deadline."""


class Written(NamedTuple):
    """The result of an applied transaction.

    `responses` is empty if the transaction has no `Get`, or if the server's response was lost and
    only a retry revealed that the transaction had been applied.
    """

    revision: int
    responses: list[Any]


class _Outcome(Message):
    """A TxnResponse without the responses of its operations."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    succeeded: bool = field(2, BOOL)


def _decode_outcome(
    decode: Callable[[bytes], TransactionResult[bytes]], response: bytes
) -> TransactionResult[bytes]:
    """Skip the responses of successful writes, which take most of the time to decode."""
    outcome = _Outcome.decode(response)
    if outcome.succeeded and outcome.header is not None:
        return TransactionResult(True, [], outcome.header.revision)
    return decode(response)


def without_responses(call: Call[TransactionResult[bytes]]) -> Call[TransactionResult[bytes]]:
    """Return a transaction call whose result has no responses if it succeeds."""
    return call._replace(decode=partial(_decode_outcome, call.decode))


class Writer:
    """Sends transactions so that each takes effect at most once, even if it is retried. Tasks or
    threads may share a `Writer`, which then sends their transactions one at a time."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: float) -> None:
        self._context = context
        self._below = f"{name}/writers/"
        self._suffix = ""
        self._ttl = ttl
        self._busy = context.io.lock()
        self._lease: Lease | None = None
        self._leases: dict[Lease, finalize[..., Writer]] = {}
        """The session leases that may be alive, each with a finalizer that stops renewing it. An
        earlier session lease can still hold claims on jobs."""
        self._count = 0
        """The expected version of the marker key, which every transaction checks and rewrites."""
        self._number = 0
        self.has_low_limit = False
        """Whether the server has rejected a write for its number of operations."""
        self.on_lost: Callable[[Lease], object] | None = None
        """Called with each session lease that is lost."""
        claim, marker = f"{self._below}claim", f"{self._below}marker"
        room = [Put(claim, bytes(64 + CLAIM_BYTES)), Put(marker, bytes(64))]
        self._headroom = Txn([Key(claim).version < 0], room)

    def _session(self, until: float) -> Lease:
        """Return the session lease. Grant a new lease if it was lost, or inherited in a fork."""
        lease = self._lease
        if lease is None or lease.lost:
            for lost in [each for each in self._leases.copy() if each.lost]:
                self._forget(lost)
            granted: list[Lease] = []
            grant = partial(
                self._context.grant, self._ttl, store=granted.append, on_lost=self.on_lost
            )
            try:
                lease = self._context.retry(grant, until)
                self._leases[lease] = finalizer = finalize(self, _let_expire, lease)
                finalizer.atexit = False
                self._count, self._lease = 0, lease
            except BaseException:
                for each in granted:
                    each.abandon()
                raise
        return lease

    def share_session(self, missing: Lease | None, until: float) -> Lease:
        """Return the session lease to another writer, which found that `missing` is gone."""
        holder = object()
        try:
            if not self._busy.acquire(self._context.finite(until), holder):
                raise e.DeadlineExceeded("waiting for an earlier write on this object", local=True)
            if self._lease is missing:
                self._lease = None
            lease = self._session(until)
            self._busy.release(holder)
        except BaseException:
            self._busy.release(holder)
            raise
        return lease

    def _forget(self, lease: Lease) -> None:
        if finalizer := self._leases.pop(lease, None):
            finalizer.detach()

    def write(
        self, wanted: Txn | Callable[[Lease], Txn], until: float, send: Send | None = None
    ) -> Written | None:
        """Apply a transaction at most once, despite retries. Return None if its conditions fail.

        `wanted` is the transaction, or a function that builds it from the writer's session lease.
        Raises OutcomeUnknown if the deadline passes or that lease is lost before the outcome is
        known. `send` replaces the method `send` for this transaction.
        """
        holder = object()
        try:
            if not self._busy.acquire(self._context.finite(until), holder):
                raise e.DeadlineExceeded("waiting for an earlier write on this object", local=True)
            self._number += 1
            written = self._write_with_retries(wanted, until, send or self.send)
            self._busy.release(holder)
        except BaseException:  # Unlike `finally`, this also covers an interrupted release.
            self._busy.release(holder)
            raise
        return written

    def delete(self, wanted: Txn, until: float, counting: Sequence[Operation] = ()) -> bool:
        """Like `write`, for a transaction that frees space. Return whether its conditions held.

        The transaction includes the writes in `counting`, unless the store is full.
        """
        try:
            return self.write(Txn(wanted.when, [*wanted.then, *counting]), until) is not None
        except e.ResourceExhausted:
            # A full store accepts only deletions, so send them once, without the marker.
            call = txn.transaction(self._context.raw, wanted)
            return (self._context.once(call, until)).succeeded

    def move(self, wanted: Txn, counting: Sequence[Operation], until: float) -> bool:
        """Write a transaction whose first two operations move a job. Return whether it was applied.

        A move frees no space, so the writes in `counting` are omitted if they would take the
        `headroom`. Without that headroom, no worker could claim a job.
        """
        moving = Txn([], wanted.then[:2])  # Nesting saves an operation at a low `--max-txn-ops`.
        counted = Txn(wanted.when, [moving, *wanted.then[2:], *counting, self._headroom])
        try:
            if counting:
                try:
                    return self.write(counted, until) is not None
                except e.ResourceExhausted as error:
                    LOGGER.error(_UNCOUNTED, self._below, error)
                    counting = ()
            return self.write(wanted, until) is not None
        except e.InvalidArgument:
            return self.move_in_steps(Txn(wanted.when, [*wanted.then, *counting]), until)

    def move_in_steps(self, wanted: Txn, until: float) -> bool:
        """Like `move`, if the server's limits reject the whole transaction.

        The first step only moves the job, under a condition that the move makes false. That request
        is smaller than the push was, which had a marker and the `headroom`, so every job can move.
        """
        moving = txn.transaction(self._context.raw, Txn(wanted.when, wanted.then[:2]))
        if not (self._context.send(moving, until)).succeeded:
            return False
        self.delete(Txn([], [x for x in wanted.then[2:] if isinstance(x, Delete)]), until)
        if counting := [x for x in wanted.then[2:] if isinstance(x, Put)]:
            try:
                self.write(Txn([], [*counting, self._headroom]), until)
            except e.ResourceExhausted as error:
                LOGGER.error(_UNCOUNTED, self._below, error)
        return True

    def _write_with_retries(
        self, wanted: Txn | Callable[[Lease], Txn], until: float, send: Send
    ) -> Written | None:
        unknown_outcome: e.ClientError | None = None
        has_failed, backoff = False, Backoff(self._context.io)
        while True:
            if unknown_outcome is None:
                lease = self._session(until)
            elif self._lease is not lease or lease.lost:
                raise unknown_outcome
            try:
                once = wanted if isinstance(wanted, Txn) else wanted(lease)
                result = send(self._marked(once, lease), until)
            except e.NotFound:  # A lease is missing, so this attempt was not applied.
                self._lease = None
                # After the first "lease not found" error, retry with a new lease for this writer. A
                # second such error means that the missing lease is one of the shared leases from
                # `expiry_lease`, so forget those.
                if has_failed:
                    self._context.expiry_leases.clear()
                    if unknown_outcome is None:
                        raise
                has_failed = True
                continue
            except e.TRANSIENT as error:
                if isinstance(error, e.OutcomeUnknown):
                    unknown_outcome = error
                if self._context.is_late(until) or not e.is_transient(error):
                    raise (unknown_outcome or error) from None
                self._context.pause(backoff, until)
                continue
            except e.ClientError as error:
                failure = failure_in(error.message)
                if failure is Failure.TOO_MANY_OPERATIONS and not self.has_low_limit:
                    self.has_low_limit = True
                    continue  # Some writes have a smaller form, which checks the same marker.
                if failure is Failure.NO_SPACE and (written := self._read_outcome(lease, until)):
                    return written
                if unknown_outcome is None:
                    raise
                # This attempt was rejected, but an earlier attempt may have been applied.
                raise unknown_outcome from error
            if result.succeeded:
                self._count += 1
                if self._count > 1 or not self._must_nest(once):  # See `_nested`.
                    return Written(result.revision, result.responses)
            elif self._is_current(marker := result.responses[0]):
                written = self._earlier_write(marker)
                if written is None and unknown_outcome is not None:
                    self._number += 1
                    try:
                        # An earlier attempt got no response and may still be in flight. Send an
                        # empty transaction to increment the marker key's version. If the earlier
                        # attempt arrives later, it then fails its version check.
                        self._write_with_retries(Txn(), until, self.send)
                    except e.ClientError as error:
                        raise unknown_outcome from error
                return written

    def send(self, marked: Txn, until: float) -> TransactionResult[bytes]:
        """Send one attempt of a write, which already includes the marker."""
        call = txn.transaction(self._context.raw, marked)
        if not any(isinstance(each, Get) for each in marked.then):
            call = without_responses(call)
        return self._context.once(call, until)

    def _read_outcome(self, lease: Lease, until: float) -> Written | None:
        """Return the result of the current write if it was applied. etcd applies the write that
        exceeds its quota, and then returns the same error as for the writes that it rejects."""
        # A full etcd 3.5.1 also rejects read-only transactions.
        try:
            marker = self._context.send(kv.get(self._context.raw, self._marker(lease)), until)
        except e.ClientError as error:
            raise e.OutcomeUnknown(e.NO_SPACE) from error
        return self._earlier_write(marker) if self._is_current(marker) else None

    def _marker(self, lease: Lease) -> str:
        return f"{self._below}{lease.id:x}{self._suffix}"

    def _marked(self, wanted: Txn, lease: Lease) -> Txn:
        key = self._marker(lease)
        marker = Put(key, b"%d" % self._number, lease=lease)
        then = self._nested(wanted, marker) if self._must_nest(wanted) else [*wanted.then, marker]
        when = [Key(key).version == self._count, *wanted.when]
        return Txn(when, then, [Get(key), *wanted.otherwise])

    def _must_nest(self, wanted: Txn) -> bool:
        return self.has_low_limit and any(each is self._headroom for each in wanted.then)

    def _nested(self, wanted: Txn, marker: Put) -> list[Operation]:
        """Arrange the puts, the headroom and the marker for a low `--max-txn-ops`, which limits the
        sum of the top-level operations and the longest nested branch.

        The first put stays at the top level, because a full etcd rejects only such puts. A tenant
        limit counts only the larger branch of the headroom, so the other branch must add no key. A
        session's first attempt therefore only creates the marker, with a number that no write has.
        """
        if not self._count:
            return [self._headroom, replace(marker, value=b"0")]
        first, *rest = [each for each in wanted.then if each is not self._headroom]
        pairs = [Txn([], rest[start : start + 2]) for start in range(0, len(rest), 2)]
        return [first, *pairs, replace(self._headroom, otherwise=[marker])]

    def _is_current(self, marker: KeyValue[bytes] | None) -> bool:
        """Return whether the result of a transaction that failed its conditions is final.

        The result is final if the caller's own conditions failed, or if an earlier attempt had
        already applied the transaction. It is not final, and the transaction must be resent, if the
        writer's marker key was deleted or did not have the expected version, `_count`. This method
        also updates `_count` to the marker key's actual version.
        """
        if marker is None and self._count:  # The marker was deleted with its lease.
            self._lease = None
            return False
        version = 0 if marker is None else marker.version
        is_current = version == self._count or self._earlier_write(marker) is not None
        self._count = version
        return is_current

    def _earlier_write(self, marker: KeyValue[bytes] | None) -> Written | None:
        """Return the current write's result if the marker key shows that an earlier attempt applied
        it, and None otherwise."""
        if marker is None or marker.raw_value != b"%d" % self._number:
            return None
        return Written(marker.revision, [])

    @property
    def has_marker(self) -> bool:
        """Whether the marker key exists, so that the next write does not add it."""
        return self._count > 0 and self._lease is not None

    def is_on(self, lease: Lease) -> bool:
        """Return whether `lease` is the current session lease and is not lost."""
        return self._lease is lease and not lease.lost

    def settle(self, lease: Lease, work: Callable[[float], object]) -> None:
        """Clean up keys that are attached to the session lease `lease`. Never raises ClientError.

        `work` takes a deadline, and is retried until it succeeds or the lease is lost. If it fails
        permanently, the lease is ended instead, which deletes all keys attached to it.
        """
        backoff = Backoff(self._context.io)
        while not lease.lost:
            try:
                work(self._context.until(lease.remaining() + 2 * ATTEMPT_MIN_S))
            except e.TRANSIENT:
                self._context.pause(backoff)
                continue
            except e.ClientClosed:
                pass
            except e.ClientError:
                if self._lease is lease:
                    self._lease = None
                lease.abandon()
            return

    def new_name(self, lease: Lease) -> str:
        """Return an ID for the current write that is unique across all writers.

        No other writer has both this lease and this suffix, and a writer's number only increases.
        """
        return f"{lease.id:x}{self._suffix}-{self._number}"

    def headroom(self) -> Txn:
        """Return an operation that writes nothing, but needs the space of a worker's claim and
        marker. A tenant limit admits a transaction only if all of its branches fit."""
        return self._headroom

    def write_expiring(
        self, build: Callable[[int, Lease], Txn], age_s: float, until: float
    ) -> Written | None:
        """Like `write`, but first pass `build` the ID of a lease that expires after `age_s`."""
        with suppress(e.NotFound):  # The lease was revoked, or the cluster was reset.
            return self.write(partial(build, self.expiry_lease(age_s, until)), until)
        return self.write(partial(build, self.expiry_lease(age_s, until)), until)

    def expiry_lease(self, age_s: float, until: float) -> int:
        """Return the ID of a lease for keys that should expire after `age_s` seconds.

        The lease is never renewed or revoked, so it does not depend on this process. If `age_s` is
        infinite, the keys need no lease, and the ID is 0.
        """
        if age_s == inf:
            return 0
        lease_id, good_until = self._context.expiry_leases.get(age_s, (0, 0.0))
        if self._context.io.lease_time() >= good_until:
            good_until = self._context.io.lease_time() + age_s * AGE_SHARE
            call = leases.grant(int(age_s * (1 + AGE_SHARE)) + 1)
            lease_id, _ = self._context.send(call, until)
            self._context.expiry_leases[age_s] = (lease_id, good_until)
        return lease_id

    def close(self, wait_s: float | None = None) -> None:
        """Revoke the session lease, which deletes the keys attached to it.

        During an outage, return after `wait_s` (None: the client's timeout).
        """
        self._lease = None
        ending = list(self._leases.copy())
        try:
            for lease in ending:
                lease.end(wait_s)
                self._forget(lease)
        except BaseException:
            for lease in ending:
                lease.abandon()
            raise


class _PooledWriter(Writer):
    """A writer with its own marker key, on the session lease of `owner`."""

    def __init__(self, owner: Writer, name: str, index: int) -> None:
        super().__init__(owner._context, name, owner._ttl)
        self._owner, self._headroom = owner, owner.headroom()
        self._suffix = f".{index}" if index else ""
        self._shared: Lease | None = None

    def _session(self, until: float) -> Lease:
        lease = self._lease
        if lease is None or not self._owner.is_on(lease):
            lease = self._owner.share_session(self._shared, until)
            self._count, self._lease, self._shared = 0, lease, lease
        return lease


class WriterPool:
    """Writers for concurrent transactions. They share the session lease of `owner`, which must not
    write itself. With `size=None`, the pool has as many writers as it has concurrent callers."""

    def __init__(
        self, context: RecipeContext[Any], name: str, ttl: float, size: int | None = POOL_WRITERS
    ) -> None:
        self.owner = Writer(context, name, ttl)
        self._name = name
        self._size = size
        self._writers: dict[int, Writer] = {}
        self._idle: dict[Writer, None] = {}
        self._unused: dict[Writer, None] = {}
        """The idle writers without a marker key, for which a tenant limit may have no room."""
        self._turns = count()

    @contextmanager
    def borrow(self) -> Iterator[Writer]:
        """Yield an idle writer, or else a new one. A full pool yields its writers in turn, which
        is safe because each writer sends one transaction at a time."""
        try:
            writer, _ = (self._idle or self._unused).popitem()
        except KeyError:
            index = next(self._turns) if self._size is None else next(self._turns) % self._size
            writer = self._writers.setdefault(index, _PooledWriter(self.owner, self._name, index))
        try:
            yield writer
        finally:
            self.release(writer)

    def reserve(self, writer: Writer) -> None:
        """Keep an idle writer from being borrowed until `release` is called."""
        self._idle.pop(writer, None)
        self._unused.pop(writer, None)

    def release(self, writer: Writer) -> None:
        """Let `borrow` yield `writer` again."""
        (self._idle if writer.has_marker else self._unused)[writer] = None

    def write(self, wanted: Txn, until: float) -> Written | None:
        """Call `Writer.write` on a borrowed writer."""
        with self.borrow() as writer:
            return writer.write(wanted, until)


def _let_expire(lease: Lease) -> None:
    """Stop renewing a lease. The garbage collector calls this, so it must not start a thread."""
    with suppress(RuntimeError):  # The event loop is closed.
        if not lease.is_inherited:
            lease._stop()
