r"""The JSON of a directory listing, stored as sorted fragments that are grouped into chunks.

A fragment is the JSON of one file, or the start or end of the JSON of one directory. Each fragment
has a kind and a sort key, which the code calls its "order":

    kind     order (sort key)    content
    OPEN     a\0b                the fields of directory a/b that precede "nodes"
    LEAF     a\0b\0name          a file, or a directory that is shown without its children
    CLOSE    a\0b\0\xff          the fields of directory a/b that follow "nodes"

Sorting the fragments by their sort keys sorts the listing by name at every level. The kinds of two
adjacent fragments determine the separator between them (a comma or a bracket). Each chunk caches
the concatenation of its fragments. When a fragment changes, only its chunk must be concatenated
again, and a response is assembled from one byte string per chunk instead of one per fragment.

Invariants: no chunk is empty unless it is the only chunk. `Fragments._firsts[i]` is less than or
equal to the first sort key in chunk i, and greater than the last sort key in chunk i - 1.
`Chunk.joined` is either None or the concatenation of the chunk's fragments and their separators.

This module knows nothing about v2 nodes and store keys. The `listing` module converts them to
fragments.
"""

from bisect import bisect_left, bisect_right
from typing import Final

OPEN, LEAF, CLOSE = 0, 1, 2
NONE: Final = -1

# A chunk is split in two when it has more than CHUNK_FRAGMENTS_MAX fragments or more than
# CHUNK_BYTES_MAX bytes. A chunk with only one fragment is never split.
CHUNK_FRAGMENTS_MAX: Final = 512
CHUNK_BYTES_MAX: Final = 256 << 10
# The memory that a fragment uses in addition to its sort key and its JSON. The JSON is stored
# twice: in the fragment, and in the chunk's concatenated bytes.
_FRAGMENT_OVERHEAD_BYTES: Final = 80
# `Chunk.join` estimates the work of concatenating a chunk's fragments in cost units: one unit for
# each fragment, plus one unit for every _BYTES_PER_COST bytes.
_BYTES_PER_COST: Final = 1024

# The JSON punctuation that goes between two adjacent fragments. It depends on their kinds (OPEN,
# LEAF or CLOSE). The index is 3 * (kind of the first fragment) + (kind of the second).
_BETWEEN: Final = (
    *(b',"nodes":[', b',"nodes":[', b""),
    *(b",", b",", b"]"),
    *(b",", b",", b"]"),
)


