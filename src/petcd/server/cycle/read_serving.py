"""Serves linearizable reads that are ready, in bounded steps.

A client's read runs in the scheduler, in its connection's fair share, possibly while a large entry
is half applied. A read without a caller runs in a Raft cycle, and only between two entries, so it
may inspect any state. `linear_reads` decides when a read is ready.
"""

from collections import deque
from collections.abc import Callable, Generator
from typing import Any

from petcd.base import steps
from petcd.base.scheduler import STEP_S, CallerGone, Scheduler
from petcd.core.member import Member


class Read:
    """A waiting read. `serve(context, error)` is called once; `error` is None on success."""

    __slots__ = ("caller", "context", "serve")

    def __init__(
        self, serve: Callable[[Any, Exception | None], None], context: object, *, caller: object
    ) -> None:
        self.serve = serve
        self.context = context
        self.caller = caller

    def end(self, error: Exception | None) -> None:
        """Serve or fail the read. The error is CallerGone if nobody waits for the result."""
        is_cancelled = getattr(self.caller, "cancelled", False)
        self.serve(self.context, CallerGone() if is_cancelled else error)


ByConnection = dict[object, list[Read]]


def add_by_connection(reads: ByConnection, read: Read) -> None:
    """Append `read` to the reads of its caller's connection."""
    share = getattr(read.caller, "share", None)
    earlier = reads.get(share)
    if earlier is None:
        reads[share] = [read]
    else:
        earlier.append(read)


class ReadServing:
    """Calls the callbacks of one member's reads. An exception from a callback is fatal."""

    def __init__(
        self, member: Member, scheduler: Scheduler, die: Callable[[BaseException], None]
    ) -> None:
        self._member = member
        self._scheduler = scheduler
        self._die = die
        self._between_entries: deque[tuple[deque[Read], Exception | None]] = deque()

    def schedule(self, reads: ByConnection, error: Exception | None, priority: int) -> None:
        """Start one task for the reads of each connection."""
        for own in reads.values():
            self._scheduler.run(
                self._steps(own, error),
                self._ended,
                None,
                name="linearizable read",
                caller=own[0].caller,
                priority=priority,
                cancellable=False,
            )

    def _steps(self, reads: list[Read], error: Exception | None) -> Generator[None]:
        served = 0
        for read in reads:
            if served and (served == steps.STEP_REQUESTS or self._scheduler.is_step_over()):
                served = 0
                yield
            read.end(error)
            served += 1

    def _ended(self, context: None, outcome: object) -> None:
        if isinstance(outcome, Exception):
            self._die(outcome)

    def queue_between_entries(self, reads: list[Read], error: Exception | None) -> None:
        """Queue reads for `serve_between_entries`."""
        if reads:
            self._between_entries.append((deque(reads), error))

    @property
    def has_work(self) -> bool:
        """Whether reads are waiting for `serve_between_entries`."""
        return bool(self._between_entries)

    def serve_between_entries(self) -> None:
        """Serve queued reads for one step, unless an entry is half applied."""
        queued = self._between_entries
        if not queued or self._member.is_entry_unfinished:
            return
        stopwatch_s = self._scheduler.stopwatch_s
        until_s = stopwatch_s() + STEP_S
        for _ in range(steps.STEP_REQUESTS):
            reads, error = queued[0]
            read = reads.popleft()
            if not reads:
                queued.popleft()
            read.end(error)
            if not queued or stopwatch_s() > until_s:
                break
