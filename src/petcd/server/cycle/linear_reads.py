"""Linearizable reads with ReadIndex, batched into rounds that share one leadership confirmation.

    next round --ReadIndex request--> asking --confirmed--> waiting for its index --> served

Reads that arrive while a round is asking join the next round, because the current round's index may
be older than a write that they must see. Rounds overlap: the next round starts when no round is
asking, or `SPACING_S` after the last request. A response confirms its own round and all earlier
rounds, whose reads also arrived before the request. Only the newest round is therefore retried.
Lease renewals need only the confirmation, and never wait for entries to be applied.

Each ReadIndex request, including each retry, has its own ID, so that a late response cannot confirm
a later round. When the leader changes, the request is resent to the new leader immediately, and
clients see no error. `read_serving` calls the callbacks.

No read relies on the age of a confirmation, because `fast_failover` can replace a running leader at
any moment.

Source: Raft dissertation, section 6.4. The batching into rounds follows etcd.
"""

from collections import deque
from itertools import chain, islice
from typing import Final

from petcd.api.service_host import Done
from petcd.base.scheduler import CLIENT, URGENT
from petcd.core.member import Member
from petcd.core.member.errors import Stopped, TimedOut
from petcd.server.cycle.cycle_trigger import CycleTrigger
from petcd.server.cycle.read_serving import ByConnection, Read, ReadServing, add_by_connection
from petcd.server.cycle.request_ids import RequestIds
from petcd.server.cycle.slow_requests import SlowRequests
from petcd.server.process.loop_and_clocks import Loop

RETRY_S: Final = 0.5
# The least time between the requests of overlapping rounds. It bounds the cost of their messages.
SPACING_S: Final = 0.004
# The event loop rounds a shorter delay down to zero.
TIMER_S_MIN: Final = 0.001
# The most rounds that overlap. Enough for a round trip of half a second.
ASKING_MAX = 128
# The most reads of one round that are examined for the warning about a slow round.
REPORTED_MAX: Final = 1_000


class _Round:
    """Reads that share one read index.

    Attributes:
        confirmations: Reads that need only the leadership confirmation.
        of_clients: Reads with a caller.
        of_member: Reads without a caller.
        index: The read index, or -1 until the round is confirmed.
        requests: The ID of each ReadIndex request of the round.
    """

    __slots__ = ("confirmations", "index", "of_clients", "of_member", "requests", "started_s")

    def __init__(self) -> None:
        self.confirmations: ByConnection = {}
        self.of_clients: ByConnection = {}
        self.of_member: list[Read] = []
        self.index = -1
        self.requests: list[bytes] = []
        self.started_s = 0.0


