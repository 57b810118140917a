"""A distributed lock that uses the same keys as python-etcd3's lock.

A lock held through either library therefore also blocks users of the other library.
"""

import os
import time
import uuid
from collections.abc import Sequence
from types import TracebackType
from typing import Any, Protocol, Self

from petcd.compat.etcd3.etcdrpc import FilterType, LeaseKeepAliveResponse
from petcd.compat.etcd3.events import Event
from petcd.compat.etcd3.exceptions import LockTimedOut, RevisionCompactedError, WatchTimedOut
from petcd.compat.etcd3.leases import Lease
from petcd.compat.etcd3.transactions import BaseCompare, Operation, Text, Transactions

TIMEOUT_S = 10
"""How long `acquire` waits by default, and how long a `with` statement waits."""


class LockClient(Protocol):
    """The part of `Etcd3Client` that a `Lock` uses."""

    transactions: Transactions

    def get(self, key: Text) -> tuple[bytes | None, object]: ...

    def lease(self, ttl: int) -> Lease: ...

    def transaction(
        self,
        compare: Sequence[BaseCompare],
        success: Sequence[Operation],
        failure: Sequence[Operation],
    ) -> tuple[bool, list[Any]]: ...

    def watch_once(self, key: Text, timeout: float | None, **kwargs: Any) -> Event: ...


class Lock:
    """A distributed lock that expires after `ttl` seconds unless it is refreshed.

    Create it with `Etcd3Client.lock`. A `with` statement waits up to 10 seconds for the lock and
    then raises `LockTimedOut`, whereas python-etcd3 would run the block without the lock. A forked
    child that leaves its parent's `with` block does not release the lock.

    Args:
        name: The lock's name. Its key is `/locks/` followed by the name.
        ttl: Lease TTL in seconds.
        etcd_client: The `Etcd3Client` to use. A subclass can set it as a class attribute instead.

    Example:
        ```python
        lock = etcd.lock("reports", ttl=20)
        if lock.acquire(timeout=5):
            try:
                lock.refresh()
            finally:
                lock.release()
        ```
    """

    lock_prefix = "/locks/"
    etcd_client: LockClient

    def __init__(self, name: str, ttl: int = 60, etcd_client: LockClient | None = None) -> None:
        self.name = name
        self.ttl = ttl
        if etcd_client is not None:
            self.etcd_client = etcd_client
        self.key = self.lock_prefix + name
        self.lease: Lease | None = None
        # 122 random bits. A time-based UUID can repeat in containers that share a MAC address.
        self.uuid = uuid.uuid4().bytes
        self._acquired_in_process = 0

    def acquire(self, timeout: float | None = TIMEOUT_S) -> bool:
        """Wait until the lock is acquired.

        Args:
            timeout: Seconds to wait. 0 tries once, and `None` waits forever.

        Returns:
            `True` if the lock was acquired, `False` if the timeout expired first.
        """
        until = None if timeout is None else time.monotonic() + timeout
        while True:
            lease = self.etcd_client.lease(self.ttl)
            held_at = self._taken(lease)
            if not held_at:
                self.lease, self._acquired_in_process = lease, os.getpid()
                return True
            lease.revoke()
            if not self._wait(held_at, until):
                return False

    def _taken(self, lease: Lease) -> int:
        """Try to create the lock key, and return 0 on success.

        If another client holds the lock, return the store's revision at the time of this attempt.
        """
        build = self.etcd_client.transactions
        claim = build.put(self.key, self.uuid, lease=lease)
        free, responses = self._write_if(build.create(self.key) == 0, claim, build.get(self.key))
        if free:
            return 0
        _, holder = responses[0][0]
        # The caller watches for the key's deletion from this revision on. Use the store's current
        # revision, because the revision at which the key was written may have been compacted.
        revision: int = holder.response_header.revision
        return revision

    def _write_if(
        self, condition: BaseCompare, write: Operation, *otherwise: Operation
    ) -> tuple[bool, list[Any]]:
        """Run `write` if `condition` holds. Return whether it held, and the responses."""
        return self.etcd_client.transaction(
            compare=[condition], success=[write], failure=list(otherwise)
        )

    def _wait(self, held_at: int, until: float | None) -> bool:
        """Wait until the lock may be free. Return False if the deadline passes first."""
        timeout = None if until is None else until - time.monotonic()
        if timeout is not None and timeout <= 0:
            return False
        try:
            self.etcd_client.watch_once(
                self.key,
                timeout,
                start_revision=held_at + 1,
                filters=[FilterType.NOPUT],
            )
        except WatchTimedOut:  # Also if the watch was not created in time, or the client closed.
            return until is None or time.monotonic() < until
        except RevisionCompactedError:
            pass  # The deletion may have been compacted, so try the lock again.
        return True

    def release(self) -> bool:
        """Release the lock.

        Returns:
            `True` if the lock was released, `False` if this object no longer held it.
        """
        build = self.etcd_client.transactions
        is_ours = build.value(self.key) == self.uuid
        return self._write_if(is_ours, build.delete(self.key))[0]

    def refresh(self) -> list[LeaseKeepAliveResponse]:
        """Renew the lock's lease, so that the lock is held for another `ttl` seconds.

        Returns:
            A list with one `LeaseKeepAliveResponse`. Its `TTL` is 0 if the lease has expired.

        Raises:
            ValueError: The lock has never been acquired.
        """
        if self.lease is None:
            raise ValueError("No lease associated with this lock - have you acquired the lock yet?")
        return self.lease.refresh()

    def is_acquired(self) -> bool:
        """Ask the server whether this object currently holds the lock."""
        return self.etcd_client.get(self.key)[0] == self.uuid

    def __enter__(self) -> Self:
        if not self.acquire(TIMEOUT_S):
            raise LockTimedOut(
                f"lock {self.name!r} was not acquired within {TIMEOUT_S} s, because another client "
                "holds it; call acquire(timeout=...) to wait longer"
            )
        self._acquired_in_process = os.getpid()  # A subclass may have replaced `acquire`.
        return self

    def __exit__(
        self,
        exception_type: type[BaseException] | None,
        exception_value: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._acquired_in_process == os.getpid():
            self.release()
