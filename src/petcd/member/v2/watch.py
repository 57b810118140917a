"""v2 watchers: derives events from the store's changes, live or from any retained revision.

    changes of one revision + its v2 metadata --> one Event --> the watchers of the event's path
    lagging watcher --(reads history in batches until it has caught up)--> live watcher

An event goes to:

* watchers of its path,
* recursive watchers of an ancestor, unless a path component below that ancestor begins with an
  underscore,
* all watchers of paths under a directory, if the event removed that directory.

A v3 put is reported as `set` and a v3 delete as `delete`. A change to the key `<path>/`, which
represents a directory, produces an event only if the revision's note (its v2 metadata) names that
directory. TTL refreshes produce no events.

Past events are rebuilt from the store's history, whereas etcd retains only the last 1000 events. A
watcher can therefore start at any revision above the compacted revision. It cannot start at the
compacted revision itself, because events include the previous values, which compaction removed.

Invariants: a watcher receives every event from its start index exactly once, complete and in order.
If that is impossible, the watcher is closed. Each `catch_up_step` reads a bounded number of
changes.

This module does not handle HTTP and stores no events. Source: etcd's v2 store (watcher hub, event
history).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import groupby
from operator import attrgetter
from typing import Final

from petcd.auth.identity import NOBODY
from petcd.member.v2 import nodes, paths
from petcd.member.v2.errors import HistoryCleared
from petcd.member.v2.nodes import Event, Node
from petcd.member.v2.notes import REMOVALS, Note
from petcd.member.v2.view import V2View
from petcd.mvcc.revision import DELETE, Change
from petcd.slices import SLICE_BYTES
from petcd.wire.hot import decode_kv

# The number of past changes that one `catch_up_step` reads for a lagging watcher. Each change takes
# 10 to 20 us.
SLICE_CHANGES: Final = 150

_revision_of: Final = attrgetter("revision")

# Called with each event, or with None if the watch closes without an event.
Deliver = Callable[[Event | None], None]


class V2Watch:
    """One v2 watcher.

    It closes after its first event, unless the client requested a stream of events (`stream=true`).
    """

    __slots__ = (
        *("deliver", "ended", "history", "history_end", "next_revision"),
        *("path", "recursive", "stream", "told", "who"),
    )

    def __init__(
        self,
        path: bytes,
        recursive: bool,
        stream: bool,
        since: int,
        deliver: Deliver,
        told: int = 0,
    ) -> None:
        self.path = path
        self.recursive = recursive
        self.stream = stream
        self.deliver = deliver
        self.ended = False
        # Events below this revision were not requested or have been delivered.
        self.next_revision = since
        # A v3 transaction can produce several events in one revision, but a long poll returns only
        # one event. Until the watcher delivers an event, `told` is the number of events of
        # `next_revision` to skip because the client already has them. After a long poll has
        # received its event, `told` is the number of events that the client now has from that
        # event's revision, so that its next poll can skip them. It is 0 if that revision cannot
        # have more events for this watcher.
        self.told = told
        self.history: Iterator[tuple[int, Iterator[Change]]] | None = None
        self.history_end = 0  # The revision at which `history` ends, exclusive.
        self.who = NOBODY  # The user whose permissions apply.

    def wants(self, path: bytes, directory_gone: bool) -> bool:
        """Return whether this watcher should receive an event on `path`.

        `directory_gone` is true if the event removed a directory.
        """
        watched = self.path
        if path == watched:
            return True
        if self.recursive and paths.is_below(path, watched):
            return not paths.is_hidden_from(watched, path)
        return directory_gone and paths.is_below(watched, path)

    def may_want(self, change: Change) -> bool:
        """A fast prefilter: False means that this change produces no event for the watcher."""
        return change.kind == DELETE or change.key.startswith(self.path)


class V2Watchers:
    """All v2 watchers of a member. Create it after the store is loaded."""

    def __init__(self, view: V2View, behind: Callable[[], None]) -> None:
        """Create an empty set of watchers.

        The callback `behind` is called when a watcher lags behind the store. The caller must then
        call `catch_up_step` until it returns False.
        """
        self._view = view
        self._store = view.store
        self._signal = behind
        self._notified = view.store.revision
        self._live: dict[bytes, dict[V2Watch, None]] = {}
        self._behind: dict[V2Watch, None] = {}

    def add(
        self,
        path: bytes,
        recursive: bool,
        stream: bool,
        since: int,
        deliver: Deliver,
        told: int = 0,
    ) -> V2Watch:
        """Watch `path` from index `since`, or from now if `since` is 0. Raises HistoryCleared.

        `told` is the number of events of revision `since` to skip, because the client received them
        from an earlier watch. Take that number from the earlier watch's `V2Watch.told`. No event is
        delivered before this method returns.
        """
        store = self._store
        oldest = max(store.compact_revision, 0) + 1
        if 0 < since < oldest:
            cause = f"the requested history has been cleared [{oldest}/{since}]"
            raise HistoryCleared(cause, store.revision)
        watch = V2Watch(path, recursive, stream, since or store.revision + 1, deliver, told)
        self._view.stats.watchers += 1
        if watch.next_revision > self._notified:
            self._live.setdefault(path, {})[watch] = None
        else:
            self._behind[watch] = None
            self._signal()
        return watch

    def remove(self, watch: V2Watch) -> None:
        """Remove a watch without calling its `deliver` callback, unless it is already closed."""
        if watch.ended:
            return
        watch.ended = True
        self._view.stats.watchers -= 1
        if watch in self._behind:
            del self._behind[watch]
            return
        there = self._live[watch.path]
        del there[watch]
        if not there:
            del self._live[watch.path]

    def open(self) -> list[V2Watch]:
        """Return all open watches."""
        return [*self._behind, *(w for there in self._live.values() for w in there)]

    def close(self) -> None:
        """Close all watches without an event, when the member shuts down."""
        for watch in self.open():
            self.end(watch)

    def end(self, watch: V2Watch) -> None:
        """Close a watch by delivering None, unless it is already closed."""
        if not watch.ended:
            self.remove(watch)
            watch.deliver(None)

    def _deliver(self, watch: V2Watch, event: Event) -> None:
        if not watch.stream:
            self.remove(watch)
        watch.deliver(event)

    # -- live events -------------------------------------------------------------------------------

    def notify(self, changes: list[Change]) -> None:
        """Deliver newly applied changes, which must be complete revisions in order."""
        self._notified = changes[-1].revision
        if not self._live:
            return
        for revision, group in groupby(changes, _revision_of):
            of_revision = list(group)
            several = len(of_revision) > 1
            for path, change, note in self._event_sources(revision, of_revision):
                watches = self._watching(path, _directory_gone(note))
                wanting = [w for w in watches if w.next_revision <= revision]
                if wanting:
                    event = self._event(path, revision, of_revision, change, note)
                    for watch in wanting:
                        if not watch.ended:
                            watch.told = int(several and note is None and watch.recursive)
                            self._deliver(watch, event)

    def skip_to(self, revision: int) -> None:
        """Handle a snapshot installation, which moved the store to `revision` without calling
        `notify`.

        All watchers catch up from history. A watcher whose revisions were compacted is closed.
        """
        for there in self._live.values():
            for watch in there:
                watch.next_revision = max(watch.next_revision, self._notified + 1)
                self._behind[watch] = None
        self._live.clear()
        for watch in self._behind:
            watch.history = None
        self._notified = max(self._notified, revision)
        if self._behind:
            self._signal()

    def _watching(self, path: bytes, directory_gone: bool) -> list[V2Watch]:
        """Return the caught-up watches that should receive an event on `path`."""
        live = self._live
        found = [
            watch
            for above in (paths.ROOT, *paths.ancestors(path), path)
            for watch in live.get(above, ())
            if watch.wants(path, False)
        ]
        if directory_gone:
            found += [
                watch
                for watched, there in live.items()
                if paths.is_below(watched, path)
                for watch in there
            ]
        return found

    # -- catching up from history ------------------------------------------------------------------

    def catch_up_step(self) -> bool:
        """Read part of the history for one lagging watcher. Return whether work remains.

        The lagging watchers are served round-robin.
        """
        if self._behind:
            watch = next(iter(self._behind))
            del self._behind[watch]
            self._behind[watch] = None
            if watch.next_revision <= self._store.compact_revision:
                self.end(watch)
            else:
                self._read(watch)
        return bool(self._behind)

    def _read(self, watch: V2Watch) -> None:
        if watch.history is None:
            watch.history_end = self._notified + 1
            changes = self._store.history(watch.next_revision, watch.history_end, False)
            watch.history = groupby(changes, _revision_of)
        count = size = 0
        for revision, group in watch.history:
            changes_of = list(group)
            count += len(changes_of)
            size += sum([len(change.kv) for change in changes_of])
            if any(watch.may_want(change) for change in changes_of):
                self._offer(watch, revision, changes_of)
            if watch.ended:
                return
            watch.next_revision, watch.told = revision + 1, 0
            if count >= SLICE_CHANGES or size >= SLICE_BYTES:
                return
        watch.history = None
        # Never move `next_revision` back: the watch may have been created for a future revision.
        watch.next_revision = max(watch.next_revision, watch.history_end)
        if watch.next_revision > self._notified:
            del self._behind[watch]
            self._live.setdefault(watch.path, {})[watch] = None

    def _offer(self, watch: V2Watch, revision: int, changes: list[Change]) -> None:
        several, known, count = len(changes) > 1, watch.told, 0
        for path, change, note in self._event_sources(revision, changes):
            if watch.wants(path, _directory_gone(note)):
                count += 1
                if count <= known:
                    continue
                watch.told = count if several and note is None and watch.recursive else 0
                self._deliver(watch, self._event(path, revision, changes, change, note))
                if watch.ended:
                    return

    # -- events -------------------------------------------------------------------------------

    def _event_sources(
        self, revision: int, changes: list[Change]
    ) -> Iterator[tuple[bytes, Change | None, Note | None]]:
        """Yield (path, change, note) for each v2 event of one revision.

        `change` is the store's change to the node's own key, or None if that key did not change.
        `note` is the revision's v2 metadata, or None if the revision has none.
        """
        note = self._view.notes.get(revision)
        if note is not None:
            if not note.refresh:
                key = note.key
                yield note.path, next((c for c in changes if c.key == key), None), note
            return
        for change in changes:
            if paths.is_shown(change.key):
                yield change.key, change, None

    def _event(
        self,
        path: bytes,
        revision: int,
        changes: list[Change],
        change: Change | None,
        note: Note | None,
    ) -> Event:
        if note is None:
            assert change is not None, revision
            prev = self._before(change)
            if change.kind == DELETE:
                created = prev.created if prev is not None else 0
                node = Node(path, None, False, revision, created)
                return Event(nodes.DELETE, node, prev, revision)
            value = decode_kv(change.kv)[4]
            return Event(nodes.SET, Node(path, value, False, revision, revision), prev, revision)
        prev = None if change is None or note.action == nodes.CREATE else self._before(change)
        if prev is None and note.is_dir and note.action == nodes.SET:
            file = next((c for c in changes if c.key == path), None)
            prev = None if file is None else self._before(file)
        elif prev is None and note.is_dir and note.action != nodes.CREATE:
            prev = Node(path, None, True, 0, 0)
        if note.action in REMOVALS:
            node = Node(path, None, note.is_dir, revision, note.created)
            return Event(note.action, node, prev, revision)
        put = None if note.is_dir or change is None else decode_kv(change.kv)[4]
        created = note.created or revision
        node = Node(path, put, note.is_dir, revision, created, note.expiration_ns)
        return Event(note.action, node, prev, revision)

    def _before(self, change: Change) -> Node | None:
        """Return the node at a change's key before the change, or None if there was none."""
        row = change.prev_revision or self._store.prev_revision(change)
        kv = None if row is None else self._store.kv_at(*row)
        return None if kv is None else self._view.node_of(kv)


def _directory_gone(note: Note | None) -> bool:
    return note is not None and note.is_dir and note.action in REMOVALS
