"""Range requests: selects, filters and sorts the keys, and reads large ranges incrementally.

======================  ===================================================================
request                 strategy
======================  ===================================================================
one key                 one index lookup and one row
current revision        count by rank difference; take the keys from the sorted list
... sorted or filtered  scan the candidates (see `walk`); read rows only for the result
a recent revision       current keys, minus those created since, plus those deleted since
any other revision      look up every live or deleted key of the range at that revision
======================  ===================================================================

``range_steps`` is a generator that returns the result. It yields after every ``STEP_KEYS`` keys (1
to 2 ms of work), or after fewer keys if the values are large. Keys may be written, deleted or
compacted while the generator is paused. The result is still consistent, because:

1. The revision R is fixed before the first yield and stays pinned until the end, so compaction does
   not remove the index records or rows that R needs.
2. Rows are immutable, and each key's (main, sub) comes from an index lookup at R, whose result does
   not change while R is pinned.
3. The scan resumes after the last key it saw, and covers the index's lists of both live and deleted
   keys. A key that exists at R stays in one of those two lists until R is unpinned.

A generator that is closed before the end releases its pin.

Limit, filter and sort are applied in the same order as in etcd. With a sort order or a filter, the
limit applies to the filtered and sorted result. With a sort target but no sort order or filter,
only the first ``limit + 1`` keys in key order are sorted, and the result is then truncated to
``limit``. Ties stay in key order (etcd leaves their order unspecified).

Linearizability, permissions, request validation (``validation``) and response headers are handled
elsewhere.

Source: etcd's server/etcdserver/apply.go (Range) and server/mvcc/kvstore_txn.go (rangeKeys).
"""

from array import array
from collections.abc import Generator, Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Final

from petcd.base import steps
from petcd.base.steps import finish
from petcd.base.untracked import untracked
from petcd.core.mvcc.entry import Entry
from petcd.core.mvcc.errors import Compacted, FutureRevision
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.revision import KEY_BUCKET, SUB_END, row_key
from petcd.core.mvcc.turnover import CreatedAndDeleted
from petcd.core.mvcc.validation import has_filters
from petcd.core.mvcc.value_order import sort_by_value
from petcd.core.mvcc.walk import (
    current_rows,
    entries_at,
    next_keys,
    walk,
    walk_candidates,
)
from petcd.wire.fast.hot import decode_kv_meta, encode_kv, kv_value, kv_without_value
from petcd.wire.kv import RangeRequest, SortOrder, SortTarget
from petcd.wire.varint import uvarint

# The memory that sorting or filtering holds for each selected key.
_PICKED_BYTES: Final = 20
# A range with at most this many keys is sorted or filtered without skipping any blocks.
FEW_KEYS = 32
# The protobuf tag of RangeResponse.kvs.
RANGE_KVS: Final = b"\x12"


class RangeResult:
    """The result of a range request.

    Attributes:
        kvs: The encoded KeyValues, one per element. If the caller passed ``framed=True``, each
            element instead holds several KeyValues, each prefixed with its protobuf tag and length,
            so that the elements can be copied directly into a RangeResponse.
        more: Whether the limit truncated the result.
        count: The number of keys in the whole range.
        revision: The store's current revision.
    """

    __slots__ = ("count", "kvs", "more", "revision")

    def __init__(self, kvs: list[bytes], more: bool, count: int, revision: int) -> None:
        self.kvs = kvs
        self.more = more
        self.count = count
        self.revision = revision

    def __repr__(self) -> str:
        tail = f"more={self.more}, count={self.count}, revision={self.revision}"
        return f"RangeResult({len(self.kvs)} kvs, {tail})"


Steps = Generator[None, None, RangeResult]

# The position in an index entry of the number that each numeric sort target sorts by.
_RANK_FIELDS: Final[dict[int, int]] = {
    SortTarget.CREATE: 0,
    SortTarget.VERSION: 1,
    SortTarget.MOD: 2,
}


def resolve_revision(requested: int, current: int, compacted: int) -> int:
    """Return the revision to read at. Raises FutureRevision or Compacted if it is unavailable."""
    if requested > current:
        raise FutureRevision(requested, current)
    revision = requested if requested > 0 else current
    if revision < compacted:
        raise Compacted(requested, compacted)
    return revision


