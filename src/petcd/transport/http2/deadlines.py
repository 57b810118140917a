"""Tracks the deadlines of one connection's calls.

Most calls finish long before their deadline, so nothing is recorded when a call starts. Instead,
`expire` scans the streams opened since its previous scan, newest first, and adds the calls that are
still open to a heap. `armed` is true while a timer is set to run `expire`.
"""

from heapq import heappop, heappush

from petcd.base import steps
from petcd.transport.http2.call import Call
from petcd.transport.http2.frame_format import CONNECTION
from petcd.transport.http2.stream import DONE, Stream


class Deadlines:
    """Finds the calls on one connection whose deadline has passed.

    `expire` adds the deadlines of new calls to a heap, and stores the highest stream ID that it has
    examined in `_seen`. An open call with a deadline is therefore either in the heap, or has a
    stream ID above `_seen` and will be added by the next `expire`.
    """

    __slots__ = ("_heap", "_seen", "armed")

    def __init__(self) -> None:
        self._heap: list[tuple[float, bytes]] = []
        self._seen = CONNECTION
        self.armed = False

    def expire(self, streams: dict[bytes, Stream], now: float) -> tuple[list[Call], float | None]:
        """Return up to `STEP_ROWS` open calls whose deadline has passed, and the next
        deadline or None."""
        self.armed = False
        heap = self._heap
        seen = self._seen
        newest = seen
        for sid in reversed(streams):
            if sid <= seen:
                break
            newest = max(newest, sid)
            stream = streams[sid]
            if isinstance(stream, Call) and stream.deadline is not None:
                heappush(heap, (stream.deadline, sid))
        self._seen = newest
        late: list[Call] = []
        while heap and (heap[0][0] <= now or heap[0][1] not in streams):
            stream_or_none = streams.get(heappop(heap)[1])
            if isinstance(stream_or_none, Call) and stream_or_none.state != DONE:
                late.append(stream_or_none)
                if len(late) == steps.STEP_ROWS:
                    break
        return late, heap[0][0] if heap else None
