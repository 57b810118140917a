"""Keeps large responses within the `responses` account of the memory budget.

    waiting -> building -> sending -> released

The size of a read's response is unknown in advance, so a read starts immediately and is measured
after each step:

* A response of at most `SMALL_BYTES` never waits, and is not counted.
* A response that is complete after one step is sent if it fits into the account.
* Any other read needs one of `BUILDING_MAX` turns. If no turn is free, the read discards its
  partial result and starts again later, so a waiting read holds no memory and delays no compaction.
  Connections take turns, and each connection's reads wait in FIFO order.

Reads that have a turn may fill three quarters of the account. Beyond that, one response at a time
has the *overdraft*, and may grow as far as the process's free memory allows. The overdraft
guarantees progress, and makes a response larger than the whole budget possible. Large responses
therefore hold at most the account plus the largest single response.

A response stays counted until its client has read it. While memory is needed, a response that its
client does not read is aborted.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final, Protocol

from petcd.memory_budget import BUDGET_BYTES_MIN, MIB, MemoryBudget, Overloaded
from petcd.scheduling.scheduler import Done, Scheduler, Steps, Wakeup

SMALL_BYTES: Final = 64 << 10
# Building a response takes CPU time only, so more turns would add no throughput. They would fill
# the account with partial responses, not with complete responses that clients can read in parallel.
BUILDING_MAX: Final = 4
# The most reads that wait for a turn. Each holds only its request.
WAITING_MAX: Final = 20_000
# A read that has waited this long is rejected. A read that waits in the middle of its response
# delays compaction for at most this long.
WAIT_S_MAX: Final = 60.0
# While memory is needed, a client must read `PROGRESS_BYTES` of its response every `STALL_S`.
PROGRESS_BYTES: Final = 64 << 10
STALL_S: Final = 5.0
# How often the unsent bytes of the responses are counted: while reads wait, and otherwise.
BUSY_POLL_S: Final = 0.005
IDLE_POLL_S: Final = 0.25


class Unsent(Protocol):
    """A response that is being sent."""

    @property
    def queued_bytes(self) -> int:
        """The bytes that the response still holds. 0 once it was sent or its client has gone."""
        ...

    def abort(self) -> None:
        """Discard the rest of the response, so that the client sees an error."""
        ...


class Clock(Protocol):
    """The part of the event loop that `LargeResponses` uses."""

    def time(self) -> float:
        """Return monotonic time in seconds."""
        ...

    def call_later(self, delay_s: float, callback: Callable[[], object], /) -> object:
        """Schedule `callback` to run after `delay_s` seconds."""


class Reservation:
    """The memory of one response.

    `since_s` is when the response started to wait, or when its client last made progress.
    `progress_bytes` is the size that the response had at that progress.
    """

    __slots__ = (
        "caller",
        "is_large",
        "progress_bytes",
        "rejection",
        "since_s",
        "size_bytes",
        "wakeup",
    )

    def __init__(self, caller: Any) -> None:
        self.caller = caller
        self.is_large = False  # whether the response has ever been counted or queued
        self.size_bytes = 0
        self.progress_bytes = 0
        self.since_s = 0.0
        self.wakeup = Wakeup()
        self.rejection: Overloaded | None = None


class LargeResponses:
    """Builds the large responses of one member, and counts them until they are sent.

    Attributes:
        waiting_count: The number of responses that wait for a turn.
        aborted_total: The number of responses that were aborted because they were not read.
    """

    def __init__(
        self, budget: MemoryBudget, scheduler: Scheduler, loop: Clock, read_bytes: Callable[[], int]
    ) -> None:
        """`read_bytes` returns the total number of bytes that all reads have collected so far."""
        self.waiting_count = 0
        self.aborted_total = 0
        self._budget = budget
        self._account = budget.responses
        self._scheduler = scheduler
        self._loop = loop
        self._read_bytes = read_bytes
        # The waiting responses of each connection. The first connection has the next turn.
        self._waiting: OrderedDict[object, OrderedDict[Reservation, None]] = OrderedDict()
        self._building: dict[object, Reservation] = {}  # by caller
        self._paused: list[Reservation] = []  # responses that have a turn, but no memory
        self._sending: dict[object, tuple[Reservation, Unsent]] = {}  # by caller
        self._overdraft: Reservation | None = None
        self._free_bytes_min = 0  # the free memory that the overdraft must leave
        self._polls_due: set[float] = set()
        self._checked_s = 0.0

    # -- for request handlers ----------------------------------------------------------------------

    def read(
        self, caller: Any, start: Callable[[], Steps], respond: Done, context: Any, *, name: str
    ) -> None:
        """Run a read whose response may be large, and call `respond(context, outcome)`.

        Args:
            caller: The call that waits for the response. It must implement `Unsent`.
            start: Returns the steps of the read. It is called again if the read has to wait.
            respond: Sends the response. The outcome is the result of the steps, or an exception,
                such as `Overloaded`.
            context: Passed to `respond`.
            name: Identifies the read in the report of a long step.
        """
        reservation = Reservation(caller)
        steps, pending = self._try_at_once(reservation, start), (reservation, respond, context)
        self._scheduler.run(steps, self._built, pending, name=name, caller=caller)

    def build(
        self,
        caller: Any,
        steps: Steps,
        respond: Done,
        context: Any,
        *,
        name: str,
        is_applied: bool = False,
    ) -> None:
        """Like `read`, for a response that is known to be large: wait for a turn, then run `steps`.

        `is_applied` marks the response to a write that has taken effect. That response is built
        even if the queue is full or the caller has gone, so that the audit log sees the outcome.
        """
        reservation = Reservation(caller)
        self._scheduler.run(
            self._build_in_turn(reservation, lambda: steps, is_applied),
            self._built,
            (reservation, respond, context),
            name=name,
            caller=caller,
            cancellable=not is_applied,
        )

    def has_room(self, size_bytes: int) -> bool:
        """Whether a complete response of this size may be sent without waiting for a turn."""
        if size_bytes <= SMALL_BYTES:
            return True
        if not self._waiting and not self._fits(size_bytes):
            self._count_unsent()  # the last count may be `IDLE_POLL_S` old
        return self._fits(size_bytes)

    def hold(self, caller: Any, response: Unsent | None = None) -> None:
        """Count the response that is being sent to `caller`, until the client has read it.

        Pass `response` if `caller` does not implement `Unsent` itself.
        """
        unsent: Unsent = caller if response is None else response
        earlier = self._sending.pop(caller, None)
        reservation = self._building.get(caller) or Reservation(caller)
        if earlier is not None and earlier[0] is not reservation:
            self._resize(earlier[0], 0)
        self._resize(reservation, unsent.queued_bytes)
        if reservation.size_bytes:
            if self._overdraft is None and not self._fits(0):
                self._overdraft = reservation
            reservation.since_s = self._loop.time()
            reservation.progress_bytes = reservation.size_bytes
            self._sending[caller] = (reservation, unsent)
            self._poll_later()

    # -- building ----------------------------------------------------------------------------------

    def _try_at_once(self, reservation: Reservation, start: Callable[[], Steps]) -> Steps:
        """Run a read without a turn for as long as its response is small."""
        steps, size_bytes = start(), 0
        try:
            while size_bytes <= SMALL_BYTES:
                before_bytes = self._read_bytes()
                try:
                    yielded = next(steps)
                except StopIteration as end:
                    size_bytes += self._read_bytes() - before_bytes
                    if size_bytes <= SMALL_BYTES:
                        return end.value
                    if self.has_room(size_bytes):
                        self._resize(reservation, size_bytes)
                        return end.value
                    break
                size_bytes += self._read_bytes() - before_bytes
                if size_bytes <= SMALL_BYTES:
                    yield yielded
                elif not self._waiting and self._try_turn(reservation):
                    self._resize(reservation, size_bytes)
                    yield yielded
                    return (yield from self._grow(reservation, steps))
        finally:
            steps.close()
        return (yield from self._build_in_turn(reservation, start, False))

    def _build_in_turn(
        self, reservation: Reservation, start: Callable[[], Steps], is_applied: bool
    ) -> Steps:
        reservation.is_large = True
        if self._waiting or not self._try_turn(reservation):
            if self.waiting_count >= WAITING_MAX and not is_applied:
                raise self._account.rejection()
            self._waiting.setdefault(_connection(reservation), OrderedDict())[reservation] = None
            self.waiting_count += 1
            yield from self._wait(reservation)
        return (yield from self._grow(reservation, start()))

    def _grow(self, reservation: Reservation, steps: Steps) -> Steps:
        """Run the steps of a response that has a turn, and pause while there is no memory."""
        try:
            while True:
                if not self._may_grow(reservation):
                    self._paused.append(reservation)
                    yield from self._wait(reservation)
                self._check_free_memory(reservation)
                before_bytes = self._read_bytes()
                try:
                    yielded = next(steps)
                except StopIteration as end:
                    return end.value
                finally:
                    added_bytes = self._read_bytes() - before_bytes
                    if added_bytes:
                        self._resize(reservation, reservation.size_bytes + added_bytes)
                yield yielded
        finally:
            steps.close()

    def _wait(self, reservation: Reservation) -> Generator[object, None, None]:
        reservation.since_s = self._loop.time()
        self._poll_later()
        yield reservation.wakeup
        if reservation.rejection is not None:
            raise reservation.rejection

    def _check_free_memory(self, reservation: Reservation) -> None:
        """Raise Overloaded if a response that exceeds the account has used up the free memory."""
        if (
            reservation.size_bytes > self._account.limit_bytes
            and self._budget.measure_free_bytes() < self._free_bytes_min
        ):
            self._account.rejected_total += 1
            raise Overloaded(
                f"petcd: the response (more than {reservation.size_bytes / MIB:.0f} MiB) does not "
                "fit into the member's free memory; read the range in pages by setting a limit"
            )

    def _built(self, pending: tuple[Reservation, Done, Any], outcome: object) -> None:
        reservation, respond, context = pending
        if not reservation.is_large:
            respond(context, outcome)
            return
        caller = reservation.caller
        try:
            respond(context, outcome)
        finally:
            held = self._sending.get(caller)
            if held is None or held[0] is not reservation:
                is_unsent = reservation.size_bytes > 0
                if self._building.get(caller) is not reservation or not is_unsent:
                    self._resize(reservation, 0)
                if is_unsent:
                    self.hold(caller)
            self._end_turn(reservation)

    # -- turns and memory --------------------------------------------------------------------------

    def _shared_bytes(self) -> int:
        """Return the bytes of all responses except the response that has the overdraft."""
        overdraft = self._overdraft
        return self._account.used_bytes - (0 if overdraft is None else overdraft.size_bytes)

    def _fits(self, size_bytes: int) -> bool:
        return self._shared_bytes() + size_bytes <= self._account.limit_bytes

    def _resize(self, reservation: Reservation, size_bytes: int) -> None:
        self._account.charge(size_bytes)
        self._account.release(reservation.size_bytes)
        reservation.size_bytes, reservation.is_large = size_bytes, True
        if not size_bytes and self._overdraft is reservation:
            self._overdraft = None

    def _may_grow(self, reservation: Reservation) -> bool:
        """Whether a response may run another step. It takes the overdraft if it needs to."""
        if self._overdraft is reservation or self._fits(self._account.limit_bytes // 4):
            return True
        if self._overdraft is not None:
            return False
        self._overdraft = reservation
        self._free_bytes_min = max(self._budget.free_bytes // 4, BUDGET_BYTES_MIN)
        return True

    def _try_turn(self, reservation: Reservation) -> bool:
        if len(self._building) >= BUILDING_MAX or not self._may_grow(reservation):
            return False
        self._building[reservation.caller] = reservation
        return True

    def _end_turn(self, reservation: Reservation) -> None:
        """Remove a response that is complete, has failed or was cancelled from all queues."""
        if self._building.get(reservation.caller) is reservation:
            del self._building[reservation.caller]
            if reservation in self._paused:
                self._paused.remove(reservation)
            self._resume()
        elif self._waiting:
            self._leave_queue(reservation)

    def _leave_queue(self, reservation: Reservation) -> None:
        connection = _connection(reservation)
        queue = self._waiting.get(connection)
        if queue is not None and reservation in queue:
            del queue[reservation]
            self.waiting_count -= 1
            if not queue:
                del self._waiting[connection]

    def _resume(self) -> None:
        """Wake the responses for which there is memory now. Paused responses go first."""
        while self._paused and self._may_grow(self._paused[0]):
            self._paused.pop(0).wakeup.set()
        while self._waiting:
            connection = next(iter(self._waiting))
            reservation = next(iter(self._waiting[connection]))
            if not self._try_turn(reservation):
                return
            self._waiting.move_to_end(connection)
            self._leave_queue(reservation)
            reservation.wakeup.set()

    # -- sending -----------------------------------------------------------------------------------

    def _poll_later(self) -> None:
        delay_s = BUSY_POLL_S if self._waiting or self._paused else IDLE_POLL_S
        if delay_s not in self._polls_due:
            self._polls_due.add(delay_s)
            self._loop.call_later(delay_s, partial(self._poll, delay_s))

    def _poll(self, delay_s: float) -> None:
        self._polls_due.remove(delay_s)
        self._count_unsent()
        now_s = self._loop.time()
        if now_s - self._checked_s >= IDLE_POLL_S:
            self._checked_s = now_s
            self._abort_stalled(now_s)
            self._reject_overdue(now_s)
        self._resume()
        if self._sending or self._waiting or self._paused:
            self._poll_later()

    def _count_unsent(self) -> None:
        """Release the bytes that clients have read since the last call."""
        now_s = self._loop.time()
        for caller, (reservation, unsent) in list(self._sending.items()):
            size_bytes = min(unsent.queued_bytes, reservation.size_bytes)
            self._resize(reservation, size_bytes)
            if not size_bytes:
                del self._sending[caller]
            elif size_bytes <= reservation.progress_bytes - PROGRESS_BYTES:
                reservation.since_s, reservation.progress_bytes = now_s, size_bytes

    def _abort_stalled(self, now_s: float) -> None:
        """Abort the responses that their clients do not read, if their memory is needed."""
        lacks_memory = self._paused or (self._waiting and len(self._building) < BUILDING_MAX)
        if not (lacks_memory or self._budget.is_short or not self._fits(0)):
            return
        for caller, (reservation, unsent) in list(self._sending.items()):
            if now_s - reservation.since_s >= STALL_S:
                del self._sending[caller]
                self._resize(reservation, 0)
                self.aborted_total += 1
                unsent.abort()

    def _reject_overdue(self, now_s: float) -> None:
        oldest = [next(iter(queue)) for queue in self._waiting.values()]
        for reservation in (*self._paused, *oldest):
            if now_s - reservation.since_s >= WAIT_S_MAX:
                if reservation in self._paused:
                    self._paused.remove(reservation)
                self._leave_queue(reservation)
                reservation.rejection = self._account.rejection()
                reservation.wakeup.set()


def _connection(reservation: Reservation) -> object:
    return getattr(reservation.caller, "share", None)
