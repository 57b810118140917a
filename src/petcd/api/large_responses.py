"""Keeps large responses within an account of the memory budget.

    building -> sending -> released
      ^   v
     waiting

The size of a response is unknown in advance, so a read starts immediately and is measured after
each step. A response of at most `SMALL_BYTES` is not counted. A larger response may grow while the
account admits it, up to an equal part of the account for each connection that reads.

Beyond that size, a read needs the *turn*, which one read has at a time. If the turn is taken, the
read discards its partial result and starts again later, so a waiting read holds no memory.
Connections get the turn in round-robin order. A read that gets the turn while the account has room
may grow as far as the process's free memory allows, so a response can exceed the whole budget.

Invariant: no read waits for a client while it has the turn. A response that fits into its
connection's guaranteed share therefore never waits for another connection's client.

A response stays counted until its client has read it. The transport evicts clients that have
stopped reading (`transport.buffer_budget`).
"""

from collections import OrderedDict
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final, Protocol

from petcd.base.errors import Overloaded
from petcd.base.memory_budget import BUDGET_BYTES_MIN, MIB, Account, MemoryBudget, holder_of
from petcd.base.scheduler import Done, Scheduler, Steps, Wakeup

SMALL_BYTES: Final = 64 << 10
# The responses that are built without the turn share one part in this many of the account. Little
# work is then discarded, and the rest of the account holds responses that clients can already read.
BUILDING_PARTS: Final = 4
# The most reads of one connection that wait. Each holds only its request.
WAITING_MAX: Final = 20_000
# How often the unsent bytes of the responses are counted: while reads wait, and otherwise.
BUSY_POLL_S: Final = 0.005
IDLE_POLL_S: Final = 0.25


class Unsent(Protocol):
    """A response that is being sent."""

    @property
    def queued_bytes(self) -> int:
        """The bytes that the response still holds. 0 once it was sent or its client has gone."""
        ...


class Clock(Protocol):
    """The event loop's time and timers."""

    def time(self) -> float:
        """Return monotonic time in seconds."""
        ...

    def call_later(self, delay_s: float, callback: Callable[[], object], /) -> object:
        """Schedule `callback` to run after `delay_s` seconds."""


class Reservation:
    """The memory of one response.

    Attributes:
        size_bytes: The bytes that are charged to the connection `holder`.
        wanted_bytes: The room that a waiting response needs before it is built again.
    """

    __slots__ = ("caller", "holder", "size_bytes", "wakeup", "wanted_bytes")

    def __init__(self, caller: Any) -> None:
        self.caller = caller
        self.holder = holder_of(caller)
        self.size_bytes = self.wanted_bytes = 0
        self.wakeup = Wakeup()


