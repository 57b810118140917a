"""Internal watches, for services that wait for key changes on behalf of a client.

A service receives the changes through a callback. That callback never runs while the store's
`WatchHub` is distributing events to the watch streams. The events are queued and delivered
afterwards, so the callback can safely create and cancel watches.
"""

from collections.abc import Callable
from typing import Final

from petcd.api.service_host import Host
from petcd.base.scheduler import CLIENT
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.wire.watch import WatchCreateRequest, WatchResponse

# When this many watch responses are queued for the `changed` callback, the store's `WatchHub`
# pauses the internal watch stream. Once the callback has received them, the hub reads the events
# that the stream missed from the store's history.
_WAITING_MAX: Final = 100


class KeyChanges:
    """An internal watch stream.

    The callback `changed` receives only the responses that carry events or cancel a watch.
    """

    def __init__(
        self, hub: WatchHub, host: Host, changed: Callable[[list[WatchResponse]], None]
    ) -> None:
        self.stream = hub.open(self)
        self._delivery = host.scheduler.job("internal watch", self._deliver, CLIENT)
        self._changed = changed
        self._waiting: list[WatchResponse] = []
        self._head = b""
        self._is_closed = self._owes_drained = False

    def watch(self, request: WatchCreateRequest) -> None:
        """Create a watch."""
        self.stream.create(request)

    def close(self) -> None:
        """Cancel all watches and stop delivering responses."""
        self._is_closed = True
        self._delivery.close()
        self.stream.close()
        del self.stream  # The stream refers back to this object.

    def ready(self) -> bool:
        """Return whether the hub may send more responses (`mvcc.watch.output.WatchSink`)."""
        self._owes_drained = len(self._waiting) >= _WAITING_MAX
        return not self._owes_drained

    def _queue(self, response: bytes) -> None:
        decoded = WatchResponse.decode(response)
        if decoded.canceled or decoded.events:
            self._waiting.append(decoded)
            self._delivery.start()

    def send_many(self, responses: list[bytes]) -> None:
        """Queue the responses that have events or cancel a watch."""
        for response in responses:
            self._queue(response)

    def preview(self, events: bytes) -> bool:
        """Skip the preview of a large response."""
        return False

    def begin(self, head: bytes, events_bytes: int) -> None:
        """Start a large response. The callback receives each of its parts as a response."""
        self._head = head

    def send_part(self, events: bytes) -> None:
        """Queue the next events of a large response."""
        self._queue(self._head + events)

    def _deliver(self) -> bool:
        waiting, self._waiting = self._waiting, []
        self._changed(waiting)
        if self._owes_drained and not self._is_closed:
            self._owes_drained = False
            self.stream.drained()
        return False
