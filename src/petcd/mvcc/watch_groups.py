"""Watchers, and groups of watchers that are at the same revision.

    WatcherGroup
      exact   key          -> Topic     one lookup per change
      ranges  [start, end) -> Topic     see watch_ranges

A topic is the set of a group's watchers that watch exactly the same key or range. Within a topic,
watchers are grouped by their options, so that a response is encoded once for all watchers with the
same options.

Invariants:

* A group's position is the next revision to deliver to it. Every watcher in the group has been sent
  all its events below that revision, and none at or above it. Delivery therefore needs no
  per-watcher revision check.
* A watcher belongs to at most one group (`watcher.group`), in the topic for its range.
* A topic's `hits` list is empty except between `match` and the following delivery.

`WatchHub` (in `watch_hub`) sends responses, reads history and moves watchers between groups.
"""

from __future__ import annotations

from typing import Final, Protocol

from petcd.mvcc.revision import Change
from petcd.mvcc.watch_ranges import RangeIndex
from petcd.wire.hot import watch_response

# Watcher option bits. NO_PUT equals 1 << PUT, and NO_DELETE equals 1 << DELETE.
NO_PUT: Final = 1
NO_DELETE: Final = 2
PREV_KV: Final = 4
FRAGMENT: Final = 8


class WatchSink(Protocol):
    """Receives the encoded responses of one watch stream, to send them to the client.

    While one of these methods is running, the sink must not call the `WatchHub` or the watch
    stream.
    """

    def ready(self) -> bool:
        """Return whether the sink can accept more responses now.

        After returning False, the sink must call the stream's ``drained`` as soon as it can accept
        responses again.
        """
        ...

    def send(self, response: bytes) -> None:
        """Accept one encoded WatchResponse, even if the sink is not ready."""
        ...

    def send_many(self, responses: list[bytes]) -> None:
        """Accept several responses, in order. The sink takes ownership of the list."""
        ...


class Outlet:
    """The sending side of a watch stream.

    Attributes:
        blocked: True from the moment that the sink reports that it is not ready until it has
            drained. No events are sent during that time.
        out: Responses not yet passed to the sink. Empty except during a delivery.
        parked: The watchers that had events while the stream was blocked. They catch up from the
            store's history after the sink has drained.
    """

    __slots__ = ("blocked", "out", "parked", "sink")

    def __init__(self, sink: WatchSink) -> None:
        self.sink = sink
        self.blocked = False
        self.out: list[bytes] = []
        self.parked: dict[Watcher, None] = {}

    def flush(self) -> None:
        """Pass the buffered responses to the sink."""
        out = self.out
        if out:
            self.out = []
            self.sink.send_many(out)


class Watcher:
    """A watch on the range [key, end), or on the single ``key`` if ``end`` is None.

    An ``end`` of b"" means no upper bound. The hub tracks whether the watcher is in a group, is
    waiting for its blocked stream to drain (``parked``), is waiting for its start revision, or has
    been cancelled.
    """

    __slots__ = (
        "end",
        "ended",
        "group",
        "id_field",
        "key",
        "next_revision",
        "options",
        "outlet",
        "quiet",
        "start_revision",
        "wants_progress",
        "watch_id",
    )

    def __init__(
        self,
        watch_id: int,
        key: bytes,
        end: bytes | None,
        start_revision: int,
        options: int,
        outlet: Outlet,
        wants_progress: bool,
    ) -> None:
        self.watch_id = watch_id
        self.key = key
        self.end = end
        self.start_revision = start_revision  # as requested; 0 means the next revision
        self.options = options
        self.outlet = outlet
        self.wants_progress = wants_progress
        self.quiet = True  # no event was sent in the current progress notification interval
        self.ended = False
        # The watcher has been sent all its events below this revision. This field is up to date
        # only while the watcher is in no group; otherwise the group's `position` applies.
        self.next_revision = start_revision
        self.group: WatcherGroup | None = None
        header_field = watch_response(b"", 0, b"")
        self.id_field = watch_response(b"", watch_id, b"")[len(header_field) :]


