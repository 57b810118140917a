"""Encodes watch events, and collects the events of one response.

Each event is encoded once, however many watchers receive it. A response is the concatenation of
three parts:

    header field | watch_id field | events, each with its tag
    shared         per watcher      shared

A revision can have millions of events, so a large response is never joined. Its events are held in
chunks, which all of its watchers share and which are charged to the memory budget.

Invariants:

* All events of one revision are sent in one response, unless the watcher requested fragments.
* Once the events in a response exceed EVENTS_BYTES_MAX, no further revision is added to it. This
  keeps a response with several revisions within gRPC's default limit of 4 MiB.
* A chunk holds only complete events.

Source: fragments follow etcd's server/etcdserver/api/v3rpc/watch.go.
"""

from collections.abc import Callable
from typing import Final

from petcd.base.memory_budget import Account
from petcd.core.mvcc.revision import Change
from petcd.wire.fast.hot import uvarint, watch_event, watch_response

EVENTS_BYTES_MAX = 1024 * 1024
# A chunk ends when it reaches either limit. Converting a chunk to JSON takes under a millisecond.
CHUNK_EVENTS = 256
CHUNK_BYTES = 64 * 1024
# The encoder caches at most this many bytes, because each previous value can be megabytes long.
CACHED_BYTES_MAX = 8 * 1024 * 1024

FRAGMENT_FIELD: Final = watch_response(b"", 0, b"", fragment=True).removeprefix(
    watch_response(b"", 0, b"")
)

HeaderFactory = Callable[[int], bytes]
PrevReader = Callable[[Change], bytes | None]


class EventEncoder:
    """Encodes the events for a list of changes on demand, and caches them."""

    __slots__ = ("_cached", "_cached_bytes", "_prev_kv", "changes")

    def __init__(self, changes: list[Change], prev_kv: PrevReader) -> None:
        self.changes = changes
        self._prev_kv = prev_kv
        self._cached: dict[int, bytes] = {}
        self._cached_bytes = 0

    def event(self, index: int, with_prev: bool) -> bytes:
        """Return the encoded event for `changes[index]`, with or without the previous value."""
        slot = 2 * index + 1 if with_prev else 2 * index
        event = self._cached.get(slot)
        if event is None:
            change = self.changes[index]
            prev = self._prev_kv(change) if with_prev else None
            event = watch_event(change.kind, change.kv, prev)
            if self._cached_bytes < CACHED_BYTES_MAX:
                self._cached_bytes += len(event)
                self._cached[slot] = event
        return event


class Fragment:
    """The chunks that are sent as one gRPC message, and their total size."""

    __slots__ = ("chunks", "size")

    def __init__(self) -> None:
        self.chunks: list[bytes] = []
        self.size = 0


class Events:
    """The events of one response, from the revision `first` to the revision `last`.

    `fragments` is empty while the events are too few to fill a chunk. Otherwise it has one item for
    each message, so it has several items only if the watchers requested fragments.
    """

    __slots__ = (
        "_account",
        "_fragment_bytes",
        "_holders",
        "_message_bytes",
        "_tail",
        "_tail_bytes",
        "charged_bytes",
        "count",
        "first",
        "fragments",
        "last",
        "size",
    )

    def __init__(self, first: int, account: Account, fragment_bytes: int) -> None:
        """`fragment_bytes` limits the events of a message. The value 0 disables fragments."""
        self.first = self.last = first
        self.count = self.size = self.charged_bytes = 0
        self.fragments: list[Fragment] = []
        self._fragment_bytes = fragment_bytes
        self._account = account
        self._holders = 1
        self._tail: list[bytes] = []  # the events after the last chunk
        self._tail_bytes = 0
        self._message_bytes = 0  # the size of the events in the last message, including the tail

    def add(self, event: bytes, revision: int) -> None:
        """Append an encoded event of `revision`."""
        size = len(event)
        if self.count and 0 < self._fragment_bytes <= self._message_bytes + size:
            self._end_chunk()
            self.fragments.append(Fragment())
            self._message_bytes = 0
        self._tail.append(event)
        self._tail_bytes += size
        self._message_bytes += size
        self.size += size
        self.count += 1
        self.last = revision
        if self._tail_bytes >= CHUNK_BYTES or len(self._tail) >= CHUNK_EVENTS:
            self._end_chunk()

    def is_full(self) -> bool:
        """Return whether the next revision must start another response."""
        return self.size > EVENTS_BYTES_MAX

    def finish(self) -> bytes:
        """Return the joined events if they fit into one chunk.

        Otherwise complete `fragments`, charge them to the memory budget and return b"".
        """
        if not self.fragments:
            return b"".join(self._tail)
        self._end_chunk()
        self.charge()
        self._account.attribute(self, -self.charged_bytes)  # from now on, streams hold the events
        return b""

    def charge(self) -> None:
        """Charge the memory budget for the events that were added since the last call."""
        self._account.charge(self, self.size - self.charged_bytes)
        self.charged_bytes = self.size

    def hold(self) -> None:
        """Keep the events charged to the memory budget until one more call of `release`."""
        self._holders += 1

    def release(self) -> None:
        """Give up a reference. The creator holds the first reference."""
        assert self._holders > 0, (self.first, self.last)
        self._holders -= 1
        if self._holders == 0 and self.charged_bytes:
            self._account.attribute(self, -self._account.held_by(self))
            self._account.used_bytes -= self.charged_bytes

    def _end_chunk(self) -> None:
        if not self._tail:
            return
        if not self.fragments:
            self.fragments.append(Fragment())
        fragment = self.fragments[-1]
        fragment.chunks.append(b"".join(self._tail))
        fragment.size += self._tail_bytes
        self._tail, self._tail_bytes = [], 0


def header_field(header: bytes) -> bytes:
    """Prefix an encoded ResponseHeader with the protobuf tag and length that make it the `header`
    field of a WatchResponse."""
    return b"\x0a" + uvarint(len(header)) + header
