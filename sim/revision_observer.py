"""An observer that reads each revision directly from the first member that applies it.

    member 1   ... 17 18 19          after each step of a member, the observer reads the new
    member 2   ... 17                revisions from its store: here 18 and 19 from member 1,
    observer   ... 17 18 19          and nothing from member 2 when it catches up

When a response is lost, the client does not know whether its request was applied. Client watches
reveal most revisions, but they can be partitioned, slow, or limited to other keys. The observer
sees every revision. This is only evidence for the checker, which must still find a request for each
change and a valid order for all requests.
"""

from petcd.core.mvcc.revision import PUT, Change
from petcd.core.mvcc.store import Store
from sim.check import history as h
from sim.requests import key_value

EVERYTHING = b"\0"


class RevisionObserver:
    """Records all revisions in `watchers`. A new watcher starts after each compacted gap."""

    def __init__(self, first_revision: int = 1) -> None:
        self.watchers: list[h.Watcher] = []
        self._newest = first_revision

    def observe(self, store: Store, now_s: float) -> None:
        """Record the new revisions after a member's step."""
        if store.revision > self._newest:
            self._read(store, now_s)

    def _read(self, store: Store, now_s: float) -> None:
        first, last = self._newest + 1, store.revision
        self._newest = last
        if not self.watchers or first <= store.compact_revision:
            first = max(first, store.compact_revision + 1)
            watch = h.Watch(EVERYTHING, EVERYTHING, first)
            self.watchers.append(h.Watcher(-1 - len(self.watchers), 0, 0, 0, watch))
        events = tuple([_event(change) for change in store.history(first, last + 1, False)])
        told = self.watchers[-1].messages
        told.append(h.Message("events", now_s, last, events))
        told.append(h.Message("progress", now_s, last))


def _event(change: Change) -> h.Event:
    if change.kind == PUT:
        return h.Event("put", key_value(change.kv))
    return h.Event("delete", h.KeyValue(change.key, b"", 0, change.revision, 0))