def open_end(range_end: bytes) -> bytes:
    r"""Convert a request's range end for the index: ``\0`` (no upper bound) becomes empty."""
    return b"" if range_end == b"\0" else range_end


def range_now(space: KeySpace, request: RangeRequest, current: int) -> RangeResult:
    """Read a whole range without yielding. ``current`` is treated as the store's revision."""
    return finish(range_steps(space, request, current, False))


def range_steps(space: KeySpace, request: RangeRequest, current: int, framed: bool) -> Steps:
    """Read a range in steps. FutureRevision or Compacted is raised before the first yield."""
    revision = resolve_revision(request.revision, current, space.compact_revision)
    space.pin(revision)
    try:
        return (yield from pinned_range_steps(space, request, revision, current, framed))
    finally:
        space.unpin(revision)


def steps_within_revision(
    space: KeySpace, request: RangeRequest, revision: int, sub_end: int, tag: bytes
) -> Steps:
    """Read a range as it was before the change (revision, sub_end), in steps.

    Each KeyValue is prefixed with ``tag`` and its length. The caller must protect the state before
    ``revision`` from compaction until the read ends.
    """
    return _Reader(space, request, revision, revision, tag, sub_end).steps()


def pinned_range_steps(
    space: KeySpace, request: RangeRequest, revision: int, current: int, framed: bool
) -> Steps:
    """Read a range at ``revision`` in steps.

    The caller must have checked that ``revision`` is readable, and must protect it from compaction
    with ``space.pin`` until the read ends.
    """
    return _Reader(space, request, revision, current, RANGE_KVS if framed else b"").steps()


def kv_from_memory(space: KeySpace, entry: Entry) -> bytes:
    """Encode an index entry as a KeyValue without a value, without reading the backend.

    Returns b"" if the entry is not the key's current version, because the index then lacks some
    fields.
    """
    create, version, main, _, key = entry
    if not space.is_current(entry):
        return b""
    return encode_kv(key, create, main, version, b"", space.lease_of.get(key) or 0)


