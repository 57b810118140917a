"""Applies consecutive plain puts (puts without a lease or options) in the Raft log in bulk.

Such a sequence is called a run. A run ends before the first entry that is not a plain put,
overwrites a key that has a lease, or would reach the quota. Applying a run has the same effect as
calling `Applier.apply` on each entry, so members get the same data even if they split the log into
different runs. A test verifies this.

Alarms and permissions are not checked here. `Applier` uses runs only when no alarm is active and
authentication is disabled.
"""

from typing import Any, Final

from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.mvcc.store import Store
from petcd.raft.types import Entry
from petcd.wire.codec import DecodeError
from petcd.wire.hot import parse_internal, parse_put
from petcd.wire.hot_puts import PlainPuts

PUT_TAG: Final = 0x22  # Protobuf tag of InternalRaftRequest.put.
# The cache of parsed puts is keyed by the entry's bytes. Entries longer than this take more time to
# hash than to parse, so they are not cached.
KNOWN_BYTES_MAX: Final = 1024
# Parsed puts are cached from proposal until apply, in two caches. These constants limit the number
# of puts in the cache of single puts, and the bytes in the cache of batches. Each limit is enough
# for several batches of proposals. A full cache is cleared, so proposals that are never committed
# do not accumulate.
KNOWN_MAX: Final = 10_000
BATCHED_BYTES_MAX: Final = 8 << 20

# A parsed put that has no lease or options: (request ID, key, value). The tuple is typed as
# variable-length so that the mypyc compiler does not unpack and rebuild it whenever it is passed
# on.
PlainPut = tuple[Any, ...]


class Revisions:
    """The outcome of a batch of puts, which got consecutive revisions starting at `first`.

    The puts do not get individual outcomes. One `Revisions` object is returned for the whole batch,
    under the request ID of the batch's first put.
    """

    def __init__(self, first: int) -> None:
        self.first = first


class _Batch:
    """Puts without a lease or options that were proposed together, with consecutive request IDs."""

    def __init__(self, first_id: int, payloads: list[bytes], puts: PlainPuts) -> None:
        self.first_id = first_id
        self.payloads = payloads
        self.puts = puts
        self.cost = PUT_OVERHEAD_BYTES * len(payloads) + puts.size


class PutRuns:
    """Applies a sequence of consecutive put entries from the Raft log to the store in one
    operation.

    Only puts without a lease and without options such as `prev_kv` are applied this way.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._known: dict[bytes, PlainPut] = {}
        # Cached batches of proposed puts, keyed by the data of each batch's first Raft entry.
        self._batches: dict[bytes, _Batch] = {}
        self._batched_bytes = 0

    def remember(self, data: bytes, put: PlainPut) -> None:
        """Cache `put`, the parsed form of the proposal `data`, to avoid parsing it on apply."""
        if len(data) <= KNOWN_BYTES_MAX:
            if len(self._known) >= KNOWN_MAX:
                self._known.clear()
            self._known[data] = put

    def remember_batch(self, first_id: int, payloads: list[bytes], puts: PlainPuts) -> None:
        """Cache puts that are proposed together, since they are likely to be committed together."""
        if self._batched_bytes >= BATCHED_BYTES_MAX:
            self._batches, self._batched_bytes = {}, 0
        batch = self._batches[payloads[0]] = _Batch(first_id, payloads, puts)
        self._batched_bytes += batch.cost

    def apply(
        self, entries: list[Entry], start: int, headroom_bytes: int
    ) -> tuple[list[tuple[int, object]], int]:
        """Apply consecutive puts without a lease or options, starting at `entries[start]`.

        Returns a list of (request ID, revision), one for each put, and the bytes that remain under
        the quota. The list is empty if no put was applied. Puts that this member proposed as one
        batch share a single list item, which holds a `Revisions` object in place of the revision.
        """
        known, leased = self._known, self._store.leases_by_key
        outcomes: list[tuple[int, object]] = []
        revision = self._store.revision
        keys: list[bytes] = []
        values: list[bytes] = []
        position = start
        while position < len(entries):
            entry = entries[position]
            data = entry.data
            if entry.type or not data or data[0] != PUT_TAG:
                break
            batch = self._take_batch(entries, position) if self._batches else None
            if batch is not None and batch.cost < headroom_bytes:
                count = len(batch.payloads)
                outcomes.append((batch.first_id, Revisions(revision + 1)))
                keys += batch.puts.keys
                values += batch.puts.values
                headroom_bytes -= batch.cost
                revision += count
                position += count
                continue
            put = known.pop(data, None) if known else None
            if put is None:
                put = _plain_put(data)
                if put is None:
                    break
            key: bytes = put[1]
            value: bytes = put[2]
            cost = PUT_OVERHEAD_BYTES + len(key) + len(value)
            if cost >= headroom_bytes or key in leased:
                break
            headroom_bytes -= cost
            revision += 1
            position += 1
            outcomes.append((put[0], revision))
            keys.append(key)
            values.append(value)
        if keys:
            self._store.put_each(keys, values)
        return outcomes, headroom_bytes

    def _take_batch(self, entries: list[Entry], start: int) -> _Batch | None:
        """Remove the batch of puts that begins at `entries[start]` from the cache, and return it.

        Returns None if no such batch is cached, if the log does not contain all of the batch's puts
        consecutively, or if one of the batch's keys has a lease.
        """
        batch = self._batches.pop(entries[start].data, None)
        if batch is None:
            return None
        keys, leased = batch.puts.keys, self._store.leases_by_key
        self._batched_bytes -= batch.cost
        found = [entry.data for entry in entries[start : start + len(keys)] if not entry.type]
        is_plain = not leased or leased.keys().isdisjoint(keys)
        return batch if is_plain and found == batch.payloads else None


def _plain_put(data: bytes) -> PlainPut | None:
    try:
        request_id, field_number, body = parse_internal(data)
        if field_number != PUT_TAG >> 3:
            return None
        key, value, lease, prev_kv, ignore_value, ignore_lease = parse_put(body)
    except DecodeError:
        return None
    if lease or prev_kv or ignore_value or ignore_lease:
        return None
    return request_id, key, value