class Timed:
    """A JSON fragment with a TTL that counts down.

    The remaining TTL changes over time, so the JSON is stored in two parts, and the TTL field is
    inserted between them. `before` is the JSON up to and including the expiration field, and
    `after` is the rest.
    """

    __slots__ = ("after", "before", "expiration_ns")

    def __init__(self, before: bytes, expiration_ns: int, after: bytes) -> None:
        self.before = before
        self.expiration_ns = expiration_ns
        self.after = after

    def __len__(self) -> int:
        return len(self.before) + len(self.after)

    def at(self, now_ns: int) -> bytes:
        """Return the JSON with the TTL remaining at Unix time `now_ns`, rounded up to seconds."""
        ttl_s = -((now_ns - self.expiration_ns) // 1_000_000_000)
        if ttl_s > 0:
            return b'%b,"ttl":%d%b' % (self.before, ttl_s, self.after)
        return self.before + self.after


Fragment = bytes | Timed


def order_of(path: bytes) -> bytes:
    """Return the sort key of a path.

    The sort key encodes each slash so that it sorts before every other byte. Paths are thus ordered
    segment by segment.
    """
    if b"\0" in path or b"\1" in path:
        path = path.replace(b"\1", b"\1\2").replace(b"\0", b"\1\1")
    return path.replace(b"/", b"\0")


def close_order(order: bytes) -> bytes:
    """Return the sort key of the CLOSE fragment of the directory whose sort key is `order`.

    The result sorts after everything in the directory, because UTF-8 names never contain byte 255.
    """
    return order + b"\0\xff"


class Chunk:
    """A sequence of consecutive JSON fragments, stored as three parallel lists."""

    __slots__ = ("fragments", "joined", "kinds", "memory_bytes", "orders", "timed")

    def __init__(self, orders: list[bytes], kinds: bytearray, fragments: list[Fragment]) -> None:
        self.orders = orders
        self.kinds = kinds
        self.fragments = fragments
        self.joined: bytes | None = None
        self.timed = 0  # the number of Timed fragments
        self.memory_bytes = 0
        for order, fragment in zip(orders, fragments, strict=True):
            self._count(order, fragment, 1)

    def _count(self, order: bytes, fragment: Fragment, times: int) -> None:
        self.memory_bytes += times * (_FRAGMENT_OVERHEAD_BYTES + len(order) + 2 * len(fragment))
        if isinstance(fragment, Timed):
            self.timed += times

    def set(self, order: bytes, kind: int, fragment: Fragment) -> int:
        """Insert or replace the fragment with the sort key `order`.

        Returns the kind of the replaced fragment, or NONE if the fragment is new.
        """
        at = bisect_left(self.orders, order)
        before = NONE
        if at < len(self.orders) and self.orders[at] == order:
            before = self.kinds[at]
            self._count(order, self.fragments[at], -1)
            self.fragments[at] = fragment
            self.kinds[at] = kind
        else:
            self.orders.insert(at, order)
            self.kinds.insert(at, kind)
            self.fragments.insert(at, fragment)
        self._count(order, fragment, 1)
        self.joined = None
        return before

    def cut(self, low: int, high: int) -> Chunk:
        """Remove the fragments in the index range [low, high), and return them as a new chunk."""
        gone = Chunk(self.orders[low:high], self.kinds[low:high], self.fragments[low:high])
        del self.orders[low:high], self.kinds[low:high], self.fragments[low:high]
        self.memory_bytes -= gone.memory_bytes
        self.timed -= gone.timed
        self.joined = None
        return gone

    def join(self, now_ns: int) -> int:
        """Concatenate the fragments into `joined`, and return the estimated cost of that work."""
        fragments, kinds = self.fragments, self.kinds
        texts: list[bytes] = []
        for fragment in fragments:
            texts.append(fragment if isinstance(fragment, bytes) else fragment.at(now_ns))
        if kinds.count(LEAF) == len(kinds):
            self.joined = b",".join(texts)
        else:
            spaced = texts[:1]
            for at in range(1, len(texts)):
                spaced.append(_BETWEEN[kinds[at - 1] * 3 + kinds[at]])
                spaced.append(texts[at])
            self.joined = b"".join(spaced)
        return len(fragments) + self.memory_bytes // _BYTES_PER_COST


class Fragments:
    """The JSON fragments of one listing, sorted by their sort keys and divided into chunks."""

    __slots__ = ("_chunks", "_firsts", "memory_bytes")

    def __init__(self) -> None:
        self.memory_bytes = 0  # approximate
        self._chunks = [Chunk([], bytearray(), [])]
        self._firsts = [b""]

    # -- changing -----------------------------------------------------------------------------

    def put(self, order: bytes, kind: int, fragment: Fragment) -> int:
        """Insert or replace the fragment with the sort key `order`.

        Returns the kind of the replaced fragment, or NONE if the fragment is new.
        """
        at = bisect_right(self._firsts, order) - 1
        chunk = self._chunks[at]
        self.memory_bytes -= chunk.memory_bytes
        before = chunk.set(order, kind, fragment)
        self.memory_bytes += chunk.memory_bytes
        count = len(chunk.orders)
        if count > CHUNK_FRAGMENTS_MAX or (chunk.memory_bytes > CHUNK_BYTES_MAX and count > 1):
            upper = chunk.cut(count // 2, count)
            self._chunks.insert(at + 1, upper)
            self._firsts.insert(at + 1, upper.orders[0])
        return before

    def discard(self, order: bytes) -> None:
        """Remove the fragment with the sort key `order`, if there is one."""
        self.discard_range(order, order + b"\0")

    def discard_range(self, start: bytes, end: bytes) -> None:
        """Remove the fragments whose sort keys are in the range [start, end)."""
        chunks, firsts = self._chunks, self._firsts
        at = bisect_right(firsts, start) - 1
        while at < len(chunks) and firsts[at] < end:
            orders = chunks[at].orders
            low, high = bisect_left(orders, start), bisect_left(orders, end)
            if low < high:
                self.memory_bytes -= chunks[at].cut(low, high).memory_bytes
            if orders or len(chunks) == 1:
                at += 1
            else:
                del chunks[at], firsts[at]
        firsts[0] = b""

    def shed(self, chunks: int) -> bool:
        """Free the last `chunks` chunks, and return whether any chunks remain.

        Call this only on a listing that is no longer used. Freeing a large listing in several calls
        avoids blocking the event loop.
        """
        del self._chunks[-chunks:]
        return bool(self._chunks)

    # -- reading ------------------------------------------------------------------------------

    def kind_at(self, order: bytes) -> int:
        """Return the kind of the fragment with the sort key `order`, or NONE if there is none."""
        chunk = self._chunks[bisect_right(self._firsts, order) - 1]
        at = bisect_left(chunk.orders, order)
        return chunk.kinds[at] if at < len(chunk.orders) and chunk.orders[at] == order else NONE

    def is_empty_directory(self, order: bytes) -> bool:
        """Return whether `order` is the sort key of a directory that has no children.

        In the listing, the OPEN fragment of such a directory is followed directly by its CLOSE
        fragment.
        """
        if self.kind_at(order) != OPEN:
            return False
        number = bisect_right(self._firsts, order) - 1
        at = bisect_left(self._chunks[number].orders, order) + 1
        if at == len(self._chunks[number].orders):
            number, at = number + 1, 0
        return self._chunks[number].kinds[at] == CLOSE

    def __len__(self) -> int:
        total = 0
        for chunk in self._chunks:
            total += len(chunk.orders)
        return total

    def forget_times(self) -> None:
        """Discard the cached JSON of each chunk that contains a TTL, since TTLs count down."""
        for chunk in self._chunks:
            if chunk.timed:
                chunk.joined = None

    def join(self, now_ns: int, cost_max: int) -> bool:
        """Rebuild the cached JSON of the changed chunks, and return whether work remains.

        The method stops once the costs that `Chunk.join` returns add up to `cost_max`. Remaining
        TTLs are computed from the Unix time `now_ns`.
        """
        for chunk in self._chunks:
            if chunk.joined is None:
                if cost_max <= 0:
                    return True
                cost_max -= chunk.join(now_ns)
        return False

    def parts(self, opening: bytes, closing: bytes) -> list[bytes]:
        """Return the directory's JSON as a list of byte strings.

        The list starts with `opening` and ends with `closing`, which are the parts of the JSON
        before and after the directory's children. Call this only after `join` has returned False.
        """
        parts = [opening]
        last = OPEN
        for chunk in self._chunks:
            if chunk.orders:
                assert chunk.joined is not None, chunk.orders[0]
                parts.append(_BETWEEN[last * 3 + chunk.kinds[0]])
                parts.append(chunk.joined)
                last = chunk.kinds[-1]
        parts.append(_BETWEEN[last * 3 + CLOSE])
        parts.append(closing)
        return parts
