"""Range: which pairs a request sees, in which order, and how a big one is read in slices.

======================  ==========================================================
request                 how it is answered
======================  ==========================================================
one key                 index and one row
current revision        rank difference for the count, a slice of the sorted list
... sorted or filtered  all entries of the slice; rows only of what is left
a recent revision       as the current one, less the keys that came, with those that went
any other               every key known in the range is looked up at that revision
======================  ==========================================================

``range_steps`` is a generator that yields after every ``SLICE_KEYS`` keys (1 to 2 ms of work), or
fewer where their values are long, and returns the result.  Between slices anything may be written,
deleted or compacted.  It is right all the same, because
1. the revision R is fixed before the first yield and pinned until the end, so the index and the
   rows are not trimmed above what R needs;
2. rows never change, and (main, sub) of each pair is found by asking the index "at R", whose
   answer for a pinned R is always the same;
3. the walk goes on behind the last key it saw, over live and dead keys: a key that has a pair at
   R is, until R is unpinned, always in one of the two lists.
A generator that is closed or dropped half-way unpins (``finally``).

Order of limit, filter and sort is etcd's: with a sort order or a filter the limit cuts the sorted
rest; with a sort target but no order, ``limit + 1`` keys in key order are sorted and then cut.
Equal sort keys stay in key order (etcd leaves their order open).

Does not do: linearizability, permissions, static checks (``validation``), response headers.
Source: etcd's server/etcdserver/apply.go (Range) and server/mvcc/kvstore_txn.go (rangeKeys).
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Final

from petcd.mvcc.errors import Compacted, FutureRevision
from petcd.mvcc.index import Entry
from petcd.mvcc.keyspace import KeySpace
from petcd.mvcc.validation import has_filters
from petcd.mvcc.value_order import sort_by_value
from petcd.slices import SLICE_BYTES
from petcd.wire.hot import decode_kv_meta, encode_kv, kv_value, kv_without_value
from petcd.wire.kv import RangeRequest, SortOrder, SortTarget
from petcd.wire.varint import uvarint

# Keys between two yields; a key costs 2 to 4 us.
SLICE_KEYS: Final = 500
# Tag of a pair in a RangeResponse.
RANGE_KVS: Final = b"\x12"


class RangeResult:
    """``count``: all keys in the range; ``revision``: the store's.

    ``kvs``: encoded KeyValues; of a framed result runs of them, each with the tag and length that
    it has in a RangeResponse, so that the response is header, ``kvs`` joined, more, count.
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

# What entries are sorted by.
_RANKS: dict[int, Callable[[Entry], int]] = {
    SortTarget.VERSION: itemgetter(1),
    SortTarget.CREATE: itemgetter(0),
    SortTarget.MOD: itemgetter(2),
}


def resolve_revision(requested: int, current: int, compacted: int) -> int:
    """The revision that a read at ``requested`` sees; FutureRevision, Compacted."""
    if requested > current:
        raise FutureRevision(requested, current)
    revision = requested if requested > 0 else current
    if revision < compacted:
        raise Compacted(requested, compacted)
    return revision


def open_end(range_end: bytes) -> bytes:
    """A request's range end as the index wants it: ``\\0`` (no end) becomes empty."""
    return b"" if range_end == b"\0" else range_end


def range_now(space: KeySpace, request: RangeRequest, current: int) -> RangeResult:
    """The whole range at once; ``current`` is the revision that counts as the store's."""
    steps = range_steps(space, request, current, False)
    while True:
        try:
            next(steps)
        except StopIteration as done:
            result: RangeResult = done.value
            return result


def range_steps(space: KeySpace, request: RangeRequest, current: int, framed: bool) -> Steps:
    """Answer ``request`` in slices; FutureRevision and Compacted come before the first yield."""
    revision = resolve_revision(request.revision, current, space.compact_revision)
    space.pin(revision)
    try:
        return (yield from pinned_range_steps(space, request, revision, current, framed))
    finally:
        space.unpin(revision)


