"""The events and responses that watches deliver."""

from typing import Any

from petcd.compat.etcd3 import etcdrpc
from petcd.wire.kv import EventType


class Event:
    """A change to a key.

    If the watch has `prev_kv=True`, each attribute also exists with the prefix `prev_`, such as
    `prev_value`, for the key before the change.

    Attributes:
        key (bytes): The key that changed.
        value (bytes): The new value. Empty for a delete.
        version (int): The number of writes since the key was created.
        create_revision (int): The revision at which the key was created.
        mod_revision (int): The revision of this change.
        lease (int): The ID of the key's lease, or 0 if it has none.
    """

    def __init__(self, event: etcdrpc.Event) -> None:
        self._event = event  # Applications read this attribute of python-etcd3's events.
        self.key = event.kv.key

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        field = name.removeprefix("prev_")
        state = self._event.kv if field == name else self._event.prev_kv
        return getattr(state, field)

    def __str__(self) -> str:
        return f"{type(self)} key={self.key!r} value={self.value!r}"


class PutEvent(Event):
    """A key was written."""


class DeleteEvent(Event):
    """A key was deleted, or its lease expired."""


def new_event(event: etcdrpc.Event) -> Event:
    """Convert an event message to a `PutEvent` or `DeleteEvent`."""
    return DeleteEvent(event) if event.type == EventType.DELETE else PutEvent(event)


class WatchResponse:
    """A batch of events that arrived together.

    Attributes:
        header (ResponseHeader): The response's header, with the store's revision.
        events (list[Event]): The events, in order. Empty in a progress notification.
    """

    def __init__(self, header: etcdrpc.ResponseHeader, events: list[Event]) -> None:
        self.header = header
        self.events = events


def responses(messages: list[etcdrpc.Event]) -> list[WatchResponse]:
    """Wrap a batch of event messages in one `WatchResponse`, and return it as a one-item list.

    Returns [] if the batch is empty.
    """
    if not messages:
        return []
    events = [new_event(message) for message in messages]
    return [WatchResponse(etcdrpc.ResponseHeader(revision=events[-1].mod_revision), events)]