class _Reader:
    """Executes one range request.

    ``_kvs`` collects the encoded result, and ``_read`` counts the KeyValues in it. For a read at
    the latest revision, the constructor sets ``_count`` to the number of keys in the range. For an
    older revision or a single key, ``_count`` is -1. Once the range is counted,
    ``_hidden`` is the number of its keys that are hidden from v3 clients, which ``_count`` omits.
    """

    __slots__ = (
        "_count",
        "_current",
        "_filtered",
        "_hidden",
        "_kvs",
        "_read",
        "_request",
        "_revision",
        "_space",
        "_sub_end",
        "_tag",
    )

    def __init__(
        self,
        space: KeySpace,
        request: RangeRequest,
        revision: int,
        current: int,
        tag: bytes,
        sub_end: int = SUB_END,
    ) -> None:
        """`tag` is the protobuf tag to write, with a length, before each KeyValue in the result.

        If `tag` is empty, the KeyValues get no tag or length. The read sees only those changes of
        `revision` whose sub revision is below `sub_end`.
        """
        self._space = space
        self._request = request
        self._revision = revision
        self._sub_end = sub_end
        self._current = current
        self._tag = tag
        self._filtered = has_filters(request)
        self._kvs: list[bytes] = []
        self._read = 0  # the number of KeyValues in _kvs
        self._count = -1
        self._hidden = 0
        if request.range_end and self._is_newest():
            self._count_keys(0)

    def _count_keys(self, removed: int) -> None:
        """Count the range, which has lost ``removed`` keys on balance since the read's revision."""
        space, start, end = self._space, self._request.key, open_end(self._request.range_end)
        self._hidden = space.hidden.count(start, end) if space.hidden.revisions else 0
        self._count = space.index.count(start, end) + removed - self._hidden

    def _is_newest(self) -> bool:
        """Return whether the read is at the store's latest revision.

        Such a read can use the index's list of current keys and needs no history.
        """
        return self._space.is_newest(self._revision, self._sub_end)

    def _result(self, more: bool, count: int) -> RangeResult:
        return RangeResult(self._kvs, more, count, self._current)

    def steps(self) -> Steps:
        """Choose the cheapest read strategy (listed in the module docstring) and run it."""
        request = self._request
        if not request.range_end:
            return self._one_key()
        is_large = self._count < 0 and self._has_many_keys()
        changed = self._count_by_turnover() if is_large else None
        count = self._count
        if count >= 0 and request.count_only:
            return self._result(False, count)
        is_ranked = request.sort_target in _RANK_FIELDS and request.sort_order != SortOrder.NONE
        if is_ranked and 0 <= count <= FEW_KEYS and not self._hidden and self._is_newest():
            entries = self._sorted_entries()
            yield from self._emit(entries[: request.limit] if request.limit > 0 else entries)
            return self._result(0 < request.limit < len(entries), count)
        if count < 0 or request.sort_target != SortTarget.KEY or self._filtered:
            return (yield from self._by_walk())
        wanted = min(request.limit, count) if request.limit > 0 else count
        is_ascending = request.sort_order != SortOrder.DESCEND
        is_page = wanted + self._hidden <= steps.STEP_KEYS and (
            changed is not None or self._is_newest()
        )
        if is_page and not (is_ascending and self._needs_only_current_rows()):
            yield from self._emit(self._page(wanted, changed))
        elif is_ascending:
            yield from self._in_key_order(wanted)
        else:
            return (yield from self._by_walk())
        return self._result(wanted < count, count)

    def _sorted_entries(self) -> list[Entry]:
        """Filter and sort a few current keys, such as the waiters for a lock, in one step."""
        request = self._request
        keys = self._space.index.ordered.first(request.key, b"", self._count)
        entries = [entry for entry in self._entries(keys) if self._passes(entry)]
        rank = itemgetter(_RANK_FIELDS[request.sort_target])
        entries.sort(key=rank, reverse=request.sort_order == SortOrder.DESCEND)
        return entries

    def _has_many_keys(self) -> bool:
        """Whether a walk needs more than one step, and so more than a scan of the turnover."""
        index, start, end = self._space.index, self._request.key, open_end(self._request.range_end)
        return (
            index.count(start, end) + len(index.dead.first(start, end, steps.STEP_KEYS))
            >= steps.STEP_KEYS
        )

    def _count_by_turnover(self) -> CreatedAndDeleted | None:
        """Count the range at a recent revision, and return its keys created and deleted since.

        Returns None if ``index.turnover`` does not reach back to the revision, or if other keys
        were hidden from v3 clients then.
        """
        request, space = self._request, self._space
        if self._sub_end != SUB_END or space.hidden.changed > self._revision:
            return None
        changed = space.index.turnover.since(
            self._revision, request.key, open_end(request.range_end)
        )
        if changed is not None:
            self._count_keys(len(changed[1]) - len(changed[0]))
        return changed

    def _entries(self, keys: list[bytes]) -> list[Entry]:
        return entries_at(self._space, keys, self._revision, self._sub_end)

    def _one_key(self) -> RangeResult:
        request, space = self._request, self._space
        entries = self._entries([request.key])
        hidden = space.hidden
        if not entries or (hidden.revisions and hidden.has(request.key, entries[0][2])):
            return self._result(False, 0)
        if request.count_only:
            return self._result(False, 1)
        entry = entries[0]
        kv = kv_from_memory(space, entry) if request.keys_only else b""
        if not kv:
            kv = space.row(entry[2], entry[3])
            if request.keys_only:
                kv = kv_without_value(kv)
        if not self._filtered or self._passes(_completed(entry, kv)):
            self._append([kv])
        return self._result(False, 1)

    def _page(self, wanted: int, changed: CreatedAndDeleted | None) -> list[Entry]:
        """Return the entries of the range's first ``wanted`` keys, in the request's key order.

        The keys are the current keys, minus those created since, plus those deleted since.
        """
        request, index = self._request, self._space.index
        start, end = request.key, open_end(request.range_end)
        is_descending = request.sort_order == SortOrder.DESCEND
        needed = wanted + self._hidden
        live = needed if changed is None else needed + len(changed[0])
        if is_descending:
            low, high = index.ranks(start, end)
            keys = index.ordered.by_rank(max(low, high - live), high)[::-1]
        else:
            keys = index.ordered.first(start, end, live)
        if changed is not None:
            created, deleted = changed
            keys = [*[key for key in keys if key not in created], *deleted]
            keys = sorted(keys, reverse=is_descending)[:needed]
        entries = self._entries(keys)
        return self._shown(entries)[:wanted] if self._hidden else entries

    def _shown(self, entries: list[Entry]) -> list[Entry]:
        hidden = self._space.hidden
        return [e for e in entries if not hidden.has(e[4], e[2])] if hidden.revisions else entries

    def _in_key_order(self, wanted: int) -> Generator[None]:
        """Append the KeyValues of the range's first ``wanted`` keys to the result.

        The range must contain at least ``wanted`` keys.
        """
        space, start, end = self._space, self._request.key, open_end(self._request.range_end)
        while left := wanted - self._read:
            if start != self._request.key:
                yield
            if self._needs_only_current_rows():
                rows, last_key = current_rows(space.index, start, min(left, steps.STEP_KEYS))
                yield from self._emit_rows(rows)
            else:
                keys = next_keys(space, start, end, self._revision, self._sub_end)
                yield from self._emit(self._shown(self._entries(keys))[:left])
                if len(keys) < steps.STEP_KEYS:
                    return
                last_key = keys[-1]
            start = last_key + b"\0"

    def _needs_only_current_rows(self) -> bool:
        """Whether the counted range's result is the rows of its live keys, as they are stored."""
        is_plain = not (self._hidden or self._request.keys_only or self._space.sub)
        return is_plain and self._is_newest()

    def _by_walk(self) -> Steps:
        """Serve the request by scanning the range's index entries that `_walk` returns.

        The scan counts the keys and applies the filters. The selected keys are then sorted, and
        rows are read from the backend for the keys within the request's limit.
        """
        request = self._request
        limit = max(request.limit, 0)
        is_unsorted = request.sort_order == SortOrder.NONE and not self._filtered
        by_key = request.sort_target == SortTarget.KEY and request.sort_order != SortOrder.DESCEND
        early = limit and (is_unsorted or by_key)
        picked: list[bytes] = []
        ranks = array("q")
        count = yield from self._pick(limit + 1 if early else 0, picked, ranks)
        if not request.count_only:
            keys = yield from self._sort(picked, ranks)
            wanted = islice(keys, limit or None)
            while chunk := list(islice(wanted, steps.STEP_KEYS)):
                if self._read:
                    yield
                yield from self._emit(self._entries(chunk))
        return self._result(0 < limit < len(picked), count)

    def _walk(self) -> Iterator[list[Entry]]:
        """Return the range's visible entries in chunks: all of them, if they must be counted."""
        request = self._request
        end = open_end(request.range_end)
        if self._count > FEW_KEYS and (self._filtered or request.sort_target != SortTarget.KEY):
            chunks = walk_candidates(
                self._space, request, end, self._revision, self._sub_end, self._hidden
            )
        else:
            chunks = walk(self._space, request.key, end, self._revision, self._sub_end)
        return map(self._shown, chunks)

    def _pick(
        self, keep: int, picked: list[bytes], ranks: array[int]
    ) -> Generator[None, None, int]:
        """Add the keys that pass the filters to ``picked``, and count the keys of the whole range.

        If ``keep`` is not 0, at most that many keys are added. For a numeric sort target, the
        number by which each of these keys is sorted is added to ``ranks``.
        """
        request = self._request
        field = _RANK_FIELDS.get(request.sort_target)
        count = 0
        complete = self._filtered or request.sort_target != SortTarget.KEY
        for number, entries in enumerate(self._walk()):
            if number:
                untracked(picked)
                yield
            count += len(entries)
            if request.count_only or (keep and len(picked) >= keep):
                continue
            if complete:
                entries = yield from self._complete(entries)
            if self._filtered:
                entries = [entry for entry in entries if self._passes(entry)]
            if keep:
                del entries[keep - len(picked) :]
            picked += [entry[4] for entry in entries]
            if field is not None:
                ranks.extend(map(itemgetter(field), entries))
            self._space.counts.read_bytes += _PICKED_BYTES * len(entries)
            if self._count >= 0 and 0 < keep == len(picked):
                break
        return max(count, self._count)

    def _complete(self, entries: list[Entry]) -> Generator[None, None, list[Entry]]:
        """Return the index entries with any missing create revision and version filled in.

        The index has these two fields only for current values. For an older value, they are read
        from the value's row in the backend.
        """
        completed: list[Entry] = []
        left = steps.STEP_BYTES
        for entry in entries:
            if not entry[1]:
                if left <= 0:
                    yield
                    left = steps.STEP_BYTES
                kv = self._space.row(entry[2], entry[3])
                left -= len(kv)
                entry = _completed(entry, kv)
            completed.append(entry)
        return completed

    def _passes(self, entry: Entry) -> bool:
        """Return whether an entry passes the revision filters. A filter of 0 is unset.

        The entry's create revision must already be filled in.
        """
        request = self._request
        create, mod = entry[0], entry[2]
        return not (
            (request.max_mod_revision and mod > request.max_mod_revision)
            or (request.min_mod_revision and mod < request.min_mod_revision)
            or (request.max_create_revision and create > request.max_create_revision)
            or (request.min_create_revision and create < request.min_create_revision)
        )

    def _sort(self, keys: list[bytes], ranks: array[int]) -> Generator[None, None, Iterator[bytes]]:
        """Sort the result of `_pick` by the request's sort target, and iterate over the keys.

        Ties stay in key order. For a numeric sort target, the keys are sorted in chunks, and the
        iterator merges the chunks as it is consumed.
        """
        target = self._request.sort_target
        descending = self._request.sort_order == SortOrder.DESCEND
        if target == SortTarget.KEY:
            return reversed(keys) if descending else iter(keys)
        if target == SortTarget.VALUE:
            limit = max(self._request.limit, 0)
            return iter((yield from sort_by_value(keys, self._value_of, limit, descending)))
        rank = ranks.__getitem__
        runs: list[array[int]] = []  # positions in `keys`
        for i in range(0, len(keys), steps.STEP_KEYS):
            if i:
                yield
            positions = range(i, min(i + steps.STEP_KEYS, len(keys)))
            runs.append(array("I", sorted(positions, key=rank, reverse=descending)))
        merged = runs[0] if len(runs) == 1 else merge(*runs, key=rank, reverse=descending)
        return map(keys.__getitem__, merged)

    def _value_of(self, key: bytes) -> bytes:
        entry = self._entries([key])[0]
        value = kv_value(self._space.row(entry[2], entry[3]))
        # The sort retains one value for each `STEP_BYTES` of values that it reads.
        self._space.counts.read_bytes += (
            len(value) * min(len(value), steps.STEP_BYTES) // steps.STEP_BYTES
        )
        return value

    def _emit(self, entries: list[Entry]) -> Generator[None]:
        """Append each entry's encoded KeyValue to the result."""
        if self._request.keys_only:
            return self._emit_keys(entries)
        return self._emit_rows([row_key(entry[2], entry[3]) for entry in entries])

    def _emit_rows(self, rows: list[bytes]) -> Generator[None]:
        """Append the rows' KeyValues, and yield after each ``STEP_BYTES`` that are read."""
        while True:
            kvs = self._space.backend.get_many(KEY_BUCKET, rows)
            self._append(kvs)
            if len(kvs) == len(rows):
                return
            rows = rows[len(kvs) :]
            yield

    def _emit_keys(self, entries: list[Entry]) -> Generator[None]:
        """Append each entry's KeyValue without its value. Only past versions need a row."""
        space = self._space
        kvs: list[bytes] = []
        left = steps.STEP_BYTES
        for entry in entries:
            if left <= 0:
                self._append(kvs)
                yield
                kvs, left = [], steps.STEP_BYTES
            kv = kv_from_memory(space, entry)
            if not kv:
                kv = space.row(entry[2], entry[3])
                left -= len(kv)
                kv = kv_without_value(kv)
            kvs.append(kv)
        self._append(kvs)

    def _append(self, kvs: list[bytes]) -> None:
        self._read += len(kvs)
        tag = self._tag
        if tag:
            parts = [tag] * (3 * len(kvs))
            at = 1
            for kv in kvs:
                parts[at] = uvarint(len(kv))
                parts[at + 1] = kv
                at += 3
            kvs = [b"".join(parts)]
        self._kvs += kvs
        self._space.counts.read_bytes += sum([len(kv) for kv in kvs])


def _completed(entry: Entry, kv: bytes) -> Entry:
    """Return a copy of an index entry, with the create revision and version taken from ``kv``.

    ``kv`` is the encoded KeyValue that the entry refers to.
    """
    create, _, version, _ = decode_kv_meta(kv)
    return create, version, entry[2], entry[3], entry[4]
