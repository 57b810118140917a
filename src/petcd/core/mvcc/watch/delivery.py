"""Delivers changes to one group of watchers, in steps of bounded work.

    changes -> match topics -> encode once per topic and options -> one response per watcher

The number of changes, the size of their previous values and the number of watchers are all
unlimited, so a delivery counts its work and yields whenever its budget is spent. Watchers
may be removed from the group between two steps, but no watcher is added.

The events of a large response wait in memory until their revision has been read completely. If
other responses have used up the memory budget for watches, a response that exceeds its share is
dropped and its watchers are postponed. They get the revision again from the store's history.

`hub` reads the changes, and tracks the position of each group.
"""

from collections import deque
from collections.abc import Generator
from typing import Final, Protocol

from petcd.base import steps
from petcd.base.memory_budget import MemoryBudget
from petcd.base.steps import StepBudget
from petcd.core.mvcc.revision import Change
from petcd.core.mvcc.watch.events import (
    EventEncoder,
    Events,
    HeaderFactory,
    PrevReader,
    header_field,
)
from petcd.core.mvcc.watch.groups import FRAGMENT, PREV_KV, Outlet, Topic, Watcher, WatcherGroup
from petcd.core.mvcc.watch.output import WatchOutput

# Costs in twentieths of a row (see `STEP_ROWS`). Each KiB that is copied costs one more unit.
EVENT_WORK: Final = 4
PREV_KV_WORK: Final = 20
RESPONSE_WORK: Final = 4
LARGE_RESPONSE_WORK: Final = 400
# The number of (change, topic) pairs that are matched before their events are encoded.
HITS_MAX = 2_000
# Responses up to these sizes never wait for memory. The first limit applies if the response can be
# sent at once, and the second if the rest of its revision has yet to be read.
COMPLETE_FREE_BYTES = 8 * 1024 * 1024
UNFINISHED_FREE_BYTES = 4 * 1024
# gRPC clients do not accept a longer message.
MESSAGE_BYTES_MAX: Final = (1 << 31) - 1024

Steps = Generator[None]


class Deliveries(Protocol):
    """The part of the hub's interface that a delivery uses."""

    events_total: int

    @property
    def header(self) -> HeaderFactory:
        """Encodes a ResponseHeader for a revision."""
        ...

    @property
    def prev_kv(self) -> PrevReader:
        """Reads the previous value of a changed key."""
        ...

    @property
    def memory(self) -> MemoryBudget:
        """The member's memory budget."""
        ...

    @property
    def fragment_bytes(self) -> int:
        """The size at which a response is split, if the watcher requested fragments."""
        ...

    def park(self, watcher: Watcher, missed_revision: int) -> None:
        """Take a watcher out of its group until its stream has drained."""
        ...

    def postpone(self, watcher: Watcher, missed_revision: int) -> None:
        """Take a watcher out of its group until memory has been released."""
        ...

    def cancel_too_large(self, watcher: Watcher, revision: int) -> None:
        """Cancel a watcher because its events of `revision` can never be sent."""
        ...

    def resume(self, outlet: Outlet) -> None:
        """Start sending the backlog of a stream."""
        ...


