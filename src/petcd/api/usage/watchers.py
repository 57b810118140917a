"""Finds the v3 watch streams whose clients have not received all events.

A stream lags if one of its watches is reading events from the store's history, or if many bytes
are waiting for the client. v2 watches are not listed: a member closes a v2 stream that lags.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, Final

from petcd.api.usage.tally import LIMIT_MAX, NAME_BYTES_MAX
from petcd.base.steps import STEP_KEYS
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.mvcc.watch.stream import WatchStream
from petcd.wire.usage import LaggingWatcher

# A client that keeps up has fewer unsent bytes than this most of the time.
UNSENT_BYTES_MIN: Final = 256 * 1024


def lagging_steps(
    hub: WatchHub, streams: dict[WatchStream, Any], only_user: str
) -> Generator[None, None, list[LaggingWatcher]]:
    """Return the streams that lag most. `streams` maps each stream to its call."""
    found: list[LaggingWatcher] = []
    count = 0
    for stream in list(streams):
        call = streams.get(stream)
        who = None if call is None else call.identity or call.context
        user = "" if who is None else who.user
        behind, key = -1, b""
        is_shown = call is not None and only_user in ("", user)
        for watcher in (*(stream.watchers() if is_shown else ()), None):
            if watcher is not None and not watcher.ended:
                group = watcher.group
                position = watcher.next_revision if group is None else group.position
                lag = 0 if hub.in_sync(watcher) else max(0, hub.notified_revision + 1 - position)
                if lag > behind:
                    behind, key = lag, watcher.key[:NAME_BYTES_MAX]
            count += 1
            if count % STEP_KEYS == 0:
                yield
        if call is not None and is_shown and (behind > 0 or call.queued_bytes >= UNSENT_BYTES_MIN):
            row = LaggingWatcher(client=call.peer, user=user, key=key)
            row.revisions_behind, row.unsent_bytes = max(behind, 0), call.queued_bytes
            found.append(row)
            if len(found) > 2 * LIMIT_MAX:
                found = _worst(found)
    return _worst(found)


def _worst(rows: list[LaggingWatcher]) -> list[LaggingWatcher]:
    """Return one row more than any response shows, so that the response is marked as truncated."""
    rows.sort(key=lambda each: (-each.revisions_behind, -each.unsent_bytes))
    return rows[: LIMIT_MAX + 1]