def range_later(
    space: KeySpace, request: RangeRequest, current: int, tag: bytes = RANGE_KVS
) -> Steps:
    """The same, framed; it yields once before it reads, from when on everything is pinned."""
    revision = resolve_revision(request.revision, current, space.compact_revision)
    space.pin(revision)
    try:
        steps = _Reader(space, request, revision, current, tag).steps()
        yield
        return (yield from steps)
    finally:
        space.unpin(revision)


def pinned_range_steps(
    space: KeySpace, request: RangeRequest, revision: int, current: int, framed: bool
) -> Steps:
    """The same at a revision that the caller has resolved, and keeps pinned until the end."""
    return _Reader(space, request, revision, current, RANGE_KVS if framed else b"").steps()


def walk(space: KeySpace, start: bytes, end: bytes, revision: int) -> Iterator[list[Entry]]:
    """The pairs in [start, end) at a pinned revision, a slice of keys at a time.

    Entries of an older revision know only their place: create revision and version are 0 there.
    """
    after = False
    while True:
        keys = space.index.known_keys(start, end, SLICE_KEYS, after)
        yield entries_at(space, keys, revision)
        if len(keys) < SLICE_KEYS:
            return
        start, after = keys[-1], True


def entries_at(space: KeySpace, keys: list[bytes], revision: int) -> list[Entry]:
    """The pairs that these keys have at a revision, see `walk`."""
    index = space.index
    live = index.live
    entries: list[Entry] = []
    for key in keys:
        entry = live.get(key)
        if entry is not None and entry[2] <= revision:
            entries.append(entry)
            continue
        found = index.at(key, revision)
        if found is not None:
            entries.append((0, 0, found[0], found[1], key))
    return entries


def kv_from_memory(space: KeySpace, entry: Entry) -> bytes:
    """The encoded pair without its value when it is the live one, else empty."""
    create, version, main, _, key = entry
    if space.index.live.get(key) is not entry:
        return b""
    return encode_kv(key, create, main, version, b"", space.lease_of.get(key, 0))