class Delivery:
    """Sends one batch of revisions, or one large revision, to the watchers of a group.

    Attributes:
        unsent: The topics that still have responses to get. None until all changes are matched.
    """

    def __init__(self, hub: Deliveries, header_revision: int) -> None:
        """Each response header carries `header_revision`, or the revision of the response's last
        event if `header_revision` is 0."""
        self.unsent: deque[Topic] | None = None
        self._hub = hub
        self._header_revision = header_revision
        self._head = b""
        self._head_revision = 0
        self._budget = StepBudget(20 * steps.STEP_ROWS)
        self._batched: list[WatchOutput] = []
        self._unfinished: dict[Topic, None] = {}
        self._has_split_revision = False

    def steps(self, group: WatcherGroup, changes: list[Change], is_complete: bool) -> Steps:
        """Deliver `changes`.

        If `is_complete` is false, the last revision continues in the next call. The caller must
        then call this method again, or call `abandon`.
        """
        encoder = EventEncoder(changes, self._hub.prev_kv)
        end = 0
        while True:
            start = end
            touched, end = group.match(changes, start, HITS_MAX)
            self._budget.charge(end - start)
            is_last = end == len(changes)
            sends = is_complete if is_last else changes[end].revision != changes[end - 1].revision
            topics = self._in_order(touched, sends)
            if is_last and is_complete:
                self.unsent = topics
            while topics:
                topic = topics[0]
                hits, topic.hits = topic.hits, []
                for options in list(topic.members):
                    yield from self._serve(topic, options, encoder, hits, sends)
                if sends and topic.unfinished:
                    _drop_unfinished(topic)  # their watchers were cancelled meanwhile
                topics.popleft()
            if is_last:
                break
            if self._is_spent():
                yield
        self._flush()

    def abandon(self) -> Steps:
        """Drop the events of a revision whose remaining changes can no longer be read."""
        for topic in self._unfinished:
            _drop_unfinished(topic)
            self._budget.charge(1)
            if self._is_spent():
                yield

    def _in_order(self, touched: list[Topic], sends: bool) -> deque[Topic]:
        """Return the topics to serve next. Small topics come first, so that they do not wait."""
        if not sends:
            self._has_split_revision = True
            self._unfinished.update(dict.fromkeys(touched))
        elif self._unfinished:
            self._unfinished.update(dict.fromkeys(touched))
            touched, self._unfinished = list(self._unfinished), {}
        if 1 < len(touched) <= HITS_MAX:
            touched.sort(key=_size_of)
        return deque(touched)

    def _serve(
        self, topic: Topic, options: int, encoder: EventEncoder, hits: list[int], sends: bool
    ) -> Steps:
        """Encode the changes at the indexes `hits` for the topic's watchers that have `options`."""
        events = topic.unfinished.pop(options, None)
        for index in hits:
            if self._is_spent():
                yield
            self._budget.charge(1)
            change = encoder.changes[index]
            if options >> change.kind & 1:
                continue  # filtered out by NO_PUT or NO_DELETE
            if events is not None and change.revision != events.last and events.is_full():
                yield from self._send(topic, options, events)
                events = None
            if options not in topic.members:
                break  # all of these watchers were parked or cancelled
            if events is None:
                events = self._new_events(change.revision, options)
            event = encoder.event(index, options & PREV_KV != 0)
            events.add(event, change.revision)
            self._budget.charge(
                (PREV_KV_WORK if options & PREV_KV else EVENT_WORK) + (len(event) >> 10)
            )
            if events.size > COMPLETE_FREE_BYTES and not self._reserve(events, options):
                yield from self._give_up(topic, options, events)
                return
        if events is None:
            return
        if sends:
            yield from self._send(topic, options, events)
        elif events.size <= UNFINISHED_FREE_BYTES or self._reserve(events, options):
            topic.unfinished[options] = events
        else:
            yield from self._give_up(topic, options, events)

    def _new_events(self, revision: int, options: int) -> Events:
        hub, fragment_bytes = self._hub, 0
        if options & FRAGMENT:
            fragment_bytes = max(1, hub.fragment_bytes - len(self._head_for(revision)))
        return Events(revision, hub.memory.watches, fragment_bytes)

    def _reserve(self, events: Events, options: int) -> bool:
        """Charge `events` to the memory budget. Return False if the response must be dropped.

        While it is built, a response has a guaranteed share, like a connection.
        """
        account = self._hub.memory.watches
        if not account.may_overdraw(events.charged_bytes) and events.size > account.share_of(
            events
        ):
            return False
        events.charge()
        return not self._is_too_large(events, options)

    def _is_too_large(self, events: Events, options: int) -> bool:
        """Return whether `events` cannot be sent even if no other response holds memory."""
        if events.size > COMPLETE_FREE_BYTES and self._hub.memory.is_short:
            return True
        return events.size > MESSAGE_BYTES_MAX and not options & FRAGMENT

    def _give_up(self, topic: Topic, options: int, events: Events) -> Steps:
        """Drop `events`. Their watchers are cancelled if another attempt would fail too."""
        hub, is_too_large = self._hub, self._is_too_large(events, options)
        events.release()
        for watcher in _members(topic, options):
            if self._is_spent():
                yield
            self._budget.charge(RESPONSE_WORK)
            if watcher.topic is not topic:
                continue
            if is_too_large:
                hub.cancel_too_large(watcher, events.last)
            else:
                hub.postpone(watcher, events.first)

    def _send(self, topic: Topic, options: int, events: Events) -> Steps:
        """Give each watcher a response with `events`, or park the watcher if its stream is full."""
        hub, joined, head = self._hub, events.finish(), self._head_for(events.last)
        for watcher in _members(topic, options):
            if self._is_spent():
                yield
            self._budget.charge(RESPONSE_WORK)
            if watcher.topic is not topic:
                continue
            output = watcher.outlet.output
            is_ready = output.is_ready()
            if not is_ready and not self._joins_backlog(output, events):
                hub.park(watcher, events.first)
                continue
            watcher.quiet = False
            hub.events_total += events.count
            if joined:
                self._budget.charge(len(joined) >> 10)
                if not is_ready:
                    output.queue(head + watcher.id_field + joined, None)
                elif output.add(head + watcher.id_field + joined):
                    self._batched.append(output)
            else:
                self._budget.charge(LARGE_RESPONSE_WORK)
                output.queue(head + watcher.id_field, events)
                hub.resume(watcher.outlet)
        events.release()

    def _joins_backlog(self, output: WatchOutput, events: Events) -> bool:
        """Return whether a stream that is not ready must nevertheless accept `events`.

        Parking the watcher would save no memory if the stream already holds the same events. It
        would be wasteful if the events belong to the same large revision, which would have to be
        read again for each of the stream's watchers.
        """
        if output.can_queue(events.size):
            return True
        last = output.last_large
        if last is None or output.is_closed:
            return False
        return last is events or (self._has_split_revision and last.last == events.last)

    def _head_for(self, last_revision: int) -> bytes:
        """Return the encoded header field of a response that ends with `last_revision`."""
        revision = self._header_revision or last_revision
        if revision != self._head_revision:
            self._head_revision = revision
            self._head = header_field(self._hub.header(revision))
        return self._head

    def _is_spent(self) -> bool:
        """Return whether the caller must yield now. If so, prepare for the next step."""
        if not self._budget.spend(0):
            return False
        self._flush()
        return True

    def _flush(self) -> None:
        for output in self._batched:
            output.flush()
        self._batched.clear()


def _members(topic: Topic, options: int) -> list[Watcher]:
    watchers = topic.members.get(options)
    return [] if watchers is None else list(watchers)


def _size_of(topic: Topic) -> int:
    return topic.size * (len(topic.hits) + 1)


def _drop_unfinished(topic: Topic) -> None:
    for events in topic.unfinished.values():
        events.release()
    topic.unfinished.clear()
