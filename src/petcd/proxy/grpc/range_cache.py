"""The gRPC proxy's cache of Range responses, which serves serializable reads.

An entry is served for at most `AGE_S`, and is evicted earlier if a write to its keys passes through
the proxy. A client is never served an entry whose revision is lower than that of any response that
the client has already received.

Invariants:

* A response is not cached if a write to its keys passed through while the read was in flight,
  because the proxy cannot tell whether the response reflects that write.
* Entries are keyed by the client's credentials, because permissions differ between users.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import NamedTuple

ENTRIES_MAX = 2048
"""The maximum number of entries, as in etcd's proxy."""
RESPONSE_BYTES_MAX = 256 << 10
"""Larger responses are not cached, which limits the cache to 512 MiB."""
AGE_S = 1.0
"""The maximum age of a cache entry, in seconds. After a write that bypasses this proxy, the cache
can return the old value for at most this long. etcd's proxy has no limit."""
WRITES_KEPT = 1024
KEY_BYTES_MAX = 4096
"""The longest request or key that a proxy's caches retain. Callers choose this text, so a limit on
the number of entries alone would allow gigabytes."""
CLIENTS_MAX = 20_000
"""The maximum number of clients for which the cache tracks the highest revision seen. The value
equals a listener's connection limit."""
_ALL_KEYS = (b"\0", b"\0")


class CacheKey(NamedTuple):
    """A cache key: `who` is the client's credentials, and `request` is the encoded RangeRequest."""

    who: bytes
    request: bytes


class CacheEntry(NamedTuple):
    """A cached Range response. `key` and `range_end` are the range that was read; `range_end` is
    empty if a single key was read."""

    message: bytes
    revision: int
    until: float
    key: bytes
    range_end: bytes


class RangeCache:
    """An LRU cache of Range responses. `clock` returns monotonic seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.hits = 0
        self.misses = 0
        self._clock = clock
        self._kept: OrderedDict[CacheKey, CacheEntry] = OrderedDict()
        self._places: dict[tuple[bytes, bytes], set[CacheKey]] = {}
        """For each (key, range_end) that was read, the `CacheKey`s of its cached responses."""
        self._ranges: set[tuple[bytes, bytes]] = set()
        """The (key, range_end) pairs in `_places` that describe a range rather than a single key.
        """
        self._writes: deque[tuple[bytes, bytes]] = deque(maxlen=WRITES_KEPT)
        self.written = 0
        """The number of writes that have passed through the proxy. A caller saves this count when
        it sends a read, and later passes the count to `add`. `add` uses it to find the writes that
        were made while the read was in flight."""
        self._seen: OrderedDict[str, int] = OrderedDict()

    def __len__(self) -> int:
        return len(self._kept)

    # -- reading ---------------------------------------------------------------------------------

    def get(self, cache_key: CacheKey, client: str, revision_min: int = 0) -> bytes | None:
        """Return a cached response, or None if it is missing, expired, or older than `revision_min`
        or than a revision that this client has seen."""
        kept = self._kept.get(cache_key)
        floor = max(self._seen.get(client, 0), revision_min)
        if kept is None or kept.revision < floor or kept.until < self._clock():
            self.misses += 1
            return None
        self.hits += 1
        self._kept.move_to_end(cache_key)
        self.saw(client, kept.revision)
        return kept.message

    def add(self, cache_key: CacheKey, response: CacheEntry, written: int) -> None:
        """Cache a response. `written` is the value of `self.written` when the read was sent."""
        is_large = len(cache_key.who) + len(cache_key.request) > KEY_BYTES_MAX
        if is_large or len(response.message) > RESPONSE_BYTES_MAX:
            return
        if self._was_written(response, written):
            return
        self._drop(cache_key)
        self._drop_expired()
        self._kept[cache_key] = response
        place = (response.key, response.range_end)
        self._places.setdefault(place, set()).add(cache_key)
        if response.range_end:
            self._ranges.add(place)
        if len(self._kept) > ENTRIES_MAX:
            self._drop(next(iter(self._kept)))

    def _drop_expired(self) -> None:
        """Evict expired entries in least-recently-used order, up to the first unexpired entry."""
        now = self._clock()
        while self._kept:
            cache_key, kept = next(iter(self._kept.items()))
            if kept.until >= now:
                return
            self._drop(cache_key)

    def _was_written(self, response: CacheEntry, written: int) -> bool:
        since = self.written - written
        if since > len(self._writes):
            return True
        recent = list(self._writes)[len(self._writes) - since :]
        return any(overlap((response.key, response.range_end), write) for write in recent)

    # -- tracking revisions and writes -------------------------------------------------------------

    def saw(self, client: str, revision: int) -> None:
        """Record that a revision was sent to a client."""
        # Remove and reinsert the client, so that it becomes the last to be evicted.
        self._seen[client] = max(revision, self._seen.pop(client, 0))
        if len(self._seen) > CLIENTS_MAX:
            self._seen.popitem(last=False)

    def wrote(self, key: bytes, range_end: bytes = b"") -> None:
        """Evict the cached responses whose key range overlaps the written key or range.

        The proxy calls this method both before and after it forwards a write.
        """
        self.written += 1
        write = (key, range_end)
        is_large = len(key) + len(range_end) > KEY_BYTES_MAX
        self._writes.append(_ALL_KEYS if is_large else write)
        places = list(self._places) if range_end else [write, *self._ranges]
        for place in places:
            if place in self._places and overlap(place, write):
                for cache_key in list(self._places[place]):
                    self._drop(cache_key)

    def clear(self) -> None:
        """Evict all entries, and prevent reads in flight from being cached."""
        self._kept.clear()
        self._places.clear()
        self._ranges.clear()
        self.written += WRITES_KEPT + 1

    def _drop(self, cache_key: CacheKey) -> None:
        kept = self._kept.pop(cache_key, None)
        if kept is not None:
            place = (kept.key, kept.range_end)
            self._places[place].remove(cache_key)
            if not self._places[place]:
                del self._places[place]
                self._ranges.discard(place)


def overlap(one: tuple[bytes, bytes], other: tuple[bytes, bytes]) -> bool:
    """Return whether two (key, range_end) pairs, as used in requests, have a key in common."""
    (key, end), (other_key, other_end) = one, other
    if not end:
        end = key + b"\0"
    if not other_end:
        other_end = other_key + b"\0"
    return (other_end == b"\0" or key < other_end) and (end == b"\0" or other_key < end)
