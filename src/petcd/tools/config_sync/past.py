"""Finds the state of a prefix before its last change or at a time, in the cluster's history.

The current keys show only their last puts. A delete appears only in a watch, which therefore
replays the history from the last put on. That works on etcd too. Only petcd records times.
"""

import time
from contextlib import closing
from typing import Final

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.watcher import Watcher
from petcd.client.errors import COMPACTED, Compacted, DeadlineExceeded, Unavailable, Unimplemented
from petcd.tools.config_sync.changes import State, read_state
from petcd.tools.keys.cluster import Cluster
from petcd.wire.kv import Event, KeyValue
from petcd.wire.ranges import prefix_end
from petcd.wire.watch import WatchCreateRequest

PROGRESS_INTERVAL_S: Final = 0.1
"""etcd ignores a progress request while a watch is catching up, so the request is repeated."""


class UnknownPast(Exception):
    """The history does not tell what the prefix held at a time."""


def at_time(cluster: Cluster, prefix: bytes, time_ms: int) -> State:
    """Return the state after the newest change up to `time_ms`. Raises UnknownPast, ClientError."""
    try:
        history = cluster.history(prefix, is_prefix=True, limit=None)
    except Unimplemented:
        raise UnknownPast("this server records no times; pass --to REVISION") from None
    advice = ""
    for change in history.changes():
        if change.revision <= history.compact_revision:
            if not 0 < history.compact_time_ms <= time_ms:
                raise UnknownPast(f"the compacted history may lack changes after that time{advice}")
            return read_state(cluster, prefix, history.compact_revision)
        if change.time is None:
            raise UnknownPast(f"the time of revision {change.revision} is unknown{advice}")
        if round(change.time.timestamp() * 1000) <= time_ms:
            return read_state(cluster, prefix, change.revision)
        advice = f"; to undo the known later changes, pass --to {change.revision - 1}"
    raise UnknownPast("the history of the prefix starts after that time")


def before_last_change(cluster: Cluster, channel: Channel, state: State) -> State | None:
    """Return the latest earlier state that differs from `state`, or None if there never was one.

    Raises Compacted or another ClientError.
    """
    while not (revision := _last_change(channel, state, cluster.timeout_s)):
        if not state.last_put:
            return None
        # The last put wrote the values that its keys already had.
        state = read_state(cluster, state.prefix, state.last_put - 1)
    # Early releases of etcd 3.5 report progress before they have sent all events.
    if read_state(cluster, state.prefix, revision).pairs != state.pairs:
        raise Unavailable("the server sent an incomplete history; pass --to")
    return read_state(cluster, state.prefix, revision - 1)


def _last_change(channel: Channel, state: State, timeout_s: float) -> int:
    """Return the last revision from `state.last_put` on that changed a key, or 0."""
    first = start = max(state.last_put, 1)
    found = 0
    while start <= state.revision:
        try:
            found = _replay(channel, state, start, timeout_s)
            break
        except _CompactedAt as compacted:
            start = compacted.revision + 1
    if not found and start != first:
        raise Compacted(COMPACTED)
    return found


class _CompactedAt(Exception):
    def __init__(self, revision: int) -> None:
        self.revision = revision


def _replay(channel: Channel, state: State, start: int, timeout_s: float) -> int:
    request = WatchCreateRequest(
        key=state.prefix, range_end=prefix_end(state.prefix), start_revision=start, prev_kv=True
    )
    found, until = 0, time.monotonic() + timeout_s
    with closing(Watcher(channel)) as watcher:
        watcher.create(request)
        while time.monotonic() < until:
            updates = watcher.wait(time.monotonic() + PROGRESS_INTERVAL_S)
            for update in updates:
                if update.compact_revision:
                    raise _CompactedAt(update.compact_revision)
                if update.canceled:
                    raise Unavailable(f"cannot read the history: {update.message}")
                if update.is_progress and update.header.revision >= state.revision:
                    return found
                for event in update.events or ():
                    assert event.kv is not None, event
                    if event.kv.mod_revision > state.revision:
                        return found
                    found = event.kv.mod_revision if _is_change(event) else found
                    until = time.monotonic() + timeout_s
            if not updates:
                watcher.request_progress()
    raise DeadlineExceeded("the server did not report the end of the history; pass --to")


def _is_change(event: Event) -> bool:
    # Without the previous pair, the key is new, or its previous revision is compacted.
    if event.prev_kv is None and event.kv is not None and not event.kv.lease:
        return True
    return _permanent_value(event.prev_kv) != _permanent_value(event.kv)


def _permanent_value(pair: KeyValue | None) -> bytes | None:
    """Return None for a key that is missing, deleted or leased."""
    return pair.value if pair is not None and pair.version and not pair.lease else None
