"""Plain puts that follow each other in the log, applied in one go.

A run is as long as nothing has to be decided: each of its puts has no lease and no option, finds no
lease on its key, and leaves room below the quota. Its effect is that of `Applier.apply` on one
entry after the other, wherever runs begin and end; a test holds it to that.

It does not look at alarms and users: `Applier` has no runs while they matter.
"""

from typing import Any, Final

from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.mvcc.store import Store
from petcd.raft.types import Entry
from petcd.wire.codec import DecodeError
from petcd.wire.hot import parse_internal, parse_put
from petcd.wire.hot_puts import PlainPuts

PUT_TAG: Final = 0x22  # of the field `put` of InternalRaftRequest
# Entries are known by their bytes; longer ones take more time to hash than to parse.
KNOWN_BYTES_MAX: Final = 1024
# More than a few batches have. Entries that never came are forgotten when there are so many.
KNOWN_MAX: Final = 10_000
BATCHED_BYTES_MAX: Final = 8 << 20

# (request id, key, value); of any length, so that compiled code does not take it apart and
# make it again at each step.
PlainPut = tuple[Any, ...]


class Revisions:
    """The outcome of a whole batch, under its first request id: they count up from `first`."""

    def __init__(self, first: int) -> None:
        self.first = first


class _Batch:
    """Plain puts that were proposed together; their request ids count up."""

    def __init__(self, first_id: int, payloads: list[bytes], puts: PlainPuts) -> None:
        self.first_id = first_id
        self.payloads = payloads
        self.puts = puts
        self.cost = PUT_OVERHEAD_BYTES * len(payloads) + puts.size


class PutRuns:
    """Those of one store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._known: dict[bytes, PlainPut] = {}
        self._batches: dict[bytes, _Batch] = {}  # by their first entry
        self._batched_bytes = 0

    def remember(self, data: bytes, put: PlainPut) -> None:
        """This member proposes `data`, which says `put`: it need not be parsed again."""
        if len(data) <= KNOWN_BYTES_MAX:
            if len(self._known) >= KNOWN_MAX:
                self._known.clear()
            self._known[data] = put

    def remember_batch(self, first_id: int, payloads: list[bytes], puts: PlainPuts) -> None:
        """The same for puts that are proposed together, and are likely to come so."""
        if self._batched_bytes >= BATCHED_BYTES_MAX:
            self._batches, self._batched_bytes = {}, 0
        batch = self._batches[payloads[0]] = _Batch(first_id, payloads, puts)
        self._batched_bytes += batch.cost

    def apply(
        self, entries: list[Entry], start: int, headroom_bytes: int
    ) -> tuple[list[tuple[int, object]], int]:
        """Apply the run that begins at `entries[start]`, which may be empty.

        Returns (request id, revision) of each of its puts, and the room that is left. A batch that
        this member has proposed has one outcome, `Revisions`.
        """
        known, leased = self._known, self._store.leases_by_key
        outcomes: list[tuple[int, object]] = []
        revision = self._store.revision
        keys: list[bytes] = []
        values: list[bytes] = []
        place = start
        while place < len(entries):
            entry = entries[place]
            data = entry.data
            if entry.type or not data or data[0] != PUT_TAG:
                break
            batch = self._take_batch(entries, place) if self._batches else None
            if batch is not None and batch.cost < headroom_bytes:
                count = len(batch.payloads)
                outcomes.append((batch.first_id, Revisions(revision + 1)))
                keys += batch.puts.keys
                values += batch.puts.values
                headroom_bytes -= batch.cost
                revision += count
                place += count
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
            place += 1
            outcomes.append((put[0], revision))
            keys.append(key)
            values.append(value)
        if keys:
            self._store.put_each(keys, values)
        return outcomes, headroom_bytes

    def _take_batch(self, entries: list[Entry], start: int) -> _Batch | None:
        """The one that begins at `start`, if all of it stands there and no key has a lease."""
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
