"""A lock at the key that python-etcd3 uses, so that programs of both exclude each other."""

from __future__ import annotations

import time
import uuid
from collections.abc import Sequence
from types import TracebackType
from typing import Any, Protocol, Self

from petcd.compat.etcd3.events import Event
from petcd.compat.etcd3.exceptions import WatchTimedOut
from petcd.compat.etcd3.leases import Lease
from petcd.compat.etcd3.transactions import BaseCompare, Operation, Text, Transactions
from petcd.wire.lease import LeaseKeepAliveResponse
from petcd.wire.watch import FilterType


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
    """Held by one at a time, for `ttl` seconds unless it is refreshed.

    ```
    with etcd.lock("name", ttl=20) as lock:
        lock.refresh()
    ```
    """

    lock_prefix = "/locks/"

    def __init__(self, name: str, ttl: int = 60, *, etcd_client: LockClient) -> None:
        self.name = name
        self.ttl = ttl
        self.etcd_client = etcd_client
        self.key = self.lock_prefix + name
        self.lease: Lease | None = None
        self.uuid = uuid.uuid1().bytes

    def acquire(self, timeout: float | None = 10) -> bool:
        """Wait for it; False when it is not free within `timeout` seconds, None for ever."""
        until = None if timeout is None else time.monotonic() + timeout
        while True:
            lease = self.etcd_client.lease(self.ttl)
            held_at = self._taken(lease)
            if not held_at:
                self.lease = lease
                return True
            lease.revoke()
            left = None if until is None else until - time.monotonic()
            if (left is not None and left <= 0) or not self._freed(held_at, left):
                return False

    def _taken(self, lease: Lease) -> int:
        """0 when it is ours now, else a revision at which somebody holds it."""
        operations = self.etcd_client.transactions
        free, responses = self.etcd_client.transaction(
            compare=[operations.create(self.key) == 0],
            success=[operations.put(self.key, self.uuid, lease=lease)],
            failure=[operations.get(self.key)],
        )
        if free:
            return 0
        _, holder = responses[0][0]
        revision: int = holder.response_header.revision  # the holder's own may be compacted
        return revision

    def _freed(self, held_at: int, timeout: float | None) -> bool:
        try:
            self.etcd_client.watch_once(
                self.key,
                timeout,
                start_revision=held_at + 1,
                filters=[FilterType.NOPUT],
            )
        except WatchTimedOut:
            return False
        return True

    def release(self) -> bool:
        """Let others have it; False when it was not ours any more."""
        operations = self.etcd_client.transactions
        was_ours, _ = self.etcd_client.transaction(
            compare=[operations.value(self.key) == self.uuid],
            success=[operations.delete(self.key)],
            failure=[],
        )
        return was_ours

    def refresh(self) -> list[LeaseKeepAliveResponse]:
        """Hold it for `ttl` more seconds. Raises ValueError unless it was acquired."""
        if self.lease is None:
            raise ValueError("No lease associated with this lock - have you acquired the lock yet?")
        return self.lease.refresh()

    def is_acquired(self) -> bool:
        """Whether this very lock is held, as the cluster knows it."""
        holder, _ = self.etcd_client.get(self.key)
        return holder == self.uuid

    def __enter__(self) -> Self:
        self.acquire()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.release()
