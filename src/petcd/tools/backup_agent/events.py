"""Turns the responses of a watch on all keys into the rows that the cluster stored.

The events of a revision arrive in the order of their sub revisions. A fragmented response can end
in the middle of a revision, so the last revision of a fragment is held back until it is complete.
"""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

from petcd.base.buckets import Row
from petcd.client.errors import (
    COMPACTED,
    EVENTS_TOO_LARGE,
    Compacted,
    ResourceExhausted,
    Unavailable,
)
from petcd.core.mvcc.revision import TOMBSTONE, row_key, tombstone_value
from petcd.transport.grpc_status import status_message
from petcd.wire.fast.hot import encode_kv
from petcd.wire.internal import StoredLease
from petcd.wire.kv import EventType, KeyValue
from petcd.wire.watch import WatchResponse

UNKNOWN_TTL_S: Final = 60
"""The TTL that is stored for a lease that had ended before its TTL could be read."""
TTL_CACHE_S: Final = 60.0
"""A cached TTL is read again after this time, because a client can reuse the ID of a lease."""
CACHED_LEASES_MAX: Final = 100_000


class Revision(NamedTuple):
    """The rows of one revision, and the IDs of the leases that the rows refer to."""

    number: int
    rows: list[Row]
    leases: set[int]


class RevisionAssembler:
    """Collects the events of one watch into whole revisions, skipping revisions up to `after`."""

    def __init__(self, after: int) -> None:
        self._after = after
        self._open: list[Revision] = []

    def add(self, response: WatchResponse) -> list[Revision]:
        """Return the revisions that `response` completes. Raises ClientError if the watch ended."""
        if response.compact_revision:
            raise Compacted(COMPACTED)
        if response.canceled:
            reason = status_message(response.cancel_reason) or "no reason given"
            kind = ResourceExhausted if reason.startswith(EVENTS_TOO_LARGE) else Unavailable
            raise kind(f"the server canceled the watch: {reason}")
        if not response.events:
            return []
        revisions = self._open
        for event in response.events:
            kv = event.kv or KeyValue()
            if kv.mod_revision <= self._after:
                continue
            if not revisions or revisions[-1].number != kv.mod_revision:
                revisions.append(Revision(kv.mod_revision, [], set()))
            _add_row(revisions[-1], kv, is_delete=event.type == EventType.DELETE)
        self._open = [revisions.pop()] if response.fragment and revisions else []
        return revisions


def _add_row(revision: Revision, kv: KeyValue, *, is_delete: bool) -> None:
    row = row_key(revision.number, len(revision.rows))
    if is_delete:
        revision.rows.append((row + TOMBSTONE, tombstone_value(kv.key)))
        return
    value = encode_kv(kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.value, kv.lease)
    revision.rows.append((row, value))
    if kv.lease:
        revision.leases.add(kv.lease)


class LeaseRows:
    """Builds rows of the lease bucket. `granted_ttl` returns 0 for a lease that has ended."""

    def __init__(self, granted_ttl: Callable[[int], int]) -> None:
        self._granted_ttl = granted_ttl
        self._cached: dict[int, tuple[int, float]] = {}

    def row(self, lease_id: int) -> Row:
        """Return the row of a lease. Raises ClientError."""
        ttl_s, until = self._cached.get(lease_id, (UNKNOWN_TTL_S, 0.0))
        if time.monotonic() >= until:
            ttl_s = self._granted_ttl(lease_id) or ttl_s
            if len(self._cached) >= CACHED_LEASES_MAX:
                self._cached.clear()
            self._cached[lease_id] = ttl_s, time.monotonic() + TTL_CACHE_S
        key = lease_id.to_bytes(8, "big", signed=True)
        return key, StoredLease(ID=lease_id, TTL=ttl_s).encode()
