# Generated from petcd/client/aio/recipes/writer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Writes transactions that happen once each, however often they have to be sent.

    NAME/writers/<lease in hex>  ->  the number of the last write

Each transaction also puts this key, and demands that it was put as often as the writer knows. So
one whose answer was lost can be sent again: if it had happened the key tells, and a request that
arrives late changes nothing any more. The key goes with a lease, the writer's session, when its
program ends.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from math import inf
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.blocking.leases import Lease
from petcd.client.blocking.recipes.context import PAUSE_S, TRANSIENT_ERRORS, RecipeContext
from petcd.client.requests import leases, txn
from petcd.client.results import TransactionResult
from petcd.client.transactions import Get, Key, Put, Txn

AGE_SHARE = 0.1
"""Keys that are to go by their age share a lease for this part of it, and so live longer by it."""


class Written(NamedTuple):
    """A write at a revision; no `responses` when its answer was lost."""

    revision: int
    responses: list[Any]


class Writer:
    """See the module. Tasks and threads may share it: they write one after the other."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: int) -> None:
        self._context = context
        self._below = f"{name}/writers/"
        self._ttl = ttl
        self._busy = context.io.lock()
        self._lease: Lease | None = None
        self._process = 0
        """That of the session: a child has one of its own."""
        self._count = 0
        """How often the key of this lease was put."""
        self._number = 0

    def _session(self, until: float) -> Lease:
        """The lease of this writer, a new one when the last was lost."""
        if self._lease is None or self._lease.lost or self._process != os.getpid():
            self._lease, self._process = None, os.getpid()
            self._lease, self._count = self._context.lease(self._ttl, None, until), 0
        return self._lease

    def write(self, wanted: Txn | Callable[[Lease], Txn], until: float = inf) -> Written | None:
        """Do it once, or what it says for a session; None when its conditions do not hold. Raises
        OutcomeUnknown when time or the session ended before the outcome was known."""
        if not self._busy.acquire(self._context.finite(until)):
            raise e.DeadlineExceeded("others are writing", local=True)
        try:
            self._number += 1
            return self._write_with_retries(wanted, until)
        finally:
            self._busy.release()

    def _write_with_retries(
        self, wanted: Txn | Callable[[Lease], Txn], until: float
    ) -> Written | None:
        unknown_outcome: e.ClientError | None = None
        has_failed = False
        while True:
            if unknown_outcome is None:
                lease = self._session(until)
            elif self._lease is not lease or lease.lost:
                raise unknown_outcome
            try:
                once = wanted if isinstance(wanted, Txn) else wanted(lease)
                result = self._context.once(self._call(once, lease), until)
            except e.NotFound:  # a lease: this one did not happen
                self._lease = None
                if has_failed:  # so it was another one, for keys that are to last
                    self._context.expiry_leases.clear()
                    if unknown_outcome is None:
                        raise
                has_failed = True
                continue
            except TRANSIENT_ERRORS as error:
                if isinstance(error, e.OutcomeUnknown):
                    unknown_outcome = error
                if self._context.is_late(until):
                    raise (unknown_outcome or error) from None
                self._context.io.sleep(PAUSE_S)
                continue
            except e.ClientError as error:
                if unknown_outcome is None:
                    raise
                # This attempt was rejected, but an earlier attempt may have been applied.
                raise unknown_outcome from error
            if result.succeeded:
                self._count += 1
                return Written(result.revision, result.responses)
            if self._is_current(result):
                written = self._earlier_write(result)
                if written is None and unknown_outcome is not None:
                    self._number += 1
                    try:
                        self._write_with_retries(
                            Txn(), until
                        )  # the one that was lost can come no more
                    except e.ClientError as error:
                        raise unknown_outcome from error
                return written

    def _call(self, wanted: Txn, lease: Lease) -> Any:
        key = f"{self._below}{lease.id:x}"
        marker = Put(key, b"%d" % self._number, lease=lease)
        once = Txn(
            [Key(key).version == self._count, *wanted.when], [*wanted.then, marker], [Get(key)]
        )
        return txn.transaction(self._context.raw, once)

    def _is_current(self, result: TransactionResult[bytes]) -> bool:
        """Whether the count was right, or this write is why it was not; otherwise it is now."""
        marker = result.responses[0]
        if marker is None and self._count:  # gone with its lease
            self._lease = None
            return False
        version = 0 if marker is None else marker.version
        is_current = version == self._count or marker.raw_value == b"%d" % self._number
        self._count = version
        return is_current

    def _earlier_write(self, result: TransactionResult[bytes]) -> Written | None:
        """The write as it happened at an earlier try, if it did."""
        marker = result.responses[0]
        if marker is None or marker.raw_value != b"%d" % self._number:
            return None
        return Written(marker.revision, [])

    def is_on(self, lease: Lease) -> bool:
        """Whether this is the lease of the session, which goes on."""
        return self._lease is lease and not lease.lost

    def undo(self, lease: Lease, undoing: Txn) -> None:
        """Take back a write of a session that nobody waits for any more. If it is still under way
        it can come no more behind this one."""
        try:
            if self.is_on(lease):
                self.write(Txn([], [undoing]))
        except e.ClientClosed:
            pass
        except e.ClientError:  # refused: it goes with the session
            if self._lease is lease:
                self._lease = None
            lease.stop()

    def new_name(self, lease: Lease) -> str:
        """Something that no other write calls anything, for the one that is being made."""
        return f"{lease.id:x}-{self._number}"

    def expiry_lease(self, age_s: int, until: float = inf) -> int:
        """The ID of a lease for keys that are to go at this age, whoever lives then."""
        lease_id, good_until = self._context.expiry_leases.get(age_s, (0, 0.0))
        if self._context.io.now() >= good_until:
            good_until = self._context.io.now() + age_s * AGE_SHARE
            call = leases.grant(int(age_s * (1 + AGE_SHARE)) + 1)
            lease_id, _ = self._context.send(call, until)
            self._context.expiry_leases[age_s] = (lease_id, good_until)
        return lease_id

    def close(self) -> None:
        """End the session, and what goes with its lease."""
        lease, self._lease = self._lease, None
        if lease is not None and self._process == os.getpid():
            self._context.revoke(lease)
