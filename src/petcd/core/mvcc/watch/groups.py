"""Watchers, and groups of watchers that are at the same revision.

    WatcherGroup
      exact   key          -> Topic     one lookup per change
      ranges  [start, end) -> Topic     see watch_ranges

A topic is the set of a group's watchers that watch exactly the same key or range. Within a topic,
watchers are grouped by their options, so that a response is encoded once for all watchers with the
same options. A topic moves to another group in constant time, however many watchers it has.

Invariants:

* A group's position is the next revision to deliver to it. Every watcher in the group has been sent
  all its events below that revision, and none at or above it. Delivery therefore needs no
  per-watcher revision check.
* A watcher belongs to at most one topic, and a topic with watchers belongs to exactly one group.
* A topic's `hits` and `unfinished` are empty except during a delivery to its group.

`delivery` sends the responses, and `hub` moves watchers between groups.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Final

from petcd.core.mvcc.revision import Change
from petcd.core.mvcc.watch.events import Events
from petcd.core.mvcc.watch.output import WatchOutput
from petcd.core.mvcc.watch.ranges import RangeIndex
from petcd.wire.fast.hot import watch_response

# Watcher option bits. NO_PUT equals 1 << PUT, and NO_DELETE equals 1 << DELETE.
NO_PUT: Final = 1
NO_DELETE: Final = 2
PREV_KV: Final = 4
FRAGMENT: Final = 8


class Outlet:
    """What the watchers of one stream share.

    Attributes:
        parked: The watchers that had events while the stream could not accept them. They catch up
            from the store's history after the stream has drained.
        parked_from: No parked watcher needs a revision below this revision.
    """

    __slots__ = ("output", "parked", "parked_from")

    def __init__(self, output: WatchOutput) -> None:
        self.output = output
        self.parked: dict[Watcher, None] = {}
        self.parked_from = 0


class Watcher:
    """A watch on the range [key, end), or on the single ``key`` if ``end`` is None.

    An ``end`` of b"" means no upper bound. ``topic`` is None while the watcher waits for its stream
    to drain or for memory, and after it has been cancelled.
    """

    __slots__ = (
        "end",
        "ended",
        "id_field",
        "key",
        "next_revision",
        "options",
        "outlet",
        "quiet",
        "start_revision",
        "topic",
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
        self.topic: Topic | None = None
        header_field = watch_response(b"", 0, b"")
        self.id_field = watch_response(b"", watch_id, b"")[len(header_field) :]

    @property
    def group(self) -> WatcherGroup | None:
        """The group that the watcher is in, if any."""
        return None if self.topic is None else self.topic.group


class Topic:
    """The watchers of a group that watch the same key or range, grouped by their options.

    Attributes:
        hits: The changes to deliver to these watchers, as indexes into the list of changes that was
            passed to `WatcherGroup.match`.
        unfinished: The events of a revision that has not been read completely, by watcher options.
    """

    __slots__ = ("end", "group", "hits", "key", "members", "prev_kv_count", "size", "unfinished")

    def __init__(self, key: bytes, end: bytes | None, group: WatcherGroup) -> None:
        self.key = key
        self.end = end
        self.group = group
        self.members: dict[int, dict[Watcher, None]] = {}
        self.size = 0
        self.prev_kv_count = 0
        self.hits: list[int] = []
        self.unfinished: dict[int, Events] = {}

    def watchers(self, limit: int) -> list[Watcher]:
        """Return up to `limit` of the topic's watchers."""
        found: list[Watcher] = []
        for same_options in self.members.values():
            found += islice(same_options, limit - len(found))
        return found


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
        assert watcher.topic is None, watcher.watch_id
        topic = self._find(watcher.key, watcher.end)
        if topic is None:
            topic = Topic(watcher.key, watcher.end, self)
            self._attach(topic)
        watcher.topic = topic
        topic.members.setdefault(watcher.options, {})[watcher] = None
        self._count(topic, watcher, 1)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher from this group."""
        topic = watcher.topic
        assert topic is not None and topic.group is self, watcher.watch_id
        watcher.topic = None
        same_options = topic.members[watcher.options]
        del same_options[watcher]
        if not same_options:
            del topic.members[watcher.options]
        self._count(topic, watcher, -1)
        if topic.size == 0:
            self._detach(topic)

    def watchers(self, limit: int) -> list[Watcher]:
        """Return up to `limit` of the group's watchers."""
        found: list[Watcher] = []
        for topic in self._topics(limit):
            found += topic.watchers(limit - len(found))
        return found

    def split_off(self, topics: Iterable[Topic]) -> WatcherGroup:
        """Move `topics` to a new group, and return that group."""
        other = WatcherGroup(self.position)
        for topic in topics:
            if topic.size:
                self._detach(topic)
                other._attach(topic)
        return other

    def absorb(self, other: WatcherGroup, moves_max: int) -> None:
        """Move watchers from `other`, which must be at the same position, into this group.

        Stops after `moves_max` moves. A move transfers one topic, or one watcher of a topic that
        both groups have.
        """
        assert self.position == other.position, (self.position, other.position)
        for topic in other._topics(moves_max):
            if moves_max <= 0:
                break
            moves_max -= 1
            mine = self._find(topic.key, topic.end)
            if mine is None or mine.size < topic.size:
                other._detach(topic)
                if mine is not None:
                    self._detach(mine)
                    other._attach(mine)
                self._attach(topic)
                if mine is None:
                    continue
                topic = mine
            for watcher in topic.watchers(moves_max + 1):
                other.remove(watcher)
                self.add(watcher)
                moves_max -= 1

    def match(self, changes: list[Change], start: int, hits_max: int) -> tuple[list[Topic], int]:
        """Find the topics of each change from `changes[start]` on, and add to their `hits`.

        Returns the topics that got hits, and the index of the first change that was not processed.
        Matching stops early once `hits_max` hits were added. If the group watches only single keys,
        an unwatched change costs one dictionary lookup.
        """
        exact = self._exact
        ranges = self._ranges if len(self._ranges) else None
        touched: list[Topic] = []
        for index in range(start, len(changes)):
            key = changes[index].key
            topic = exact.get(key)
            if ranges is None:
                if topic is None:
                    continue
                topics = [topic]
            else:
                topics = ranges.holding(key)
                if topic is not None:
                    topics.append(topic)
            for topic in topics:
                if not topic.hits:
                    touched.append(topic)
                topic.hits.append(index)
            hits_max -= len(topics)
            if hits_max <= 0:
                return touched, index + 1
        return touched, len(changes)

    def _find(self, key: bytes, end: bytes | None) -> Topic | None:
        return self._exact.get(key) if end is None else self._ranges.get(key, end)

    def _topics(self, limit: int) -> list[Topic]:
        topics = list(islice(self._exact.values(), limit))
        return topics + self._ranges.values(limit - len(topics))

    def _count(self, topic: Topic, watcher: Watcher, difference: int) -> None:
        topic.size += difference
        self.size += difference
        if watcher.options & PREV_KV:
            topic.prev_kv_count += difference
            self.prev_kv_count += difference

    def _attach(self, topic: Topic) -> None:
        topic.group = self
        self.size += topic.size
        self.prev_kv_count += topic.prev_kv_count
        if topic.end is None:
            self._exact[topic.key] = topic
        else:
            self._ranges.add(topic.key, topic.end, topic)

    def _detach(self, topic: Topic) -> None:
        assert topic.group is self, (topic.key, topic.end)
        self.size -= topic.size
        self.prev_kv_count -= topic.prev_kv_count
        if topic.end is None:
            del self._exact[topic.key]
        else:
            self._ranges.remove(topic.key, topic.end)
