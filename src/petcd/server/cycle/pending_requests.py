"""Tracks proposals that are waiting for their outcome, charges their memory and times them out.

Every member applies each request. The member that received the request from the client finds the
callback here by request ID, and responds. A request that is not applied in time fails, but may
still be applied later: after a timeout, the client does not know the outcome.

etcd's timeout ends the wait for a proposal that was lost. While this member applies one large
entry, no later entry can have an outcome, so a timeout would be no evidence of a loss. That time
therefore does not count, up to `PAUSE_S_MAX` per request. A client's own deadline still applies.

A request that was sent to a previous leader is usually proposed again (see `lost_proposals`).
Otherwise it fails with a timeout error as soon as the new leader's first entry is applied, because
it has almost certainly been lost. After a leadership transfer, this member waits up to one election
timeout before it fails the request, because the previous leader may still forward the request to
the new leader (see `LeadershipTransfer`).

Invariant: every request leaves through `forget`, exactly once. The callbacks of many requests run
in bounded steps. `proposal_queue` decides the order of the requests.
"""

from collections.abc import Callable, Generator
from typing import Final

from petcd.base import steps
from petcd.base.memory_budget import ESSENTIAL_BYTES_MAX, Account, holder_of
from petcd.base.scheduler import RAFT, Scheduler
from petcd.core.member.apply import LEASE_GRANT, PUT, TXN, V2, Outcome, is_removal
from petcd.core.member.errors import Stopped, TimedOutByLeaderFailure, TooManyRequests
from petcd.core.member.member import AppliedRequest
from petcd.core.member.quota import txn_cost
from petcd.server.cycle.proposal_queue import DONE, PROPOSED, Lane, Proposal, ProposalQueue
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.kv import TxnRequest
from petcd.wire.stepwise import is_light

# A connection may have as many pending requests as this limit has free, which is at most half.
PENDING_MAX = 200_000
# Bounds the wait for a lost proposal while large entries keep arriving.
PAUSE_S_MAX: Final = 60.0


def is_essential(data: bytes) -> bool:
    """Whether the entry payload `data` is known to add no keys and no leases.

    Such a request is accepted even when the memory budget is exhausted, so that an operator can log
    in, delete keys and compact.
    """
    try:
        _, field_number, body = parse_internal(data)
        if field_number == TXN:
            return is_light(TxnRequest, body) and not txn_cost(TxnRequest.decode(body))
        if field_number == V2:
            return is_removal(body)
    except DecodeError:  # the member's own attributes, in the form that etcd 3.4 understands
        return True
    return field_number not in (PUT, LEASE_GRANT)


def needs_space(data: bytes) -> bool:
    """Whether `data` is a v3 request that the NOSPACE alarm is known to reject."""
    if is_essential(data):
        return False
    _, field_number, body = parse_internal(data)
    return is_light(TxnRequest, body) if field_number == TXN else field_number != V2