class LinearReads:
    """The reads on one member that are waiting for a read index, or for entries to be applied."""

    def __init__(
        self,
        *,
        loop: Loop,
        member: Member,
        trigger: CycleTrigger,
        ids: RequestIds,
        serving: ReadServing,
        request_timeout_s: float,
        slow_requests: SlowRequests,
    ) -> None:
        self.failed_total = 0  # rounds that timed out without a read index
        # The number of read rounds that timed out, plus the number of ReadIndex responses that
        # arrived after their round had ended.
        self.slow_total = 0
        self._loop = loop
        self._member = member
        self._trigger = trigger
        self._ids = ids
        self._serving = serving
        self._timeout_s = request_timeout_s
        self._slow_requests = slow_requests
        self._next: _Round | None = None
        self._asking: deque[_Round] = deque()
        self._confirmed: deque[_Round] = deque()
        self._has_timer = False
        self._asked_s = 0.0
        self._asked_id = 0
        self._leader_id = 0

    def read[ContextT](
        self, serve: Done[ContextT, None], context: ContextT, caller: object = None
    ) -> None:
        """Call `serve` once a linearizable read may be served. See `Host.read`."""
        if self._member.read_is_confirmed():
            serve(context, None)
        elif self._trigger.is_stopped:
            serve(context, Stopped())
        elif caller is None:
            self._join().of_member.append(Read(serve, context, caller=None))
        else:
            add_by_connection(self._join().of_clients, Read(serve, context, caller=caller))

    def confirm[ContextT](
        self, serve: Done[ContextT, None], context: ContextT, caller: object = None
    ) -> None:
        """Like `read`, but wait only for a leadership confirmation, and not for any entry."""
        if self._trigger.is_stopped:
            serve(context, Stopped())
        elif self._member.is_primary and self._member.is_sole_voter:
            serve(context, None)
        else:
            add_by_connection(self._join().confirmations, Read(serve, context, caller=caller))

    def _join(self) -> _Round:
        joined = self._next
        if joined is None:
            joined = self._next = _Round()
            self._trigger.request()
        return joined

    @property
    def has_work(self) -> bool:
        """Whether `advance` would make progress without any new event."""
        asking = self._asking
        can_move = asking[0].index >= 0 if asking else self._next is not None
        return can_move or self._serving.has_work

    def confirmed(self, context: bytes, index: int) -> None:
        """Record a read index that Raft confirmed. Responses to finished rounds are ignored."""
        for position, asking in enumerate(self._asking):
            if context in asking.requests:
                for earlier in islice(self._asking, position + 1):
                    if earlier.index < 0:  # keep the first read index that a round receives
                        earlier.index = index
                return
        if self._asking:
            self.slow_total += 1

    def advance(self, now_s: float) -> None:
        """Serve, retry or time out the rounds in progress, and start the next round if possible."""
        if self._asking:
            self._continue_asking(now_s)
        confirmed = self._confirmed
        while confirmed and self._release(confirmed[0], now_s):
            confirmed.popleft()
        self._serving.serve_between_entries()
        if self._next is not None and len(self._asking) < ASKING_MAX:
            wait_s = self._asked_s + SPACING_S - now_s
            if wait_s <= 0 or not self._asking:
                self._start_next(now_s)
                self._ask(now_s)
            elif not self._has_timer:
                self._has_timer = True
                self._loop.call_later(max(wait_s, TIMER_S_MIN), self._timer_fired)

    def _timer_fired(self) -> None:
        self._has_timer = False
        if self._next is not None:
            self._trigger.request()

    def _start_next(self, now_s: float) -> None:
        starting, self._next = self._next, None
        if starting is not None:
            starting.started_s = now_s
            self._asking.append(starting)

    def fail_if_disk_hangs(self, busy_s: float, now_s: float) -> None:
        """Fail the unconfirmed reads if a WAL write has run for longer than the request timeout.

        The clients can then fail over to another member.
        """
        if busy_s <= self._timeout_s:
            return
        self._start_next(now_s)
        while self._asking:
            self._serve(self._stop_asking(TimedOut()), now_s, TimedOut())

    def _ask(self, now_s: float) -> None:
        self._asked_id = self._ids.take()
        request = self._ids.read_context(self._asked_id)
        self._asking[-1].requests.append(request)
        self._asked_s = now_s
        self._leader_id = self._member.leader_id
        self._member.node.read_index(request)

    def _continue_asking(self, now_s: float) -> None:
        asking = self._asking
        while asking and asking[0].index >= 0:
            confirmed = self._stop_asking(None)
            if confirmed.of_clients or confirmed.of_member:
                self._confirmed.append(confirmed)
        while asking and now_s - asking[0].started_s > self._timeout_s:
            self.failed_total += 1
            self.slow_total += 1
            self._slow_requests.read_index_failed(self._timeout_s)
            self._serve(self._stop_asking(TimedOut()), now_s, TimedOut())
        if not asking:
            return
        if now_s - self._asked_s >= RETRY_S:
            self._slow_requests.read_index_retried(self._asked_id, RETRY_S)
            self._ask(now_s)
        elif self._member.leader_id not in (0, self._leader_id):
            self._ask(now_s)  # Raft drops the request when the leader changes

    def _stop_asking(self, error: Exception | None) -> _Round:
        """Remove and return the oldest round that is asking."""
        oldest = self._asking.popleft()
        self._serving.schedule(oldest.confirmations, error, URGENT)
        return oldest

    def _release(self, confirmed: _Round, now_s: float) -> bool:
        """Serve a confirmed round, or time it out. Returns False if the round must keep waiting."""
        if self._member.applied_index >= confirmed.index:
            self._serve(confirmed, now_s, None)
        elif now_s - confirmed.started_s > self._timeout_s:
            self._serve(confirmed, now_s, TimedOut())
        else:
            return False
        return True

    def _serve(self, ended: _Round, now_s: float, error: Exception | None) -> None:
        took_s = now_s - ended.started_s
        if took_s > self._slow_requests.apply_s:
            reads = islice(chain(*ended.of_clients.values(), ended.of_member), REPORTED_MAX)
            self._slow_requests.read_index_late(took_s, [read.context for read in reads], error)
        self._serving.queue_between_entries(ended.of_member, error)
        self._serving.schedule(ended.of_clients, error, CLIENT)
