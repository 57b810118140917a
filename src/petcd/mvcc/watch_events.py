"""Encodes watch events and the responses that carry them.

Each event is encoded once, however many watchers receive it. A response is the concatenation of
three parts:

    header field | watch_id field | events, each with its tag
    shared         per watcher      shared

Invariants:

* All events of one revision are sent in one response, unless the watcher requested fragments.
* Once the events in a response exceed EVENTS_BYTES_MAX, no further revision is added to it. This
  keeps a response with several revisions within gRPC's default limit of 4 MiB.

Source: fragments follow etcd's server/etcdserver/api/v3rpc/watch.go.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from petcd.mvcc.revision import Change
from petcd.mvcc.watch_groups import PREV_KV
from petcd.wire.hot import uvarint, watch_event, watch_response

EVENTS_BYTES_MAX: Final = 1024 * 1024

_FRAGMENT_FIELD: Final = watch_response(b"", 0, b"", fragment=True).removeprefix(
    watch_response(b"", 0, b"")
)

HeaderFactory = Callable[[int], bytes]
PrevReader = Callable[[Change], bytes | None]


class Part:
    """The events of one response: complete revisions from ``first`` to ``last``."""

    __slots__ = ("events", "first", "last")

    def __init__(self, first: int) -> None:
        self.first = first
        self.last = first
        self.events: list[bytes] = []


class EventEncoder:
    """Encodes the events for a list of changes on demand, and caches them."""

    __slots__ = ("_changes", "_plain", "_prev_kv", "_with_prev")

    def __init__(self, changes: list[Change], prev_kv: PrevReader) -> None:
        self._changes = changes
        self._prev_kv = prev_kv
        self._plain: dict[int, bytes] = {}
        self._with_prev: dict[int, bytes] = {}

    def parts(self, hits: list[int], options: int) -> Iterator[Part]:
        """Yield the events for the changes at the indexes ``hits``, grouped into responses.

        Changes that the NO_PUT or NO_DELETE bit in ``options`` filters out are skipped. Each
        ``Part`` holds the events of one response, and the oldest is yielded first. Parts are built
        lazily, because building one may read previous values from the backend.
        """
        part: Part | None = None
        size = 0
        for index in hits:
            change = self._changes[index]
            if options >> change.kind & 1:
                continue  # filtered out by NO_PUT or NO_DELETE
            revision = change.revision
            if part is None:
                part = Part(revision)
            elif size > EVENTS_BYTES_MAX and revision != part.last:
                yield part
                part = Part(revision)
                size = 0
            event = self._event(index, change, options)
            part.last = revision
            part.events.append(event)
            size += len(event)
        if part is not None:
            yield part

    def _event(self, index: int, change: Change, options: int) -> bytes:
        known = self._with_prev if options & PREV_KV else self._plain
        event = known.get(index)
        if event is None:
            prev = self._prev_kv(change) if options & PREV_KV else None
            event = known[index] = watch_event(change.kind, change.kv, prev)
        return event


def header_field(header: bytes) -> bytes:
    """Prefix an encoded ResponseHeader with the protobuf tag and length that make it the `header`
    field of a WatchResponse."""
    return b"\x0a" + uvarint(len(header)) + header


def fragments(head: bytes, events: list[bytes], bytes_max: int) -> list[bytes]:
    """Split a response into fragments smaller than `bytes_max`, each with at least one event.

    Every fragment starts with `head`. All fragments except the last have the `fragment` flag set.
    """
    size = len(head) + sum(map(len, events))
    if size < bytes_max or len(events) < 2:
        return [head + b"".join(events)]
    start = head + _FRAGMENT_FIELD
    responses: list[bytes] = []
    chunk: list[bytes] = []
    size = len(start)
    for event in events:
        if chunk and size + len(event) >= bytes_max:
            responses.append(start + b"".join(chunk))
            chunk = []
            size = len(start)
        chunk.append(event)
        size += len(event)
    responses.append(head + b"".join(chunk))
    return responses