class Topic:
    """The watchers of a group that watch the same key or range, grouped by their options."""

    __slots__ = ("hits", "members", "size")

    def __init__(self) -> None:
        self.members: dict[int, dict[Watcher, None]] = {}
        self.size = 0
        # The changes to deliver to these watchers, as indexes into the list of changes that was
        # passed to `WatcherGroup.match`.
        self.hits: list[int] = []

    def add(self, watcher: Watcher) -> None:
        """Add a watcher that is not in this topic."""
        self.members.setdefault(watcher.options, {})[watcher] = None
        self.size += 1

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher from this topic."""
        same_options = self.members[watcher.options]
        del same_options[watcher]
        if not same_options:
            del self.members[watcher.options]
        self.size -= 1


class WatcherGroup:
    """A set of watchers that have all received their events up to the same revision.

    The watchers are indexed by the key or range that they watch. ``position`` is the next revision
    to deliver to them. ``WatchHub`` maintains it.
    """

    __slots__ = ("_exact", "_ranges", "position", "prev_kv_count", "size")

    def __init__(self, position: int) -> None:
        self.position = position
        self.size = 0
        self.prev_kv_count = 0  # the number of watchers that requested prev_kv
        self._exact: dict[bytes, Topic] = {}
        self._ranges: RangeIndex[Topic] = RangeIndex()

    def add(self, watcher: Watcher) -> None:
        """Add a watcher that is in no group."""
        assert watcher.group is None, watcher.watch_id
        watcher.group = self
        self.size += 1
        self.prev_kv_count += watcher.options & PREV_KV != 0
        key, end = watcher.key, watcher.end
        topic = self._exact.get(key) if end is None else self._ranges.get(key, end)
        if topic is None:
            topic = Topic()
            if end is None:
                self._exact[key] = topic
            else:
                self._ranges.add(key, end, topic)
        topic.add(watcher)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher from this group."""
        assert watcher.group is self, watcher.watch_id
        watcher.group = None
        self.size -= 1
        self.prev_kv_count -= watcher.options & PREV_KV != 0
        key, end = watcher.key, watcher.end
        topic = self._exact.get(key) if end is None else self._ranges.get(key, end)
        assert topic is not None, (key, end)
        topic.remove(watcher)
        if topic.size == 0:
            if end is None:
                del self._exact[key]
            else:
                self._ranges.remove(key, end)

    def watchers(self) -> list[Watcher]:
        """Return all watchers in the group."""
        topics = [*self._exact.values(), *self._ranges.values()]
        return [w for topic in topics for same in topic.members.values() for w in same]

    def match(self, changes: list[Change], deliveries_max: int) -> tuple[list[Topic], int]:
        """Find the watchers of each change, and append the change's index to their topic's `hits`.

        Returns the topics that got hits, and the first revision that was not processed, or 0 if all
        changes were processed. Matching stops at a revision boundary once the number of deliveries
        (matching changes times watchers) exceeds `deliveries_max`. If the group watches only single
        keys, an unwatched change costs one dictionary lookup.
        """
        exact = self._exact
        ranges = self._ranges if len(self._ranges) else None
        touched: list[Topic] = []
        deliveries = 0
        revision = 0  # the revision of the last change that matched a watcher
        for index, change in enumerate(changes):
            topic = exact.get(change.key)
            if ranges is None:
                if topic is None:
                    continue
                topics = [topic]
            else:
                topics = ranges.holding(change.key)
                if topic is not None:
                    topics.append(topic)
                elif not topics:
                    continue
            if deliveries > deliveries_max and change.revision != revision:
                return touched, change.revision
            revision = change.revision
            for topic in topics:
                if not topic.hits:
                    touched.append(topic)
                topic.hits.append(index)
                deliveries += topic.size
        return touched, 0


def merged(one: WatcherGroup, other: WatcherGroup) -> WatcherGroup:
    """Merge two groups at the same position into the larger one, and return it."""
    assert one.position == other.position, (one.position, other.position)
    if one.size < other.size:
        one, other = other, one
    for watcher in other.watchers():
        other.remove(watcher)
        one.add(watcher)
    return one
