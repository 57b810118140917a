"""Algorithms that list one level of the key tree and search for a text, without doing I/O.

Each algorithm is a generator, called a walk, that yields a RangeRequest and receives the result of
that read. A member can therefore run a walk on its local store, and `petcd console` can run it over
the network. A walk does a bounded amount of work. If it stops early, its response has a `next_key`,
at which the client's next request continues.

    children   one read per child: after finding `a/1`, it skips the other keys under `a/` and
               continues at `a0`, the first possible key after them
    search     reads up to a few thousand keys at a time, until it has found the maximum number of
               matches or scanned the maximum number of keys
"""

from collections.abc import Generator, Iterable
from typing import Final, NamedTuple

from petcd.wire.console import (
    Child,
    ChildrenRequest,
    ChildrenResponse,
    Found,
    SearchRequest,
    SearchResponse,
)
from petcd.wire.kv import KeyValue, RangeRequest
from petcd.wire.ranges import FROM_KEY, prefix_end

CHILDREN_MAX: Final = 200
FOUND_MAX: Final = 200
KEYS_PER_READ_MIN: Final = 50
KEYS_PER_READ_MAX: Final = 5_000
READ_BYTES: Final = 1 << 20
"""How many bytes of values a search aims to fetch with each Range request. To meet this target, the
search derives the request's key limit from the average value size in the previous response."""
SCANNED_KEYS_MAX: Final = 20_000
"""The most keys that one search request scans. A member takes about 0.1 s to search the values of
this many keys."""
EXCERPT_BYTES: Final = 60
"""How many bytes of the value before and after a match are included in the result's excerpt."""


class Read(NamedTuple):
    """The result of reading a range: the returned key-value pairs, and the number of keys in the
    whole range, regardless of the read's limit."""

    kvs: list[KeyValue]
    total: int


type Walk[T] = Generator[RangeRequest, Read, T]


def key_after(prefix: bytes) -> bytes:
    """Return the first key after all keys with `prefix`, or b"" if there is none."""
    end = prefix_end(prefix)
    return b"" if end == FROM_KEY else end


def is_before(key: bytes, range_end: bytes) -> bool:
    """Return whether `key` is non-empty and precedes `range_end`."""
    return bool(key) and (range_end == FROM_KEY or key < range_end)


def bounded(limit: int, most: int) -> int:
    """Return `limit` capped at `most`, or `most` if `limit` is 0 or negative (no limit)."""
    return min(limit, most) if limit > 0 else most


def children(request: ChildrenRequest) -> Walk[ChildrenResponse]:
    """List the children at one level of the key tree, starting at the request's key."""
    key, end, separator = request.key or FROM_KEY, request.range_end, request.separator
    limit = bounded(request.limit, CHILDREN_MAX)
    read = yield _first_from(key, end)
    response = ChildrenResponse(count=read.total)
    while read.kvs:
        found = read.kvs[0].key
        if len(response.children) == limit:
            response.next_key = found
            break
        cut = found.find(separator, len(request.prefix)) if separator else -1
        name = found if cut < 0 else found[: cut + len(separator)]
        next_key = found + b"\0" if cut < 0 else key_after(name)
        left = read.total
        read = (yield _first_from(next_key, end)) if is_before(next_key, end) else Read([], 0)
        response.children.append(Child(key=name, count=left - read.total, is_branch=cut >= 0))
    return response


def _first_from(key: bytes, end: bytes) -> RangeRequest:
    return RangeRequest(key=key, range_end=end, limit=1, keys_only=True, serializable=True)


class Search:
    """The state of one console search. It checks whether keys or values contain the search text,
    and collects the matches in `response`."""

    __slots__ = ("_any_case", "_folded", "_in_values", "_text", "limit", "response")

    def __init__(self, request: SearchRequest) -> None:
        self.response = SearchResponse()
        self._text = request.text
        text = _decode(request.text)
        # A search text that is all lowercase is matched case-insensitively.
        self._any_case = text == text.lower() != text.upper()
        self._folded = "" if text.isascii() else text.casefold()
        self._in_values = request.in_values
        self.limit = bounded(request.limit, FOUND_MAX)

    def find_in(self, data: bytes) -> int:
        """Return the offset of the search text in `data`, or -1 if it does not occur."""
        if self._any_case and self._folded:
            folded = _decode(data).casefold()
            at = folded.find(self._folded)
            # Folding changes the length of a few letters, which only shifts the excerpt.
            return at if at < 0 else len(folded[:at].encode(errors="surrogateescape"))
        return (data.lower() if self._any_case else data).find(self._text)

    def scan(self, pairs: Iterable[tuple[bytes, bytes]]) -> bool:
        """Add the key-value pairs that match the search text to `response`.

        Returns True if `response` now has the maximum number of matches. `response.next_key` is
        then the key at which the next request continues.
        """
        response = self.response
        for key, value in pairs:
            response.looked_at += 1
            at = self.find_in(value if self._in_values else key)
            if at >= 0:
                start = _character_start(value, max(0, at - EXCERPT_BYTES))
                end = _character_start(value, at + len(self._text) + EXCERPT_BYTES)
                response.found.append(Found(key=key, excerpt=value[start:end]))
                if len(response.found) == self.limit:
                    response.next_key = key + b"\0"
                    return True
        return False


def _decode(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def _character_start(data: bytes, offset: int) -> int:
    """Move an offset back to the start of its UTF-8 character, which has at most four bytes."""
    at = offset
    while 0 < at < len(data) and offset - at < 3 and data[at] & 0xC0 == 0x80:
        at -= 1
    return at


def search(request: SearchRequest) -> Walk[SearchResponse]:
    """Find the keys whose name or value contains the request's text."""
    search, key, limit = Search(request), request.key or FROM_KEY, KEYS_PER_READ_MIN
    while search.response.looked_at < SCANNED_KEYS_MAX:
        read = yield RangeRequest(
            key=key,
            range_end=request.range_end,
            limit=limit,
            keys_only=not request.in_values,
            serializable=True,
        )
        if search.scan((kv.key, kv.value) for kv in read.kvs) or read.total <= len(read.kvs):
            return search.response
        key = read.kvs[-1].key + b"\0"
        value_bytes = sum(len(kv.value) for kv in read.kvs) // len(read.kvs)
        limit = min(KEYS_PER_READ_MAX, max(1, READ_BYTES // (value_bytes + 1)))
    search.response.next_key = key
    return search.response