class LargeResponses:
    """Builds large responses, and charges them to one account until they are sent."""

    def __init__(
        self,
        budget: MemoryBudget,
        account: Account,
        scheduler: Scheduler,
        loop: Clock,
        *,
        read_bytes: Callable[[], int],
    ) -> None:
        """`read_bytes` returns the total number of bytes that all reads have collected so far."""
        self._budget = budget
        self._account = account
        self._scheduler = scheduler
        self._loop = loop
        self._read_bytes = read_bytes
        self._building: set[Reservation] = set()
        # The waiting responses of each connection. The first connection has the next turn.
        self._waiting: OrderedDict[object, OrderedDict[Reservation, None]] = OrderedDict()
        self._sending: dict[object, tuple[Reservation, Unsent]] = {}  # by caller
        self._turn: Reservation | None = None
        self._may_overdraw = False  # whether the response that has the turn may exceed the account
        self._free_bytes_min = 0  # the free memory that this response must leave
        self._polls_due: set[float] = set()

    @property
    def waiting_count(self) -> int:
        """The number of responses that wait for the turn."""
        return sum(map(len, self._waiting.values()))

    # -- for request handlers ----------------------------------------------------------------------

    def read(
        self,
        caller: Any,
        start: Callable[[], Steps],
        respond: Done,
        context: Any,
        *,
        name: str,
        is_applied: bool = False,
    ) -> None:
        """Run a read whose response may be large, and call `respond(context, outcome)`.

        Args:
            caller: The call that waits for the response. It must implement `Unsent`.
            start: Returns the steps of the read. It is called again if the read has to wait.
            respond: Sends the response. The outcome is the result of the steps, or an exception,
                such as `Overloaded`.
            context: Passed to `respond`.
            name: Identifies the read in the report of a long step.
            is_applied: Marks the response to a write that has taken effect. That response is built
                even if many reads wait or the caller has gone, so that the audit log sees it.
        """
        reservation = Reservation(caller)
        self._scheduler.run(
            self._build(reservation, start, is_applied),
            self._built,
            (reservation, respond, context),
            name=name,
            caller=caller,
            cancellable=not is_applied,
        )

    def has_room(self, caller: object, size_bytes: int) -> bool:
        """Whether a response of this size may be sent to `caller` without waiting."""
        return size_bytes <= SMALL_BYTES or self._account.admits(holder_of(caller), size_bytes)

    def with_room(self, caller: object, size_bytes: int, steps: Steps) -> Steps:
        """Run `steps` once there is room. They must send about `size_bytes`, and call `hold`."""
        reservation = Reservation(caller)
        try:
            if not self.has_room(caller, size_bytes):
                yield from self._wait(reservation, size_bytes, False)
            self._resize(reservation, size_bytes)
            return (yield from steps)
        finally:
            self._leave(reservation)

    def hold(self, caller: Any, response: Unsent | None = None) -> None:
        """Count the response that is being sent to `caller`, until the client has read it.

        Pass `response` if `caller` does not implement `Unsent` itself.
        """
        unsent: Unsent = caller if response is None else response
        earlier = self._sending.get(caller)
        reservation = Reservation(caller) if earlier is None else earlier[0]
        self._resize(reservation, unsent.queued_bytes)
        if reservation.size_bytes:
            self._sending[caller] = (reservation, unsent)
            self._poll_later()

    # -- building ----------------------------------------------------------------------------------

    def _build(
        self, reservation: Reservation, start: Callable[[], Steps], is_applied: bool
    ) -> Steps:
        while True:
            steps, size_bytes = start(), 0
            try:
                while True:
                    size_bytes -= self._read_bytes()
                    yielded = next(steps)
                    size_bytes += self._read_bytes()
                    if not self._grow(reservation, size_bytes):
                        break
                    yield yielded
                # Waiting for twice the size keeps the discarded work below the useful work.
                size_bytes *= 2
            except StopIteration as end:
                size_bytes += self._read_bytes()
                if self._grow(reservation, size_bytes, is_complete=True):
                    return end.value
            finally:
                steps.close()
            self._leave(reservation)
            yield from self._wait(reservation, size_bytes, is_applied)

    def _grow(self, reservation: Reservation, size_bytes: int, is_complete: bool = False) -> bool:
        """Charge a response that has grown to `size_bytes`. Return False if it has to wait."""
        if size_bytes <= SMALL_BYTES:
            return True
        account, added_bytes = self._account, size_bytes - reservation.size_bytes
        self._building.add(reservation)
        fits = account.admits(reservation.holder, added_bytes)
        parts = BUILDING_PARTS * (len(self._building) + len(self._waiting))
        is_modest = fits and (is_complete or size_bytes * parts <= account.limit_bytes)
        if not is_modest and self._turn is None:
            self._resume()  # reads that already wait go first
            if self._turn is None:
                self._give_turn(reservation)
        if not is_modest and not (self._turn is reservation and (fits or self._may_overdraw)):
            return False
        self._resize(reservation, size_bytes)
        if not fits and self._budget.measure_free_bytes() < self._free_bytes_min:
            self._reject_if_oversized(size_bytes)
        return True

    def _reject_if_oversized(self, size_bytes: int) -> None:
        if size_bytes > max(self._account.limit_bytes, BUDGET_BYTES_MIN):
            self._account.rejection()
            raise Overloaded(
                f"petcd: the response (more than {size_bytes / MIB:.0f} MiB) does not "
                "fit into the member's free memory; read the range in pages by setting a limit"
            )

    def _built(self, pending: tuple[Reservation, Done, Any], outcome: object) -> None:
        reservation, respond, context = pending
        try:
            respond(context, outcome)
        finally:
            if reservation.size_bytes:
                self.hold(reservation.caller)
            self._leave(reservation)

    def _resize(self, reservation: Reservation, size_bytes: int) -> None:
        self._account.charge(reservation.holder, size_bytes - reservation.size_bytes)
        reservation.size_bytes = size_bytes

    # -- waiting -----------------------------------------------------------------------------------

    def _wait(
        self, reservation: Reservation, wanted_bytes: int, is_applied: bool
    ) -> Generator[object]:
        queue = self._waiting.setdefault(reservation.holder, OrderedDict())
        if len(queue) >= WAITING_MAX and not is_applied:
            raise self._account.rejection()
        reservation.wanted_bytes = wanted_bytes
        queue[reservation] = None
        self._poll_later()
        yield reservation.wakeup

    def _leave(self, reservation: Reservation) -> None:
        """Release all that a response has: its memory, its place in the queue and the turn."""
        self._resize(reservation, 0)
        self._building.discard(reservation)
        self._leave_queue(reservation)
        if self._turn is reservation:
            self._turn = None
            self._resume()

    def _leave_queue(self, reservation: Reservation) -> None:
        queue = self._waiting.get(reservation.holder)
        if queue is not None:
            queue.pop(reservation, None)
            if not queue:
                del self._waiting[reservation.holder]

    def _give_turn(self, reservation: Reservation) -> None:
        self._turn = reservation
        self._may_overdraw = self._account.may_overdraw(reservation.size_bytes)
        self._free_bytes_min = max(self._budget.free_bytes // 4, BUDGET_BYTES_MIN)

    def _resume(self) -> None:
        """Give the turn, which must be free, to the first connection that can use it."""
        account = self._account
        for holder, queue in self._waiting.items():
            first = next(iter(queue))
            if not account.is_full or account.admits(holder, first.wanted_bytes):
                self._waiting.move_to_end(holder)
                self._leave_queue(first)
                self._give_turn(first)
                first.wakeup.set()
                return
            account.is_needed = True

    # -- sending -----------------------------------------------------------------------------------

    def _poll_later(self) -> None:
        delay_s = BUSY_POLL_S if self._waiting else IDLE_POLL_S
        if delay_s not in self._polls_due:
            self._polls_due.add(delay_s)
            self._loop.call_later(delay_s, partial(self._poll, delay_s))

    def _poll(self, delay_s: float) -> None:
        """Release the bytes that clients have read since the last call."""
        self._polls_due.remove(delay_s)
        for caller, (reservation, unsent) in list(self._sending.items()):
            self._resize(reservation, min(unsent.queued_bytes, reservation.size_bytes))
            if not reservation.size_bytes:
                del self._sending[caller]
        if self._turn is None:
            self._resume()
        if self._sending or self._waiting:
            self._poll_later()
