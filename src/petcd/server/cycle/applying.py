"""Applies committed entries in bounded steps, one step per Raft cycle, and delivers the outcomes.

A step applies small entries for up to `STEP_S`, or advances one large entry. Raft keeps persisting,
acknowledging and sending heartbeats between two steps, however long the apply queue is.

While watchers lag, some steps serve these watchers instead (see `watch_catch_up`). While database
commits lag, applying continues, but the proposal queue is paused (see `committer`).

Invariant: a request's outcome is delivered only after its entry is durable and completely applied.
`petcd.core.member.member` has the apply queue.
"""

from collections.abc import Callable
from typing import Final, Protocol

from petcd.core.member import Member
from petcd.core.member.member import AppliedRequest
from petcd.core.mvcc.revision import Change
from petcd.core.raft.types import Entry
from petcd.server.cycle.cycle_trigger import CycleTrigger
from petcd.server.cycle.pending_requests import PendingRequests
from petcd.server.cycle.slow_requests import SlowRequests
from petcd.server.cycle.watch_catch_up import WatchCatchUp
from petcd.server.durability.committer import Committer
from petcd.server.process.loop_and_clocks import Environment

STEP_S: Final = 0.003
# A step that applies at most this many requests counts as unbatched.
UNBATCHED_REQUESTS_MAX: Final = 2
# Applying pauses for watchers only while at most this many committed entries wait. A follower
# cannot slow the leader down, so without a limit the follower's linearizable reads could time out.
PAUSED_MAX = 1_000


class Watchers(Protocol):
    """Receives the key changes of the revisions that a step has completed."""

    def notify(self, changes: list[Change]) -> None: ...


class Applying:
    """Drains the apply queue of one member. All methods run on the loop thread.

    Attributes:
        after_unbatched: Called right after the outcomes of an unbatched step are delivered, so that
            the responses can be sent without waiting for the end of the Raft cycle.
    """

    def __init__(
        self,
        *,
        environment: Environment,
        trigger: CycleTrigger,
        member: Member,
        pending: PendingRequests,
        watchers: Watchers,
        catch_ups: list[WatchCatchUp],
        committer: Committer,
        slow_requests: SlowRequests,
    ) -> None:
        self.after_unbatched: list[Callable[[], None]] = []
        self._loop = environment.loop
        self._stopwatch_s = environment.stopwatch_s
        self._trigger = trigger
        self._member = member
        self._pending = pending
        self._watchers = watchers
        self._catch_ups = catch_ups
        self._committer = committer
        self._slow_requests = slow_requests
        self._slow_apply_s = slow_requests.apply_s
        self._slow_call_s = slow_requests.call_s
        self._first_index = 0  # the first entry of the last step
        self._started_s = 0.0  # when the last step started, or the first step of a large entry

    def step(self) -> bool:
        """Apply entries for one step. Returns False if there was nothing to apply."""
        member = self._member
        if not member.has_unapplied:
            return False
        if self._pause_for_watchers():
            return True
        self._first_index = member.applied_index + 1
        started_s, was_unfinished = self._stopwatch_s(), member.is_entry_unfinished
        if not was_unfinished:
            self._started_s = started_s
        outcomes = member.apply_some(self._loop.time(), self._stopwatch_s, started_s + STEP_S)
        self._pending.queue.applied(member.has_unapplied)
        if outcomes:
            self._deliver(outcomes)
        changes = member.store.take_changes()
        if changes:
            self._watchers.notify(changes)
            for catch_up in self._catch_ups:
                catch_up.earn_since(started_s)
        self._committer.maybe_commit()
        if self._committer.is_behind and not self._pending.queue.is_paused:
            self._follow_commit()
        return True

    def _follow_commit(self) -> None:
        """Keep the proposal queue paused until the commit's worker thread has caught up."""
        if self._committer.is_behind:
            self._pending.queue.pause()
            self._loop.call_later(STEP_S, self._follow_commit)
        else:
            self._pending.queue.resume()
            self._trigger.request()

    def _pause_for_watchers(self) -> bool:
        """Let lagging watchers use this step if they have the credit. Return whether they did."""
        member = self._member
        for catch_up in self._catch_ups:
            if catch_up.is_due and member.committed_index - member.applied_index <= PAUSED_MAX:
                catch_up.spend()
                return True
        return False

    def _deliver(self, outcomes: list[AppliedRequest]) -> None:
        pending = self._pending
        took_s = self._stopwatch_s() - self._started_s
        if took_s > self._slow_apply_s:
            self._slow_requests.applied(took_s, self._entries())
        first = pending.by_id.get(outcomes[0][0])
        if first is not None:
            now_s = self._loop.time()
            if now_s - first.arrived_s > self._slow_call_s:
                self._slow_requests.answered(now_s, first.context, self._entries())
        pending.deliver(outcomes)
        if len(outcomes) <= UNBATCHED_REQUESTS_MAX:
            for hook in self.after_unbatched:
                hook()

    def _entries(self) -> list[Entry]:
        """Return the entries that the last step completed."""
        member = self._member
        return member.log.between(self._first_index - 1, member.applied_index)
