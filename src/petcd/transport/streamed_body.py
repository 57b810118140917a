"""Sends a large HTTP response body at the pace of its client.

The body is held as a list of parts. Each part is converted and copied only when the client is ready
for it, and is freed afterwards, so sending needs little memory beyond the parts themselves.
"""

from collections import deque
from collections.abc import Generator, Iterable, Iterator, Sequence
from typing import Final

from petcd.base.scheduler import CallerGone, Wakeup
from petcd.base.task_start import run_for
from petcd.transport.http import Header, HttpResponder

# The size of one write, and the unsent output at which writing pauses.
PORTION_BYTES: Final = 128 << 10


class StreamedBody:
    """The unsent parts of one response."""

    __slots__ = ("_parts", "_respond", "_untaken_bytes")

    def __init__(self, respond: HttpResponder, parts: Sequence[bytes]) -> None:
        self._respond = respond
        self._parts = deque(parts)
        self._untaken_bytes = sum(map(len, parts))

    @property
    def untaken_bytes(self) -> int:
        """The size of the parts that `take` has not returned yet."""
        return self._untaken_bytes

    @property
    def queued_bytes(self) -> int:
        """The bytes that the response still holds. 0 once it was sent or its client has gone."""
        respond = self._respond
        return 0 if respond.closed else self._untaken_bytes + respond.queued_bytes

    def peek(self) -> bytes:
        """Return the next part without removing it."""
        return self._parts[0]

    def take(self) -> bytes:
        """Remove and return the next part."""
        part = self._parts.popleft()
        self._untaken_bytes -= len(part)
        return part

    def portions(self) -> Iterator[bytes]:
        """Yield the parts unchanged, joined into portions of about `PORTION_BYTES`."""
        while self._parts:
            until_bytes, taken = self._untaken_bytes - PORTION_BYTES, []
            while self._parts and self._untaken_bytes > until_bytes:
                taken.append(self.take())
            yield b"".join(taken)

    def send(self, status: int, headers: Sequence[Header], portions: Iterable[bytes]) -> None:
        """Send the response. Each item of `portions` is one step of work, and may be empty."""
        self._respond.start(status, headers)
        run_for(self._respond, self._write(portions), self._written, None, name="HTTP response")

    def _write(self, portions: Iterable[bytes]) -> Generator[object]:
        respond, drained = self._respond, Wakeup()
        respond.on_drain = drained.set
        for portion in portions:
            respond.write(portion)
            yield None
            while respond.queued_bytes >= PORTION_BYTES and not respond.closed:
                yield drained
            if respond.closed:
                return

    def _written(self, context: None, outcome: object) -> None:
        self._parts.clear()
        self._untaken_bytes = 0
        if not isinstance(outcome, Exception):
            self._respond.end()
            return
        self._respond.cut()
        if not isinstance(outcome, CallerGone):
            raise outcome
