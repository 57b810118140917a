"""Orders proposals fairly between connections, and holds them back while applying lags.

    WAITING in its connection's lane --> READY for the next batch --> PROPOSED to Raft --> DONE

The Raft log is applied in order, so every proposal that enters the log delays all later ones. A
window therefore limits the active (READY or PROPOSED) proposals. A connection may have as many
active proposals as the window has free, and always at least one. One connection can thus fill only
half of the window, and the first proposal of another connection never waits in a lane. The rule is
the dynamic threshold of Choudhury and Hahne (1998). It applies to bytes too.

The window adapts to the cost of the entries. It doubles while it holds proposals back, and shrinks
to the work of two steps whenever a step cannot apply all committed entries.

One connection is also limited to the number of active proposals that sustains a fixed write rate,
given the commit latency under light load. More would only queue ahead of other connections' writes.
The rate is lower while several connections write.

Invariants: the proposals of one connection enter the log in order of arrival. A lane with waiting
proposals has an active proposal, whose end admits the next ones. Proposals that belong to no
connection, such as the member's own, never wait.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from petcd.member.apply import Outcome

WAITING: Final = 0
READY: Final = 1
PROPOSED: Final = 2
DONE: Final = 3

WINDOW_MAX: Final = 2_048
# The window of an idle member. It limits the first burst, whose cost per entry is not known yet.
WINDOW_IDLE: Final = 128
WINDOW_BYTES: Final = 4 << 20
# The writes per second that one connection can sustain, if it writes alone and if others write too.
ALONE_RATE: Final = 96_000
SHARED_RATE: Final = 24_000
# The shortest commit latency that the limit per connection assumes.
LATENCY_S_MIN: Final = 0.002
# The commit latency is measured while fewer proposals than this are active.
LIGHT_LOAD: Final = 32
# The log counts as shared for this many Raft ticks after two different connections have written.
SHARED_TICKS: Final = 10
# Limits on the number and total size of the proposals in one batch. They keep each Raft cycle
# short. They also keep a batch that is forwarded to the leader from being so large that it delays
# other messages.
BATCH_PROPOSALS_MAX: Final = 1_000
BATCH_BYTES_MAX: Final = 4 << 20
# The memory that a pending request uses in addition to its entry: the call and the callbacks.
OVERHEAD_BYTES: Final = 1_024


class Lane:
    """The pending proposals of one connection. `share` identifies the connection."""

    __slots__ = ("active", "active_bytes", "count", "share", "size_bytes", "waiting")

    def __init__(self, share: object) -> None:
        self.share = share
        self.count = 0
        self.size_bytes = 0
        self.active = 0
        self.active_bytes = 0
        self.waiting: deque[Proposal] | None = None  # None instead of an empty deque


class Proposal:
    """A request on its way through the Raft log.

    Attributes:
        data: The entry's payload.
        finish: Called once, as `finish(context, outcome)`.
        caller: The call or HTTP responder that waits for the outcome, or None.
        lane: None for a proposal that bypasses the queue.
        leader_number: Once the stage is PROPOSED, how many leaders the member had seen by then.
    """

    __slots__ = (
        "arrived_s", "caller", "context", "data", "finish", "id", "lane", "leader_number",
        "size_bytes", "stage",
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
        self.leader_number = 0


class ProposalQueue:
    """The lanes of one member, and the proposals that are ready for Raft.

    Attributes:
        ready: The READY proposals in order. It may also hold proposals that are already DONE.
        window: The limit on active proposals.
        lane_window: The limit on the active proposals of one connection.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self.ready: list[Proposal] = []
        self.window = WINDOW_IDLE
        self._now_s = now_s
        self._latency_s = LATENCY_S_MIN  # the moving average of the commit latency under light load
        self._timed: Proposal | None = None  # the proposal whose latency is being measured
        self._last_share: object = None  # the connection that wrote last
        self._shared_ticks = 0
        self.lane_window = self._lane_window()
        self._lanes: dict[object, Lane] = {}
        self._active = 0
        self._active_bytes = 0
        self._active_peak = 0  # since the last tick
        self._is_limiting = False  # whether a proposal had to wait since the window last changed

    def lane_of(self, share: object) -> Lane:
        """Return the lane of a connection. A new lane is not kept until `add` uses it."""
        lane = self._lanes.get(share)
        return Lane(share) if lane is None else lane

    def add(self, proposal: Proposal, lane: Lane) -> None:
        """Queue a new proposal."""
        if not lane.count:
            self._lanes[lane.share] = lane
        if lane.share is not None:
            self._note_writer(lane.share)
        if self._timed is None and self._active < LIGHT_LOAD:
            self._timed = proposal
        proposal.lane = lane
        lane.count += 1
        lane.size_bytes += proposal.size_bytes
        if lane.waiting is not None:
            lane.waiting.append(proposal)
        elif self._admits(lane):
            self._activate(proposal, lane)
        else:
            lane.waiting = deque((proposal,))

    def _note_writer(self, share: object) -> None:
        last = self._last_share
        if len(self._lanes) > 1 or (last is not None and last is not share):
            was_shared, self._shared_ticks = self._shared_ticks > 0, SHARED_TICKS
            if not was_shared:
                self.lane_window = self._lane_window()
        self._last_share = share

    def _lane_window(self) -> int:
        rate = SHARED_RATE if self._shared_ticks else ALONE_RATE
        return round(rate * max(self._latency_s, LATENCY_S_MIN))

    def _note_latency(self, proposal: Proposal) -> None:
        """Update the average. One large entry or one election changes the average only slightly."""
        self._timed = None
        if self._active < LIGHT_LOAD:
            took_s_max = 4 * max(self._latency_s, LATENCY_S_MIN)
            took_s = min(self._now_s() - proposal.arrived_s, took_s_max)
            self._latency_s += (took_s - self._latency_s) / 8

    def remove(self, proposal: Proposal) -> None:
        """Mark a proposal of any stage as DONE, and admit the next proposals of its lane."""
        stage, lane = proposal.stage, proposal.lane
        assert stage != DONE, proposal.id
        proposal.stage = DONE
        if lane is None:
            return
        if proposal is self._timed:
            self._note_latency(proposal)
        lane.count -= 1
        lane.size_bytes -= proposal.size_bytes
        if stage != WAITING:
            lane.active -= 1
            lane.active_bytes -= proposal.size_bytes
            self._active -= 1
            self._active_bytes -= proposal.size_bytes
        if not lane.count:
            del self._lanes[lane.share]
        elif lane.waiting is not None:
            self._admit_waiting(lane, lane.waiting)

    def _admit_waiting(self, lane: Lane, waiting: deque[Proposal]) -> None:
        while waiting:
            proposal = waiting[0]
            if proposal.stage == WAITING:
                if not self._admits(lane):
                    return
                self._activate(proposal, lane)
            waiting.popleft()
        lane.waiting = None

    def _admits(self, lane: Lane) -> bool:
        if not lane.active or lane.share is None:
            return True
        if lane.active >= self.lane_window:
            return False
        if lane.active >= self.window - self._active:
            self._is_limiting = True
            return False
        return lane.active_bytes < WINDOW_BYTES - self._active_bytes

    def _activate(self, proposal: Proposal, lane: Lane) -> None:
        proposal.stage = READY
        lane.active += 1
        lane.active_bytes += proposal.size_bytes
        self._active += 1
        self._active_bytes += proposal.size_bytes
        self._active_peak = max(self._active_peak, self._active)
        self.ready.append(proposal)

    def take_batch(self) -> list[Proposal]:
        """Remove and return the first items of `ready`.

        A batch exceeds `BATCH_BYTES_MAX` only if it consists of a single proposal.
        """
        ready = self.ready
        size_bytes = 0
        for count, proposal in enumerate(ready):
            size_bytes += len(proposal.data)
            if count == BATCH_PROPOSALS_MAX or (count and size_bytes > BATCH_BYTES_MAX):
                self.ready = ready[count:]
                return ready[:count]
        self.ready = []
        return ready

    def put_back(self, batch: list[Proposal]) -> None:
        """Return proposals that could not be proposed to the front of `ready`."""
        self.ready = batch + self.ready

    def applied(self, count: int, is_lagging: bool) -> None:
        """Adapt the window to a step that applied `count` entries.

        `is_lagging` is true if the step left committed entries unapplied, or if the step worked on
        an entry that needs several steps.
        """
        if is_lagging:
            self.window = min(self.window, 2 * count)
        elif self._is_limiting:
            self.window = min(2 * self.window + 2, WINDOW_MAX)
        self._is_limiting = False

    def tick(self) -> None:
        """Update `lane_window`, and move a window that is hardly used toward `WINDOW_IDLE`."""
        self._shared_ticks = max(self._shared_ticks - 1, 0)
        self.lane_window = self._lane_window()
        if not self._active_peak or 4 * self._active_peak < self.window:
            self.window = max(self.window // 2, WINDOW_IDLE)
        self._active_peak = self._active
