"""The conversion functions of python-etcd3's `utils` module, which applications import by name."""

from collections.abc import Iterable, Iterator

from petcd.compat.etcd3.arguments import to_lease_id as lease_to_id
from petcd.compat.etcd3.events import Event, WatchResponse
from petcd.compat.etcd3.transactions import to_bytes
from petcd.wire.ranges import prefix_end

__all__ = ["increment_last_byte", "lease_to_id", "response_to_event_iterator", "to_bytes"]


def increment_last_byte(byte_string: bytes) -> bytes:
    """Return the `range_end` that selects all keys with the prefix `byte_string`.

    Raises:
        IndexError: `byte_string` is empty. python-etcd3 raises the same exception, so an unset
            prefix never selects every key.
    """
    prefix = bytes(byte_string)
    if not prefix:
        raise IndexError("the prefix is empty; use get_all() or a range to select every key")
    return prefix_end(prefix)


def response_to_event_iterator(response_iterator: Iterable[WatchResponse]) -> Iterator[Event]:
    """Iterate over the events of all watch responses, in order."""
    for response in response_iterator:
        yield from response.events