class PendingRequests:
    """The proposals that are waiting for their outcome.

    Attributes:
        by_id: All pending proposals, in order of arrival.
        bound_count: The number of pending proposals with `is_bound`.
        failed_total: The number of proposals that timed out or were lost in a leader change.
    """

    def __init__(
        self,
        *,
        scheduler: Scheduler,
        memory: Account,
        now_s: Callable[[], float],
        timeout_s: float,
        late: Callable[[float], Exception],
        gave_up: Callable[[float, object], None],
        die: Callable[[BaseException], None],
    ) -> None:
        """`late(arrival time)` returns the error for a request that has timed out.

        `gave_up(current time, context)` is called for each such request.
        """
        self.by_id: dict[int, Proposal] = {}
        self.queue = ProposalQueue(now_s)
        self.bound_count = 0
        self.failed_total = 0
        self._scheduler = scheduler
        self._memory = memory
        self._now_s = now_s
        self._timeout_s = timeout_s
        self._late = late
        self._gave_up = gave_up
        self._die = die
        self._is_expiring = False
        self._paused_s = 0.0

    def enqueue(self, proposal: Proposal) -> None:
        """Queue a proposal in its connection's lane, or fail the proposal if a limit is reached."""
        lane = self.queue.lane_of(holder_of(proposal.caller))
        rejection = self._rejection(proposal, lane)
        if rejection is None:
            self._memory.charge(lane.share, proposal.size_bytes)
            self.track(proposal)
            self.queue.add(proposal, lane)
        else:
            proposal.finish(proposal.context, rejection)

    def _rejection(self, proposal: Proposal, lane: Lane) -> Exception | None:
        """Return the error for a proposal that does not fit."""
        if lane.count and lane.count >= PENDING_MAX - len(self.by_id):
            return TooManyRequests()
        memory = self._memory
        if not memory.is_full or memory.admits(lane.share, proposal.size_bytes):
            return None
        has_room = lane.share is None or memory.held_by(lane.share) < ESSENTIAL_BYTES_MAX
        return None if has_room and is_essential(proposal.data) else memory.rejection()

    def track(self, proposal: Proposal) -> None:
        """Wait for the outcome of a proposal, without queueing the proposal."""
        assert proposal.id not in self.by_id, proposal.id
        self.by_id[proposal.id] = proposal
        proposal.paused_s = self._paused_s

    def forget(self, proposal: Proposal) -> None:
        """Drop a pending proposal without calling back."""
        del self.by_id[proposal.id]
        self.unbind(proposal)
        if proposal.lane is not None:
            self._memory.charge(proposal.lane.share, -proposal.size_bytes)
        self.queue.remove(proposal)

    def unbind(self, proposal: Proposal) -> None:
        """Make sure that a proposal is not retried."""
        if proposal.is_bound:
            proposal.is_bound = False
            self.bound_count -= 1

    def end(self, proposal: Proposal, outcome: Outcome) -> None:
        """Drop a pending proposal, and pass `outcome` to its callback."""
        self.forget(proposal)
        proposal.finish(proposal.context, outcome)

    def deliver(self, outcomes: list[AppliedRequest]) -> None:
        """Pass on the outcomes of the applied entries that this process proposed.

        Another member or an earlier process can have used the same request ID, even for the same
        request. Only a proposal that has reached Raft has a stamp, which tells such entries apart.
        """
        by_id = self.by_id
        for request_id, data, outcome in outcomes:
            proposal = by_id.get(request_id)
            if proposal is None or proposal.stage != PROPOSED:
                continue
            if proposal.data != data:
                self.unbind(proposal)  # In doubt, an entry with its ID rules out a retry.
                continue
            if proposal.lane is not None and proposal.number > proposal.lane.applied:
                proposal.lane.applied = proposal.number
            self.end(proposal, outcome)

    # -- failures ----------------------------------------------------------------------------------

    def pause(self, span_s: float) -> None:
        """Exclude a period that has just ended from the timeouts of the pending requests."""
        self._paused_s += span_s

    def expire(self) -> None:
        """Start failing the requests that have timed out."""
        if not self._is_expiring and self._oldest(self._now_s() - self._timeout_s):
            self._is_expiring = True
            self._run("request timeouts", self._expiry_steps())

    def is_late(self, proposal: Proposal) -> bool:
        """Whether a request has timed out, although it has not been failed yet."""
        return self._timeout_began_s(proposal) <= self._now_s() - self._timeout_s

    def _timeout_began_s(self, proposal: Proposal) -> float:
        return proposal.arrived_s + min(self._paused_s - proposal.paused_s, PAUSE_S_MAX)

    def _oldest(self, until_s: float) -> list[Proposal]:
        """Return one step's worth of the oldest requests whose timeout began by `until_s`."""
        oldest: list[Proposal] = []
        for proposal in self.by_id.values():
            if self._timeout_began_s(proposal) > until_s or len(oldest) == steps.STEP_REQUESTS:
                break
            oldest.append(proposal)
        return oldest

    def _expiry_steps(self) -> Generator[None]:
        while self._is_expiring:
            now_s = self._now_s()
            late = self._oldest(now_s - self._timeout_s)
            for proposal in late:
                if proposal.stage != DONE:  # an earlier callback may have withdrawn the proposal
                    self.failed_total += 1
                    self._gave_up(now_s, proposal.context)
                    self.end(proposal, self._late(proposal.arrived_s))
            self._is_expiring = len(late) == steps.STEP_REQUESTS
            if self._is_expiring:
                yield

    def fail_orphans(self, leader_number: int) -> None:
        """Start failing the requests that were sent to a leader before this one."""
        sent = [each for each in self.by_id.values() if each.stage == PROPOSED]
        self.fail_lost([each for each in sent if each.leader_number < leader_number])

    def fail_lost(self, lost: list[Proposal]) -> None:
        """Start failing requests that were lost in a leader change."""
        if lost:
            self._run("leader change", self._lost_steps(lost))

    def _lost_steps(self, lost: list[Proposal]) -> Generator[None]:
        for position, proposal in enumerate(lost):
            if position and position % steps.STEP_REQUESTS == 0:
                yield
            if proposal.stage == PROPOSED:
                self.failed_total += 1
                self.end(proposal, TimedOutByLeaderFailure())

    def stop(self) -> None:
        """Start failing all requests with Stopped. `by_id` is empty once all have failed."""
        if self.by_id:
            self._run("shutdown", self._stop_steps())

    def _stop_steps(self) -> Generator[None]:
        while self.by_id:
            for proposal in self._oldest(float("inf")):
                if proposal.stage != DONE:
                    self.end(proposal, Stopped())
            if self.by_id:
                yield

    def _run(self, name: str, steps: Generator[None]) -> None:
        self._scheduler.run(steps, self._ended, None, name=name, priority=RAFT)

    def _ended(self, context: None, outcome: object) -> None:
        if isinstance(outcome, Exception):
            self._die(outcome)
