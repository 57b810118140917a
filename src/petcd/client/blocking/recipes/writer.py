# Generated from petcd/client/aio/recipes/writer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Idempotent transactions, which take effect once no matter how often they are retried.

Each `Writer` numbers its transactions and has a marker key:

    NAME/writers/<lease in hex>  ->  the sequence number of the last write

Each transaction stores its sequence number in the marker key, which increments the key's version.
The transaction is applied only if that version is still what the writer expects: the number of
writes that the writer knows were applied. A transaction whose response was lost can therefore be
resent: the marker key's value shows whether the first attempt was applied, and a delayed duplicate
fails the version comparison. The marker key is attached to a lease that the writer keeps alive (its
session lease), so the key is deleted after the process exits.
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
"""How long a shared expiry lease is reused, as a fraction of the keys' maximum age.

Keys that must be deleted after a maximum age are attached to a shared lease. With a maximum age of
100 s, all keys written in the first 10 s after the lease was granted use that lease, and later keys
get a new lease. A key can therefore outlive its maximum age by up to this fraction.
"""


class Written(NamedTuple):
    """The result of an applied transaction.

    `responses` is empty if the server's response was lost and only a retry revealed that the
    transaction had been applied.
    """

    revision: int
    responses: list[Any]


class Writer:
    """Sends transactions so that each takes effect at most once, even if it is retried. Tasks or
    threads may share a `Writer`, which then sends their transactions one at a time."""

    def __init__(self, context: RecipeContext[Any], name: str, ttl: int) -> None:
        self._context = context
        self._below = f"{name}/writers/"
        self._ttl = ttl
        self._busy = context.io.lock()
        self._lease: Lease | None = None
        self._process = 0
        """The PID of the process that granted `_lease`. A forked child grants its own lease."""
        self._count = 0
        """The expected version of the marker key, which every transaction checks and rewrites."""
        self._number = 0

    def _session(self, until: float) -> Lease:
        """Return the session lease, granting a new one if the previous one was lost."""
        if self._lease is None or self._lease.lost or self._process != os.getpid():
            self._lease, self._process = None, os.getpid()
            self._lease, self._count = self._context.lease(self._ttl, None, until), 0
        return self._lease

    def write(self, wanted: Txn | Callable[[Lease], Txn], until: float = inf) -> Written | None:
        """Apply a transaction at most once, despite retries. Return None if its conditions fail.

        `wanted` is the transaction, or a function that builds it from the writer's session lease.
        Raises OutcomeUnknown if the deadline passes or that lease is lost before the outcome is
        known.
        """
        if not self._busy.acquire(self._context.finite(until)):
            raise e.DeadlineExceeded("waiting for an earlier write on this object", local=True)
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
                        # An earlier attempt got no response and may still be in flight. Send an
                        # empty transaction to increment the marker key's version. If the earlier
                        # attempt arrives later, it then fails its version check.
                        self._write_with_retries(Txn(), until)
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
        """Return whether the result of a transaction that failed its conditions is final.

        The result is final if the caller's own conditions failed, or if an earlier attempt had
        already applied the transaction. It is not final, and the transaction must be resent, if the
        writer's marker key was deleted or did not have the expected version, `_count`. This method
        also updates `_count` to the marker key's actual version.
        """
        marker = result.responses[0]
        if marker is None and self._count:  # The marker was deleted with its lease.
            self._lease = None
            return False
        version = 0 if marker is None else marker.version
        is_current = version == self._count or marker.raw_value == b"%d" % self._number
        self._count = version
        return is_current

    def _earlier_write(self, result: TransactionResult[bytes]) -> Written | None:
        """Return the current write's result if the marker key shows that an earlier attempt applied
        it, and None otherwise."""
        marker = result.responses[0]
        if marker is None or marker.raw_value != b"%d" % self._number:
            return None
        return Written(marker.revision, [])

    def is_on(self, lease: Lease) -> bool:
        """Return whether `lease` is the current session lease and is not lost."""
        return self._lease is lease and not lease.lost

    def undo(self, lease: Lease, undoing: Txn) -> None:
        """Undo a write that its caller has abandoned, by running the transaction `undoing`. `lease`
        is the writer's lease that was used for that write.

        Every write is conditional on the version of the writer's marker key. The undo increments
        that version, so the original write fails its comparison if it arrives later.
        """
        try:
            if self.is_on(lease):
                self.write(Txn([], [undoing]))
        except e.ClientClosed:
            pass
        # The undo failed. Stop renewing the lease instead: when it expires, the keys attached to it
        # are deleted.
        except e.ClientError:
            if self._lease is lease:
                self._lease = None
            lease.stop()

    def new_name(self, lease: Lease) -> str:
        """Return an ID for the current write that is unique across all writers."""
        return f"{lease.id:x}-{self._number}"

    def expiry_lease(self, age_s: int, until: float = inf) -> int:
        """Return the ID of a lease for keys that should expire after `age_s` seconds.

        The lease is never renewed or revoked, so it does not depend on this process.
        """
        lease_id, good_until = self._context.expiry_leases.get(age_s, (0, 0.0))
        if self._context.io.now() >= good_until:
            good_until = self._context.io.now() + age_s * AGE_SHARE
            call = leases.grant(int(age_s * (1 + AGE_SHARE)) + 1)
            lease_id, _ = self._context.send(call, until)
            self._context.expiry_leases[age_s] = (lease_id, good_until)
        return lease_id

    def close(self) -> None:
        """Revoke the session lease, which deletes the keys attached to it."""
        lease, self._lease = self._lease, None
        if lease is not None and self._process == os.getpid():
            self._context.revoke(lease)
