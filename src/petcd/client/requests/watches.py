"""Builds watch requests, and converts their events to the public `Event` type."""

from collections.abc import Sequence
from typing import Any, Literal

from petcd.client.requests.view import Text, View
from petcd.client.results import Event, KeyValue
from petcd.wire import kv as wire
from petcd.wire.fast.hot_client import pair_of
from petcd.wire.watch import FilterType, WatchCreateRequest

Kind = Literal["put", "delete"]


def watch_message(
    view: View[Any],
    key: Text | None = None,
    *,
    prefix: Text | None = None,
    start: Text | None = None,
    end: Text | None = None,
    revision: int = 0,
    previous: bool = False,
    only: Kind | None = None,
) -> WatchCreateRequest:
    """Build a watch request that starts at `revision` (0: now). Raises TypeError or
    InvalidArgument."""
    first, last = view.keys(key, prefix=prefix, start=start, end=end)
    unwanted = {None: [], "put": [FilterType.NODELETE], "delete": [FilterType.NOPUT]}.get(only)
    if unwanted is None:
        raise TypeError(f"only={only!r}: must be 'put' or 'delete'")
    return WatchCreateRequest(
        key=first,
        range_end=last,
        start_revision=revision,
        prev_kv=previous,
        filters=unwanted,
        progress_notify=True,
    )


def events[V](view: View[V], messages: Sequence[wire.Event]) -> list[Event[V]]:
    """Convert wire events, applying the namespace and the codec."""
    return [_event(view, message) for message in messages]


def reset[V](view: View[V], revision: int) -> Event[V]:
    """Build the "reset" event that a watch delivers when it recovers from a compaction.

    The watch follows this event with a put for each watched key that exists at `revision`.
    """
    return Event("reset", KeyValue((b"", 0, revision, 0, b"", 0), view.codec))


def _event[V](view: View[V], message: wire.Event) -> Event[V]:
    kv = view.kv(pair_of(message.kv or wire.KeyValue()))
    previous = None if message.prev_kv is None else view.kv(pair_of(message.prev_kv))
    return Event("delete" if message.type == wire.EventType.DELETE else "put", kv, previous)