class _Reader:
    """Answers one request; ``_kvs`` and ``_read`` grow with each slice.

    ``_count``: the keys in the range, where the list of the live keys tells it when the reader is
    made; else -1.  ``_hides``: whether there are hidden ones among them.
    """

    __slots__ = (
        "_count",
        "_current",
        "_filtered",
        "_hides",
        "_kvs",
        "_read",
        "_request",
        "_revision",
        "_space",
        "_tag",
    )

    def __init__(
        self, space: KeySpace, request: RangeRequest, revision: int, current: int, tag: bytes
    ) -> None:
        """`tag`: of the field that a pair is in a framed answer; empty for pairs as they are."""
        self._space = space
        self._request = request
        self._revision = revision
        self._current = current
        self._tag = tag
        self._filtered = has_filters(request)
        self._kvs: list[bytes] = []
        self._read = 0  # pairs in _kvs
        self._count = -1
        self._hides = False
        if request.range_end and self._is_newest():
            low, high = self._ranks()
            self._count = high - low
            if space.hidden.live:
                hidden = space.hidden.count(request.key, open_end(request.range_end))
                self._hides = hidden > 0
                self._count -= hidden

    def _is_newest(self) -> bool:
        """Whether nothing is newer than what is asked for: the live keys are the answer."""
        return self._revision == self._current >= self._space.revision

    def _ranks(self) -> tuple[int, int]:
        request = self._request
        return self._space.index.ranks(request.key, open_end(request.range_end))

    def _result(self, more: bool, count: int) -> RangeResult:
        return RangeResult(self._kvs, more, count, self._current)

    def steps(self) -> Steps:
        """Choose the way of the module's table."""
        request = self._request
        if not request.range_end:
            return self._one_key()
        by_key = request.sort_target == SortTarget.KEY and not self._filtered
        count = self._count
        if count >= 0:
            wanted = min(request.limit, count) if request.limit > 0 else count
            if request.count_only:
                return self._result(False, count)
            if by_key and wanted <= SLICE_KEYS and not self._hides and self._is_newest():
                yield from self._emit(self._by_rank(*self._ranks(), wanted))
                return self._result(wanted < count, count)
            if by_key and request.sort_order != SortOrder.DESCEND:
                yield from self._in_key_order(wanted)
                return self._result(wanted < count, count)
        elif by_key and request.sort_order != SortOrder.DESCEND:
            recent = yield from self._by_turnover()
            if recent is not None:
                return recent
        return (yield from self._by_walk())

    def _by_turnover(self) -> Generator[None, None, RangeResult | None]:
        """The pairs in key order; None, at once, when it is not known how keys came and went."""
        request, index = self._request, self._space.index
        start, end = request.key, open_end(request.range_end)
        changed = index.turnover.since(self._revision, start, end)
        if changed is None or self._space.hidden.revisions:
            return None
        new, gone = changed
        count = index.count(start, end) - len(new) + len(gone)
        if request.count_only:
            return self._result(False, count)
        wanted = min(request.limit, count) if request.limit > 0 else count
        if wanted <= SLICE_KEYS:
            live = index.ordered.first(start, end, wanted + len(new))
            keys = sorted([*[key for key in live if key not in new], *gone])
            yield from self._emit(entries_at(self._space, keys[:wanted], self._revision))
        else:
            yield from self._in_key_order(wanted)
        return self._result(wanted < count, count)

    def _one_key(self) -> RangeResult:
        request, space = self._request, self._space
        found = space.index.at(request.key, self._revision)
        hidden = space.hidden
        if found is None or (hidden.revisions and hidden.has(request.key, found[0])):
            return self._result(False, 0)
        if request.count_only:
            return self._result(False, 1)
        entry = space.index.live.get(request.key)
        if entry is None or entry[2] != found[0]:
            entry = (0, 0, found[0], found[1], request.key)
        kv = kv_from_memory(space, entry) if request.keys_only else b""
        if not kv:
            kv = space.row(found[0], found[1])
            if request.keys_only:
                kv = kv_without_value(kv)
        if not self._filtered or self._passes(_completed(entry, kv)):
            self._append([kv])
        return self._result(False, 1)

    def _by_rank(self, low: int, high: int, wanted: int) -> list[Entry]:
        """The first (descending: last) ``wanted`` live pairs of the ranks."""
        index = self._space.index
        if self._request.sort_order == SortOrder.DESCEND:
            keys = index.ordered.by_rank(high - wanted, high)[::-1]
        else:
            keys = index.ordered.by_rank(low, low + wanted)
        live = index.live
        return [live[key] for key in keys]

    def _in_key_order(self, wanted: int) -> Generator[None, None, None]:
        """The first ``wanted`` pairs of the range; there are at least so many."""
        for entries in self._walk():
            yield from self._emit(entries[: wanted - self._read])
            if self._read == wanted:
                return
            yield

    def _by_walk(self) -> Steps:
        """Count everything, keep no more than what is needed, sort, read."""
        request = self._request
        limit = max(request.limit, 0)
        early = limit and request.sort_order == SortOrder.NONE and not self._filtered
        picked, count = yield from self._pick(limit + 1 if early else 0)
        if not request.count_only:
            entries = yield from self._sort(picked)
            wanted = islice(entries, limit or None)
            while chunk := list(islice(wanted, SLICE_KEYS)):
                if self._read:
                    yield
                yield from self._emit(chunk)
        return self._result(0 < limit < len(picked), count)

    def _walk(self) -> Iterator[list[Entry]]:
        """The pairs of the range that readers see, a slice of keys at a time."""
        request, hidden = self._request, self._space.hidden
        for entries in walk(self._space, request.key, open_end(request.range_end), self._revision):
            if hidden.revisions:
                yield [entry for entry in entries if not hidden.has(entry[4], entry[2])]
            else:
                yield entries

    def _pick(self, keep: int) -> Generator[None, None, tuple[list[Entry], int]]:
        """(entries that pass the filters, at most ``keep`` if not 0; count of all in the range)."""
        request = self._request
        picked: list[Entry] = []
        count = 0
        complete = self._filtered or request.sort_target != SortTarget.KEY
        for number, entries in enumerate(self._walk()):
            if number:
                yield
            count += len(entries)
            if request.count_only or (keep and len(picked) >= keep):
                continue
            if complete:
                entries = yield from self._complete(entries)
            if self._filtered:
                entries = [entry for entry in entries if self._passes(entry)]
            picked += entries
            if keep:
                del picked[keep:]
        return picked, count

    def _complete(self, entries: list[Entry]) -> Generator[None, None, list[Entry]]:
        """Entries of an older revision with their create revisions and versions filled in."""
        completed: list[Entry] = []
        left = SLICE_BYTES
        for entry in entries:
            if not entry[1]:
                if left <= 0:
                    yield
                    left = SLICE_BYTES
                kv = self._space.row(entry[2], entry[3])
                left -= len(kv)
                entry = _completed(entry, kv)
            completed.append(entry)
        return completed

    def _passes(self, entry: Entry) -> bool:
        """Whether a complete entry lies within the request's bounds (0: unset)."""
        request = self._request
        create, mod = entry[0], entry[2]
        return not (
            (request.max_mod_revision and mod > request.max_mod_revision)
            or (request.min_mod_revision and mod < request.min_mod_revision)
            or (request.max_create_revision and create > request.max_create_revision)
            or (request.min_create_revision and create < request.min_create_revision)
        )

    def _sort(self, entries: list[Entry]) -> Generator[None, None, Iterator[Entry]]:
        """The entries, which come in key order, sorted: slices first, merged lazily; stable."""
        target = self._request.sort_target
        descending = self._request.sort_order == SortOrder.DESCEND
        if target == SortTarget.KEY:
            return reversed(entries) if descending else iter(entries)
        if target == SortTarget.VALUE:
            limit = max(self._request.limit, 0)
            return iter((yield from sort_by_value(entries, self._value_of, limit, descending)))
        rank = _RANKS[target]
        runs: list[list[Entry]] = []
        for i in range(0, len(entries), SLICE_KEYS):
            if i:
                yield
            runs.append(sorted(entries[i : i + SLICE_KEYS], key=rank, reverse=descending))
        return merge(*runs, key=rank, reverse=descending)

    def _value_of(self, entry: Entry) -> bytes:
        return kv_value(self._space.row(entry[2], entry[3]))

    def _emit(self, entries: list[Entry]) -> Generator[None, None, None]:
        """Append the encoded pairs; yields only between long ones."""
        row = self._space.row
        keys_only = self._request.keys_only
        kvs: list[bytes] = []
        left = SLICE_BYTES
        for entry in entries:
            if left <= 0:
                self._append(kvs)
                yield
                kvs, left = [], SLICE_BYTES
            kv = kv_from_memory(self._space, entry) if keys_only else b""
            if not kv:
                kv = row(entry[2], entry[3])
                left -= len(kv)
                if keys_only:
                    kv = kv_without_value(kv)
            kvs.append(kv)
        self._append(kvs)

    def _append(self, kvs: list[bytes]) -> None:
        self._read += len(kvs)
        tag = self._tag
        if tag:
            self._kvs.append(b"".join([p for kv in kvs for p in (tag, uvarint(len(kv)), kv)]))
        else:
            self._kvs += kvs


def _completed(entry: Entry, kv: bytes) -> Entry:
    """The entry with create revision and version as its pair has them."""
    create, _, version, _ = decode_kv_meta(kv)
    return create, version, entry[2], entry[3], entry[4]
