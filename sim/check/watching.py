"""Checks the watch guarantees for each watcher against the replayed changes.

    ordered      events arrive in ascending revision order
    unique       no event arrives twice
    reliable     no event is missing between two delivered events
    atomic       the events of one revision arrive in one message, unless marked as a fragment
    resumable    a watch that starts at a revision receives all events from that revision on,
                 or a compaction error
    bookmarkable a progress notification for revision r arrives after all events up to r

The checker also verifies that each event matches the write (type, key-value and previous
key-value), that filters and key ranges are respected, and that watchers still connected at the end
have received their events.

The reference is `linear.Verdict.changes`. Without it, only order, uniqueness and atomicity are
checked.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from sim.check.history import Event, Message, Violation, Watcher
from sim.check.model import within


def seen_events(
    watchers: Iterable[Watcher], answered: Collection[int] = ()
) -> dict[int, list[Event]]:
    """The distinct events that watchers received, by revision, as evidence for `linear.check`.

    A previous key-value also reveals the write that created it, unless its revision is in
    `answered`.
    """
    found: dict[int, dict[tuple[str, bytes], Event]] = defaultdict(dict)
    for watcher in watchers:
        for message in watcher.messages:
            for event in message.events:
                told = found[event.kv.mod_revision]
                prev = event.prev
                if prev is None:  # a watcher that requested it may have recorded it
                    told.setdefault((event.kind, event.kv.key), event)
                    continue
                told[event.kind, event.kv.key] = event
                if prev.mod_revision not in answered:
                    put = Event("put", prev)
                    found[prev.mod_revision].setdefault(("put", prev.key), put)
    return {revision: list(events.values()) for revision, events in found.items()}


def check(
    watchers: Sequence[Watcher],
    changes: Mapping[int, Sequence[Event]] | None,
    compacted: int = 0,
    alive: Collection[int] = (),
    final_revision: int = 0,
) -> list[Violation]:
    """Check all watchers.

    `compacted` is the highest requested compaction revision; previous key-values below it may be
    missing. `alive` has the IDs of the watchers that stayed connected long enough while the store
    was idle at `final_revision`. They must have received every event up to that revision.
    """
    violations: list[Violation] = []
    for watcher in watchers:
        sequence = None if changes is None else _ExpectedEvents(watcher, changes)
        end = final_revision if watcher.id in alive else 0
        found = _Checker(watcher, sequence, compacted).run(end)
        if found is not None:
            violations.append(found)
    return violations


def begins_at(watcher: Watcher) -> int:
    """The first revision that a watcher must receive, or 0 if it was not created."""
    if watcher.request.start_revision:
        return watcher.request.start_revision
    for message in watcher.messages:
        if message.kind == "created":
            return message.revision + 1
    return 0


class _ExpectedEvents:
    """The events that a watcher must receive, in order, and how many have arrived."""

    def __init__(self, watcher: Watcher, changes: Mapping[int, Sequence[Event]]) -> None:
        request = watcher.request
        first = begins_at(watcher)
        self.events = [
            event
            for revision in sorted(changes)
            if revision >= first
            for event in changes[revision]
            if within(event.kv.key, request.key, request.end)
            and not (request.no_put if event.kind == "put" else request.no_delete)
        ]
        self.revisions = [event.kv.mod_revision for event in self.events]
        self.place = 0

    def due(self, revision: int) -> Event | None:
        """The first event up to `revision` that has not come, if there is one."""
        if self.place < bisect_right(self.revisions, revision):
            return self.events[self.place]
        return None


class _Checker:
    """Checks one watcher."""

    def __init__(self, watcher: Watcher, sequence: _ExpectedEvents | None, compacted: int) -> None:
        self.watcher = watcher
        self.sequence = sequence
        self.compacted = compacted
        self.last_revision = 0
        self.bookmark = 0
        self.is_fragment = False
        self.is_ended = False
        self.seen: set[bytes] = set()
        """Keys of the last revision that came: their events are not to come again."""

    def run(self, final_revision: int) -> Violation | None:
        """The first broken guarantee, or None."""
        for message in self.watcher.messages:
            found = self._take(message)
            if found is not None:
                return found
        if final_revision and not self.is_ended and begins_at(self.watcher) and self.sequence:
            missing = self.sequence.due(final_revision)
            if missing is not None:
                return self._broken("a watch stalled", f"never received {missing}")
            if self.is_fragment:
                return self._broken("an incomplete fragmented response", "nothing came after it")
        return None

    def _take(self, message: Message) -> Violation | None:
        if self.is_ended:
            return self._broken("a response on a closed watch", str(message))
        if message.kind == "events":
            return self._take_events(message)
        if self.is_fragment:
            return self._broken("an incomplete fragmented response", f"{message} came after it")
        if message.kind == "progress":
            return self._take_progress(message)
        if message.kind == "compacted":
            self.is_ended = True
            return self._take_compacted(message)
        self.is_ended = message.kind == "cancelled"
        return None

    def _take_events(self, message: Message) -> Violation | None:
        if not message.events:
            return self._broken("an empty watch response", str(message))
        first = message.events[0].kv.mod_revision
        if first == self.last_revision and not self.is_fragment:
            invariant = "a watch split a revision"
            if message.events[0].kv.key in self.seen:
                invariant = "a watch repeated an event"
            return self._broken(invariant, str(message.events[0]))
        self.is_fragment = message.fragment
        for event in message.events:
            found = self._take_event(event)
            if found is not None:
                return found
        return None

    def _take_event(self, event: Event) -> Violation | None:
        revision = event.kv.mod_revision
        if revision < begins_at(self.watcher):
            return self._broken("a watch began too early", str(event))
        if revision < self.last_revision:
            detail = f"{event} after revision {self.last_revision}"
            return self._broken("a watch went back", detail)
        if revision <= self.bookmark:
            detail = f"{event} after progress at {self.bookmark}"
            return self._broken("progress overtook an event", detail)
        if revision > self.last_revision:
            self.last_revision = revision
            self.seen = set()
        if event.kv.key in self.seen:
            return self._broken("a watch repeated an event", str(event))
        self.seen.add(event.kv.key)
        return self._compare(event)

    def _compare(self, event: Event) -> Violation | None:
        sequence = self.sequence
        if sequence is None:
            return None
        if sequence.place == len(sequence.events):
            return self._broken("an event without a write", str(event))
        expected = sequence.events[sequence.place]
        sequence.place += 1
        if event.kv != expected.kv or event.kind != expected.kind:
            if expected.kv.mod_revision < event.kv.mod_revision:
                detail = f"{expected} is missing before {event}"
                return self._broken("a watch missed an event", detail)
            detail = f"{event} instead of {expected}"
            return self._broken("an event without a write", detail)
        wanted = expected.prev if self.watcher.request.prev_kv else None
        may_be_gone = event.prev is None and event.kv.mod_revision - 1 < self.compacted
        if event.prev != wanted and not may_be_gone:
            return self._broken("a wrong previous key-value", f"{event} instead of {wanted}")
        return None

    def _take_progress(self, message: Message) -> Violation | None:
        if message.revision < self.bookmark:
            return self._broken("progress went back", f"{message} after {self.bookmark}")
        self.bookmark = message.revision
        missing = self.sequence.due(message.revision) if self.sequence else None
        if missing is not None:
            detail = f"{missing} had not come before progress at {message.revision}"
            return self._broken("progress overtook an event", detail)
        return None

    def _take_compacted(self, message: Message) -> Violation | None:
        """Only a watcher that still needs a compacted revision may be canceled as compacted."""
        needs = max(begins_at(self.watcher), self.last_revision + 1)
        if not message.compact_revision:
            return self._broken("a compacted watch lacks its compact revision", str(message))
        if needs >= message.compact_revision:
            return self._broken(
                "a watch was closed without a cause", f"{message} at revision {needs}"
            )
        return None

    def _broken(self, invariant: str, detail: str) -> Violation:
        return Violation(invariant, f"{self.watcher}: {detail}")
