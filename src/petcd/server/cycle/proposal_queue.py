"""Orders proposals fairly between connections, and holds them back while applying lags.

    WAITING in its connection's lane --> READY for the next batch --> PROPOSED to Raft --> DONE
                                                ^                          |
                                                +-- lost with its leader --+

The Raft log is applied in order, so work that waits to be applied delays all later writes. Work
that waits for a disk or a network does not, so the commit latency plays no part here.

Each connection may have `GUARANTEED_BYTES` of active (READY or PROPOSED) proposals. Beyond that, a
connection may have as many bytes as a shared window has free (the dynamic threshold of Choudhury
and Hahne, 1998). The window closes when the apply queue has not been empty for `STANDING_S`, which
is CoDel's test for a standing queue (RFC 8289). Once that queue is empty, the window doubles with
each batch. A backlog therefore stays in the lane of the connection that causes it.

While database commits lag, the queue is paused, and each connection may have only `PAUSED_BYTES`.

Invariants: the proposals of one connection enter the log in order of arrival. Unless the queue is
paused, a lane with waiting proposals has an active proposal, whose end admits the next ones.
Proposals that belong to no connection, such as the member's own, never wait.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from petcd.core.member.apply import Outcome

WAITING: Final = 0
READY: Final = 1
PROPOSED: Final = 2
DONE: Final = 3

# Enough for over 200 small writes in flight.
GUARANTEED_BYTES = 256 << 10
# One proposal of up to 1 KiB, so that logins, health checks, unlocks and v2 TTL refreshes continue,
# unless a larger proposal waits before them in their lane.
PAUSED_BYTES = 2 << 10
# As much as the stream to a peer buffers.
WINDOW_BYTES_MAX = 16 << 20
# A burst of writes that is applied within this time is not a backlog.
STANDING_S: Final = 0.025
# Limits on the number and total size of the proposals in one batch. They keep each Raft cycle
# short. They also keep a batch that is forwarded to the leader from being so large that it delays
# other messages.
BATCH_PROPOSALS_MAX = 1_000
BATCH_BYTES_MAX = 4 << 20
# The memory that a pending request uses in addition to its entry: the call and the callbacks.
OVERHEAD_BYTES: Final = 1_024


class Lane:
    """The pending proposals of one connection. `share` identifies the connection.

    Its proposals are numbered in order of arrival. `added` is the highest number so far, and
    `applied` the highest one that has been applied.
    """

    __slots__ = ("active_bytes", "added", "applied", "count", "share", "waiting")

    def __init__(self, share: object) -> None:
        self.share = share
        self.count = 0
        self.added = 0
        self.applied = 0
        self.active_bytes = 0
        self.waiting: deque[Proposal] | None = None  # None instead of an empty deque


class Proposal:
    """A request on its way through the Raft log.

    Attributes:
        data: The entry's payload. Once the stage is PROPOSED, the payload ends with a stamp.
        finish: Called once, as `finish(context, outcome)`.
        caller: The call or HTTP responder that waits for the outcome, or None.
        lane: None for a proposal that bypasses the queue.
        number: The position in its lane.
        is_own: Whether the member has made it without a client.
        is_bound: Whether it is PROPOSED, and is retried if it is lost. See `lost_proposals`.
        batch_number: If it is bound and was forwarded, the number of its batch.
        leader_number: Once the stage is PROPOSED, how many leaders the member had seen by then.
        paused_s: How long the member had paused timeouts in total when the proposal arrived.
    """

    __slots__ = (
        "arrived_s", "batch_number", "caller", "context", "data", "finish", "id", "is_bound",
        "is_own", "lane", "leader_number", "number", "paused_s", "size_bytes", "stage",
    )  # fmt: skip

    def __init__(
        self,
        request_id: int,
        data: bytes,
        *,
        finish: Callable[[Any, Outcome], None],
        context: object,
        caller: object,
        arrived_s: float,
    ) -> None:
        self.id = request_id
        self.data = data
        self.finish = finish
        self.context = context
        self.caller = caller
        self.arrived_s = arrived_s
        self.size_bytes = len(data) + OVERHEAD_BYTES
        self.stage = WAITING
        self.lane: Lane | None = None
        self.number = 0
        self.is_own = False
        self.is_bound = False
        self.batch_number = 0
        self.leader_number = 0
        self.paused_s = 0.0

    @property
    def is_overtaken(self) -> bool:
        """Whether a later proposal of the same connection has been applied."""
        return self.lane is not None and self.lane.applied > self.number


class ProposalQueue:
    """The lanes of one member, and the proposals that are ready for Raft.

    Attributes:
        ready: The READY proposals in order. It may also hold proposals that are already DONE.
        is_paused: Whether `PAUSED_BYTES` applies, because database commits have fallen behind.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.ready: list[Proposal] = []
        self.is_paused = False
        self._now_s = now_s
        self._window_bytes = WINDOW_BYTES_MAX
        self._active_bytes = 0
        self._lagging_since_s: float | None = None  # None while the apply queue is empty
        self._lanes: dict[object, Lane] = {}
        self._blocked: dict[Lane, None] = {}  # the lanes that have waiting proposals

    @property
    def has_clients(self) -> bool:
        """Whether a client's connection has a pending proposal."""
        return len(self._lanes) > int(None in self._lanes)

    def lane_of(self, share: object) -> Lane:
        """Return the lane of a connection. A new lane is not kept until `add` uses it."""
        lane = self._lanes.get(share)
        return Lane(share) if lane is None else lane

    def add(self, proposal: Proposal, lane: Lane) -> None:
        """Queue a new proposal."""
        if not lane.count:
            self._lanes[lane.share] = lane
        proposal.lane = lane
        lane.count += 1
        proposal.number = lane.added = lane.added + 1
        if lane.waiting is not None:
            lane.waiting.append(proposal)
        elif self._admits(proposal, lane):
            self._activate(proposal, lane)
        else:
            lane.waiting = deque((proposal,))
            self._blocked[lane] = None

    def remove(self, proposal: Proposal) -> None:
        """Mark a proposal of any stage as DONE, and admit the next proposals of its lane."""
        stage, lane = proposal.stage, proposal.lane
        assert stage != DONE, proposal.id
        proposal.stage = DONE
        if lane is None:
            return
        lane.count -= 1
        if stage != WAITING:
            lane.active_bytes -= proposal.size_bytes
            self._active_bytes -= proposal.size_bytes
        if not lane.count:
            del self._lanes[lane.share]
        if lane.waiting is not None:
            self._admit_waiting(lane)

    def _admit_waiting(self, lane: Lane) -> None:
        waiting = lane.waiting
        while waiting:
            proposal = waiting[0]
            if proposal.stage == WAITING:
                if not self._admits(proposal, lane):
                    return
                self._activate(proposal, lane)
            waiting.popleft()
        lane.waiting = None
        del self._blocked[lane]

    def _admits(self, proposal: Proposal, lane: Lane) -> bool:
        if self.is_paused:
            return lane.active_bytes + proposal.size_bytes <= PAUSED_BYTES or lane.share is None
        free_bytes = self._window_bytes - self._active_bytes
        return lane.active_bytes < max(GUARANTEED_BYTES, free_bytes) or lane.share is None

    def _activate(self, proposal: Proposal, lane: Lane) -> None:
        proposal.stage = READY
        lane.active_bytes += proposal.size_bytes
        self._active_bytes += proposal.size_bytes
        self.ready.append(proposal)

    def take_batch(self) -> list[Proposal]:
        """Remove and return the first items of `ready`.

        A batch exceeds `BATCH_BYTES_MAX` only if it consists of a single proposal.
        """
        ready, count_max, bytes_max = self.ready, BATCH_PROPOSALS_MAX, BATCH_BYTES_MAX
        size_bytes = 0
        for count, proposal in enumerate(ready):
            size_bytes += len(proposal.data)
            if count == count_max or (count and size_bytes > bytes_max):
                self.ready = ready[count:]
                return ready[:count]
        self.ready = []
        return ready

    def longest_wait_s(self) -> float:
        """Return the age of the oldest proposal that Raft does not have yet, or 0 for none."""
        first_waiting = [lane.waiting[0] for lane in self._blocked if lane.waiting]
        now_s = self._now_s()
        return max((now_s - each.arrived_s for each in self.ready + first_waiting), default=0.0)

    def put_back(self, batch: list[Proposal]) -> None:
        """Return proposals that could not be proposed to the front of `ready`."""
        self.ready = batch + self.ready

    def applied(self, is_lagging: bool) -> None:
        """Record a step of applying. `is_lagging` is true if committed entries are left."""
        if not is_lagging:
            self._lagging_since_s = None
        elif self._lagging_since_s is None:
            self._lagging_since_s = self._now_s()
        elif self._now_s() - self._lagging_since_s >= STANDING_S:
            self._window_bytes = GUARANTEED_BYTES

    @property
    def can_widen(self) -> bool:
        """Whether `widen` would open the window further."""
        return self._window_bytes < WINDOW_BYTES_MAX and self._lagging_since_s is None

    def widen(self) -> None:
        """Double the window if the apply queue is empty. Call this before each batch."""
        if self.can_widen:
            self._window_bytes = min(2 * self._window_bytes, WINDOW_BYTES_MAX)
            self._admit_blocked()

    def pause(self) -> None:
        """Limit each connection to `PAUSED_BYTES` until `resume`."""
        self.is_paused = True

    def resume(self) -> None:
        """End a pause, and admit the proposals that have waited."""
        self.is_paused = False
        self._admit_blocked()

    def _admit_blocked(self) -> None:
        for lane in list(self._blocked):
            self._admit_waiting(lane)
