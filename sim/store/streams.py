"""A watch client that compares each response with the model's events as it arrives."""

import re
from bisect import bisect_left
from collections import Counter
from random import Random

from petcd.core.mvcc.watch.hub import WatchHub
from petcd.wire.watch import WatchRequest
from sim.check import history as h
from sim.check.invariants import InvariantViolation
from sim.check.model import Model, within
from sim.requests import watch_create, watch_id_of, watch_message


class Stream:
    """One watch stream, which is its own `WatchSink`. `events` has all of the model's events.

    `watches` is by watch ID. The start revision of each is the first revision not yet received.
    """

    def __init__(
        self, random: Random, model: Model, events: list[h.Event], counts: Counter[str]
    ) -> None:
        self.watches: dict[int, h.Watch] = {}
        self.stall_chance = random.choice((0.0, 0.0, 0.3))  # after each response
        self._random, self._model, self._events, self._counts = random, model, events, counts
        # The watches that a compaction may cancel. The store must retain the others' events.
        self._unprotected: set[int] = set()
        self._last_id = 0

    def connect(self, hub: WatchHub) -> None:
        """Open the stream on a new hub, and resume the watches."""
        self._stream, self._is_stalled = hub.open(self), False
        self._partial, self._missing_bytes = b"", 0
        resumed, self.watches = self.watches, {}
        for watch in resumed.values():
            self.create(watch)

    def create(self, watch: h.Watch) -> None:
        """Create a watch."""
        request = WatchRequest.decode(watch_create(watch)).create_request
        assert request is not None
        request.watch_id = self._last_id = self._last_id + 1
        start = watch.start_revision or self._model.revision + 1
        self.watches[request.watch_id] = watch._replace(start_revision=start)
        if self._is_stalled or start < self._model.compact_revision:
            self._unprotected.add(request.watch_id)
        self._stream.create(request)

    def cancel_oldest(self) -> None:
        """Cancel a watch. Its responses that are still queued are ignored."""
        watch_id = next(iter(self.watches))
        del self.watches[watch_id]
        self._stream.cancel(watch_id)

    def request_progress(self) -> None:
        """Request a progress notification for all watches."""
        self._stream.progress()

    def drain(self) -> None:
        """Let the hub send again."""
        self._is_stalled = False
        self._stream.drained()

    def allow_cancellation(self) -> None:
        """Accept from now on that a compaction cancels one of the current watches."""
        self._unprotected.update(self.watches)

    def check_complete(self) -> None:
        """Check that no event is missing, once the hub has no more work."""
        for watch_id in self.watches:
            self._receive_events(watch_id, (), self._model.revision)

    # -- the sink ----------------------------------------------------------------------------------

    def ready(self) -> bool:
        """Return whether the client is reading."""
        return not self._is_stalled

    def send_many(self, responses: list[bytes]) -> None:
        """Check whole responses."""
        assert not self._missing_bytes, "a response interrupts another response"
        for response in responses:
            self._receive(response)
        self._maybe_stall()

    def preview(self, events: bytes) -> bool:
        """Skip the preview of a response that arrives in parts."""
        return False

    def begin(self, head: bytes, events_bytes: int) -> None:
        """Start a response that arrives in parts."""
        assert not self._missing_bytes, "a response interrupts another response"
        self._partial, self._missing_bytes = head, events_bytes

    def send_part(self, events: bytes) -> None:
        """Add a part, and check the response after its last part."""
        self._partial += events
        self._missing_bytes -= len(events)
        if not self._missing_bytes:
            self._receive(self._partial)
        self._maybe_stall()

    def _maybe_stall(self) -> None:
        if self._random.random() < self.stall_chance:
            self._is_stalled = True
            self.allow_cancellation()

    # -- checks ------------------------------------------------------------------------------------

    def _receive(self, response: bytes) -> None:
        message, watch_id = watch_message(response, 0.0), watch_id_of(response)
        if message.kind == "progress":
            for each in self.watches:
                self._receive_events(each, (), message.revision)
        elif watch_id not in self.watches or message.kind == "created":
            return
        elif message.kind == "events":
            self._receive_events(watch_id, message.events, message.events[-1].kv.mod_revision)
        else:
            watch = self.watches.pop(watch_id)
            is_compacted = watch.start_revision < self._model.compact_revision
            if not (is_compacted and watch_id in self._unprotected):
                raise InvariantViolation("a watch ends without a cause", f"{watch}: {message}")

    def _receive_events(self, watch_id: int, events: tuple[h.Event, ...], through: int) -> None:
        """Check that `events` are exactly the watch's next events up to a revision."""
        watch = self.watches[watch_id]
        low, high = (
            bisect_left(self._events, revision, key=lambda event: event.kv.mod_revision)
            for revision in (watch.start_revision, through + 1)
        )
        expected = [event for event in self._events[low:high] if _wants(watch, event)]
        may_lack_prev = self._model.compact_revision
        if watch_id not in self._unprotected:
            may_lack_prev = min(may_lack_prev, watch.start_revision)
        if len(events) != len(expected) or not all(
            event[:2] == right[:2]
            and (
                event.prev == (right.prev if watch.prev_kv else None)
                or (event.prev is None and event.kv.mod_revision <= may_lack_prev)
            )
            for event, right in zip(events, expected, strict=True)
        ):
            detail = f"{watch}: {abridged(events)} instead of {abridged(expected)}"
            raise InvariantViolation("a watch differs from the model", detail)
        self.watches[watch_id] = watch._replace(
            start_revision=max(watch.start_revision, through + 1)
        )
        self._counts["watch events"] += len(events)


def _wants(watch: h.Watch, event: h.Event) -> bool:
    is_filtered = watch.no_put if event.kind == "put" else watch.no_delete
    return not is_filtered and within(event.kv.key, watch.key, watch.end)


def abridged(value: object) -> str:
    """Return the start of a value's text, for a failure message."""
    return re.sub(r"(\\x00){2,}", "...", str(value))[:400]
