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
If that is impossible, the watcher is closed. A watcher that `takes_one` is closed before a revision
that has several events for it. Each `catch_up_step` reads a bounded number of changes.

This module does not handle HTTP and stores no events. Source: etcd's v2 store (watcher hub, event
history).
"""

from collections.abc import Callable, Generator, Iterator
from itertools import chain, groupby, islice
from operator import attrgetter
from typing import Final

from sortedcontainers import SortedDict

from petcd.base import steps
from petcd.base.steps import ITEM_BYTES, StepBudget, finish
from petcd.core.auth.identity import NOBODY
from petcd.core.member.v2 import nodes, paths
from petcd.core.member.v2.access import keys_below
from petcd.core.member.v2.errors import HistoryCleared
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.notes import REMOVALS, Note
from petcd.core.member.v2.view import V2View
from petcd.core.mvcc.revision import DELETE, Change, LargeRevision
from petcd.wire.fast.hot import decode_kv

# The cost of one change, in units of `STEP_ITEMS`.
_CHANGE_ITEMS: Final = 9
# A search in the index may take this many key lookups, and one more per revision that it can skip.
SEARCH_WORK_MIN = 16

_revision_of: Final = attrgetter("revision")

# Called with each event, or with None if the watch closes without an event.
Deliver = Callable[[Event | None], None]


class V2Watch:
    """One v2 watcher.

    It closes after its first event, unless the client requested a stream of events (`stream=true`).
    """

    __slots__ = (
        *("on_live", "split_revision", "takes_one"),
        *("deliver", "ended", "history", "next_revision"),
        *("path", "recursive", "stream", "told", "who", "password_hash"),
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
        # A v3 transaction can produce several events in one revision. This is the number of events
        # of `next_revision` to skip, because the client already has them.
        self.told = told
        # Whether this is a long poll whose client could not request a revision's other events.
        self.takes_one = False
        self.split_revision = 0  # The revision with several events that has closed such a poll.
        self.on_live: Callable[[], None] | None = None  # Called once the watcher has caught up.
        self.history: Iterator[None] | None = None  # The catch-up that is in progress.
        self.who = NOBODY  # The user whose permissions apply.
        self.password_hash: bytes | None = None  # That user's hash when the watcher was added.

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
        self._live: SortedDict[bytes, dict[V2Watch, None]] = SortedDict()
        self._behind: dict[V2Watch, None] = {}
        view.store.retain_for(self._oldest_needed)

    def _oldest_needed(self) -> int:
        live = self._notified if self._live else self._store.revision
        return min([live, *[watch.next_revision - 1 for watch in self._behind]])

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
        from an earlier watch. No event is delivered before this method returns.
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
        watch.deliver, watch.history, watch.on_live = _discard, None, None  # They refer back to it.
        self._view.stats.watchers -= 1
        if watch in self._behind:
            del self._behind[watch]
        else:
            self._remove_live(watch)

    def is_behind(self, watch: V2Watch) -> bool:
        """Return whether a watch still has history to read."""
        return watch in self._behind

    def _remove_live(self, watch: V2Watch) -> None:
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
            self._deliver(watch, None)

    def _deliver(self, watch: V2Watch, event: Event | None) -> None:
        deliver = watch.deliver
        if event is None or not watch.stream:
            self.remove(watch)
        deliver(event)

    # -- live events -------------------------------------------------------------------------------

    def notify(self, changes: list[Change]) -> None:
        """Deliver newly applied changes, which must be complete revisions in order."""
        self._notified = changes[-1].revision
        if not self._live:
            return
        for revision, group in groupby(changes, _revision_of):
            of_revision = list(group)
            several = len(of_revision) > 1
            note = self._view.notes.get(revision)
            if note is not None:
                if not note.refresh:
                    self._notify_one(note.path, of_revision[0], note, False)
                continue
            for change in of_revision:
                if paths.is_shown(change.key):
                    self._notify_one(change.key, change, None, several)

    def _notify_one(self, path: bytes, change: Change, note: Note | None, several: bool) -> None:
        """Deliver one event to the caught-up watchers. `several`: the revision may have more."""
        watches = self._watching(path, _directory_gone(note))
        wanting = [watch for watch in watches if watch.next_revision <= change.revision]
        if not wanting:
            return
        event = self._noted_event(change.revision, note) if note else self._plain_event(change)
        for watch in wanting:
            if watch.ended:
                continue
            told = watch.told if watch.next_revision == change.revision else 0
            if told or (several and watch.takes_one):  # Only `_offer_steps` counts events.
                self._remove_live(watch)
                watch.next_revision, watch.told = change.revision, told
                self._behind[watch] = None
                self._signal()
            else:
                self._deliver(watch, event)

    def notify_large(self, large: LargeRevision) -> None:
        """Handle a revision that has too many changes for `notify`.

        The watchers whose keys the revision may have changed read its events from history.
        """
        note = self._view.notes.get(large.revision)
        if note is None:
            for path in list(self._live):
                if path <= large.last_key and large.first_key[: len(path)] <= path:
                    self._fall_behind(path)
        self._notified = large.revision
        if note is not None and not note.refresh:
            self._notify_one(note.path, large, note, False)
        if self._behind:
            self._signal()

    def skip_to(self, revision: int) -> None:
        """Handle a snapshot installation, which moved the store to `revision` without calling
        `notify`.

        All watchers catch up from history. A watcher whose revisions were compacted is closed.
        """
        for path in list(self._live):
            self._fall_behind(path)
        for watch in self._behind:
            watch.history = None
        self._notified = max(self._notified, revision)
        if self._behind:
            self._signal()

    def _fall_behind(self, path: bytes) -> None:
        """Make the caught-up watchers of `path` read all later revisions from history."""
        for watch in self._live.pop(path):
            if watch.next_revision <= self._notified:
                watch.next_revision, watch.told = self._notified + 1, 0
            self._behind[watch] = None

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
            below = live.irange(*keys_below(path), inclusive=(True, False))
            found += [watch for watched in below for watch in live[watched]]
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
            if watch.next_revision <= self._store.retained_revision():
                self.end(watch)
            else:
                self._read(watch)
        return bool(self._behind)

    def _read(self, watch: V2Watch) -> None:
        history = watch.history
        if history is None:
            history = watch.history = self._history_steps(watch)
        for _ in history:
            return
        watch.history = None
        if not watch.ended and watch.next_revision > self._notified:
            del self._behind[watch]
            self._live.setdefault(watch.path, {})[watch] = None
            if watch.on_live is not None:
                watch.on_live()

    def _history_steps(self, watch: V2Watch) -> Generator[None]:
        """Deliver a watcher's events up to the last notified revision, or until it closes.

        The watcher's `next_revision` and `told` are accurate at every yield, so the generator can
        be replaced with a new one at any time.
        """
        end, budget = self._notified + 1, StepBudget()
        while watch.next_revision < end:
            history = self._store.history(self._first_relevant(watch, end), end, False)
            for revision, group in groupby(history, _revision_of):
                if revision > watch.next_revision:
                    watch.next_revision, watch.told = revision, 0
                is_read = yield from self._offer_steps(watch, revision, group, budget)
                if watch.ended:
                    return
                watch.next_revision, watch.told = revision + 1, 0
                if not is_read:
                    break
            else:
                if watch.next_revision < end:  # The watch may be for a future revision.
                    watch.next_revision, watch.told = end, 0

    def _first_relevant(self, watch: V2Watch, end: int) -> int:
        """Return a revision, at most `end`, before which a lagging watcher has no further event.

        The removal of a parent directory is an event even for a path without keys. The index shows
        every event only if the path's range had a key, which such a removal would have deleted.
        """
        store, first, stop = self._store, watch.next_revision, keys_below(watch.path)[1]
        if not any(store.row_of(key, first - 1) for key in store.keys_from(watch.path, stop, 1)):
            return first
        work = min(SEARCH_WORK_MIN + end - first, steps.STEP_KEYS)
        found = finish(store.search_steps(watch.path, stop, first, work))
        return first if found is None else min([end, *[record[0] for record in found]])

    def _offer_steps(
        self, watch: V2Watch, revision: int, group: Iterator[Change], budget: StepBudget
    ) -> Generator[None, None, bool]:
        """Deliver the events of one revision. Return False if some changes were left unread."""
        head = list(islice(group, 2))
        note = self._view.notes.get(revision)
        known, count = watch.told, 0
        if note is not None:
            # The revision has one event, however many keys were deleted with a directory.
            head += islice(group, steps.STEP_REQUESTS)
            if not note.refresh and not known and watch.wants(note.path, _directory_gone(note)):
                watch.told = 1
                self._deliver(watch, self._noted_event(revision, note))
            if budget.spend(_CHANGE_ITEMS * len(head) + len(head[-1].kv) // ITEM_BYTES):
                yield
            return len(head) <= steps.STEP_REQUESTS
        only: Change | None = None
        for change in chain(head, group):
            key = change.key
            if key.startswith(watch.path) and paths.is_shown(key) and watch.wants(key, False):
                count += 1
                if watch.takes_one and count == 1:
                    only = change
                elif watch.takes_one:
                    watch.split_revision = revision
                    self.end(watch)
                elif count > known:
                    watch.told = count
                    self._deliver(watch, self._plain_event(change))
            if watch.ended:
                break
            if budget.spend(_CHANGE_ITEMS + len(change.kv) // ITEM_BYTES):
                yield
        if only is not None and not watch.ended:
            self._deliver(watch, self._plain_event(only))
        return True

    # -- events -------------------------------------------------------------------------------

    def _plain_event(self, change: Change) -> Event:
        """Return the event of a change in a revision without v2 metadata."""
        path, revision = change.key, change.revision
        prev = self._node_at(change.prev_revision or self._store.row_of(path, revision - 1))
        if change.kind == DELETE:
            node = Node(path, None, False, revision, prev.created if prev is not None else 0)
            return Event(nodes.DELETE, node, prev, revision)
        value = decode_kv(change.kv)[4]
        return Event(nodes.SET, Node(path, value, False, revision, revision), prev, revision)

    def _noted_event(self, revision: int, note: Note) -> Event:
        """Return the only event of a revision with the v2 metadata `note`."""
        path, store = note.path, self._store
        prev = None
        if note.action != nodes.CREATE:
            prev = self._node_at(store.row_of(note.key, revision - 1))
        if prev is None and note.is_dir and note.action == nodes.SET:
            prev = self._node_at(store.row_of(path, revision - 1))
        elif prev is None and note.is_dir and note.action != nodes.CREATE:
            prev = Node(path, None, True, 0, 0)
        if note.action in REMOVALS:
            node = Node(path, None, note.is_dir, revision, note.created)
            return Event(note.action, node, prev, revision)
        row = None if note.is_dir else store.row_of(path, revision)
        kv = None if row is None else store.kv_at(*row)
        put = None if kv is None else decode_kv(kv)[4]
        node = Node(path, put, note.is_dir, revision, note.created or revision, note.expiration_ns)
        return Event(note.action, node, prev, revision)

    def _node_at(self, row: tuple[int, int] | None) -> Node | None:
        """Return the node that was put at the (main, sub) revision `row`, if there is one."""
        kv = None if row is None else self._store.kv_at(*row)
        return None if kv is None else self._view.node_of(kv)


def _discard(event: Event | None) -> None:
    """The `deliver` callback of a closed watch."""


def _directory_gone(note: Note | None) -> bool:
    return note is not None and note.is_dir and note.action in REMOVALS
