"""Carries out a Raft `Ready`: writes and syncs the WAL, sends messages, applies entries.

    Ready --> one WAL write and one fsync --> messages --> apply --> outcomes, reads

On a fast disk the fsync runs inline on the loop, because a thread handoff would cost more than the
fsync. On a slow disk it runs in a thread, so that heartbeats and reads continue. No further `Ready`
is processed until that fsync has finished (`is_syncing`).

Invariant: a request's outcome is delivered only after its entry is synced and applied. A failed
write or fsync is fatal and never retried, because the state of the disk is then unknown.

The `runtime` module decides what is proposed, and when a Raft cycle (one batch of messages,
proposals and reads) runs.
"""

from collections.abc import Callable
from concurrent.futures import Future
from typing import Final

from petcd.member import Member
from petcd.raft.ready import Ready
from petcd.raft.types import HardState
from petcd.server.linear_reads import LinearReads
from petcd.server.loop_and_clocks import Environment
from petcd.server.mailbox import Mailbox
from petcd.server.pending_requests import PendingRequests
from petcd.server.slow_requests import SlowRequests
from petcd.server.start.opening import WriteAheadLog

# If the average fsync takes longer than this, fsyncs run in a worker thread instead of on the event
# loop.
INLINE_SYNC_S: Final = 0.005
# A `Ready` with at most this many committed entries counts as unbatched. Its responses are written
# to the sockets as soon as the entries are applied, without waiting for the end of the Raft cycle.
UNBATCHED_REQUESTS_MAX: Final = 2


class Effects:
    """Carries out each Raft `Ready` of one member. All methods run on the loop thread."""

    def __init__(
        self,
        *,
        environment: Environment,
        member: Member,
        mailbox: Mailbox,
        wal: WriteAheadLog,
        pending: PendingRequests,
        reads: LinearReads,
        slow_requests: SlowRequests,
        election_timeout_s: float,
        applied: Callable[[], None],
        run_cycle: Callable[[], None],
        die: Callable[[BaseException], None],
    ) -> None:
        """Set up the callbacks.

        `applied` is called after the outcomes of applied entries are delivered. `run_cycle` is
        called once a background fsync has finished and its `Ready` is processed. `die` is called if
        the fsync or that processing fails.
        """
        self.sync_durations_s: Callable[[float], None] = lambda duration_s: None
        self.write_durations_s: Callable[[float], None] = lambda duration_s: None
        # A callback that writes queued responses to their sockets. If a `Ready` has only a few
        # committed entries, it is called right after they are applied, so that their responses do
        # not wait for the end of the Raft cycle.
        self.flush: Callable[[], None] = lambda: None
        self.now_s = environment.loop.time()  # start time of the current or last cycle
        # Whether a background fsync is running. No other code may use the WAL meanwhile.
        self.is_syncing = False
        self._loop = environment.loop
        self._wal_worker = environment.wal_worker
        self._stopwatch_s = environment.stopwatch_s
        self._member = member
        self._mailbox = mailbox
        self._wal = wal
        self._waiters = pending.by_id
        self._reads = reads
        self._slow_requests = slow_requests
        self._slow_apply_s = slow_requests.apply_s
        self._slow_call_s = slow_requests.call_s
        self._election_timeout_s = election_timeout_s
        self._applied = applied
        self._run_cycle = run_cycle
        self._die = die
        # The latest hard state, if it is not in the WAL yet. A change of only the commit index need
        # not be durable, because Raft learns the index again after a restart. It is therefore
        # written with the next batch of entries instead of separately.
        self._hard_state: HardState | None = None
        self._kept_changes = member.membership.changes
        self._stopped = False
        self._sync_started_s = 0.0
        self._sync_average_s = self._last_write_s = self._last_sync_s = 0.0
        # The time spent in fsyncs on the loop thread since the current Raft cycle started
        # (`now_s`).
        self._cycle_sync_s = 0.0

    def start_cycle(self) -> None:
        """Record the start time of a Raft cycle (one batch of messages, proposals and reads)."""
        self.now_s = self._loop.time()
        self._cycle_sync_s = 0.0

    @property
    def now_after_sync_s(self) -> float:
        """The start time of the current Raft cycle plus the time spent in its inline fsyncs."""
        return self.now_s + self._cycle_sync_s

    def hangs_for_s(self, now_s: float) -> float:
        """Return how long the background fsync has been running, or 0 if there is none."""
        return now_s - self._sync_started_s if self.is_syncing else 0.0

    def lead_while_syncing(self) -> None:
        """Keep sending heartbeats and confirming reads during a background fsync.

        Both stop once the fsync has run for one election timeout, so that the followers replace a
        leader whose disk hangs. Reads must continue during the fsync because lease renewals depend
        on them: the leader may renew a lease only shortly after a read has confirmed its
        leadership.
        """
        if self.now_s - self._sync_started_s < self._election_timeout_s:
            for state in self._member.take_read_states():
                self._reads.confirmed(state.context, state.index)
            self._reads.pump(self.now_s)
            self._mailbox.send_while_syncing()

    def perform(self) -> None:
        """Process each `Ready` until none is left or an fsync moves to the background.

        Raises StorageFailed.
        """
        # Records that an fsync ran. Its metrics are reported at the end of this method, so that
        # reporting them does not delay any response.
        has_synced = False
        while True:
            ready = self._member.take_ready()
            if ready is None:
                break
            for state in ready.read_states:
                self._reads.confirmed(state.context, state.index)
            if ready.messages:
                self._mailbox.send_before_sync(ready)
            if ready.hard_state is not None:
                self._hard_state = ready.hard_state
            if ready.snapshot is not None:
                self._mailbox.snapshot_receiver.install(ready.snapshot)
            if ready.must_sync:
                if has_synced:
                    self._report_durations()
                has_synced = self._write(ready)
                if not has_synced:
                    return
            self._complete(ready)
        if has_synced:
            self._report_durations()
        self._reads.pump(self.now_s)

    def _write(self, ready: Ready) -> bool:
        """Write `ready` to the WAL and fsync it.

        Returns False if the fsync runs in the background. `_synced` then calls `_complete`.
        """
        writing_s = self._stopwatch_s()
        self._wal.save(self._hard_state, ready.entries)
        self._hard_state = None
        started_s = self._stopwatch_s()
        self._last_write_s = started_s - writing_s
        if self._sync_average_s < INLINE_SYNC_S:
            self._wal.sync()
            took_s = self._stopwatch_s() - started_s
            self._cycle_sync_s += took_s
            self._note_sync(took_s)
            return True
        self.is_syncing = True
        self._sync_started_s = self.now_s
        future = self._wal_worker.submit(self._wal.sync)
        future.add_done_callback(
            lambda done: self._loop.call_soon_threadsafe(self._synced, done, ready, started_s)
        )
        return False

    def _synced(self, future: "Future[None]", ready: Ready, started_s: float) -> None:
        self.is_syncing = False
        error = future.exception()
        if error is not None:
            self._die(error)
            return
        if self._stopped:
            return
        self._note_sync(self._stopwatch_s() - started_s)
        self._report_durations()
        self.start_cycle()
        try:
            self._complete(ready)
        except Exception as broken:  # a broken invariant or a failed write is fatal
            self._die(broken)
            return
        self._run_cycle()

    def expect_syncs(self, duration_s: float) -> None:
        """Reset the moving average of the fsync duration to a known value."""
        self._sync_average_s = duration_s

    def _note_sync(self, duration_s: float) -> None:
        self._sync_average_s += (duration_s - self._sync_average_s) / 16
        self._last_sync_s = duration_s

    def _report_durations(self) -> None:
        """Report the durations of the last WAL write and fsync to the metrics.

        This is separate from `_write`, so that after an inline fsync the responses are sent first.
        """
        self.write_durations_s(self._last_write_s)
        self.sync_durations_s(self._last_sync_s)

    def _complete(self, ready: Ready) -> None:
        """Finish a synced `Ready`: send messages, apply entries and deliver outcomes."""
        if ready.messages:
            self._mailbox.send_after_sync(ready)
        if ready.committed_entries:
            outcomes = self._apply(ready)
            self._keep_changes()
        else:
            outcomes = self._member.complete(ready, self.now_after_sync_s)
        waiters = self._waiters
        for request_id, outcome in outcomes:
            waiter = waiters.pop(request_id, None)
            if waiter is not None:
                waiter[0](waiter[1], outcome)
        if outcomes and len(ready.committed_entries) <= UNBATCHED_REQUESTS_MAX:
            self.flush()
        if ready.committed_entries:
            self._applied()

    def _apply(self, ready: Ready) -> list[tuple[int, object]]:
        """Apply the committed entries of `ready`, and log a warning if that is slow."""
        started_s = self._stopwatch_s()
        # The second argument is the current time. If these entries grant a lease, its TTL starts at
        # that time.
        outcomes = self._member.complete(ready, self.now_after_sync_s)
        took_s = self._stopwatch_s() - started_s
        if took_s > self._slow_apply_s:
            self._slow_requests.applied(took_s, ready.committed_entries)
        if outcomes:
            first = self._waiters.get(outcomes[0][0])
            if first is not None:
                now_s = self.now_s + self._cycle_sync_s + took_s
                if now_s - first[2] > self._slow_call_s:
                    self._slow_requests.answered(now_s, first[1], ready.committed_entries)
        return outcomes

    def _keep_changes(self) -> None:
        """Make the commit index durable after a membership change.

        Otherwise, after a restart, the remaining member of a two-member cluster would wait forever
        for the vote of the removed member.
        """
        changes = self._member.membership.changes
        if changes != self._kept_changes:
            self._kept_changes = changes
            if self._hard_state is not None:
                self.save_hard_state()
                self._wal.sync()

    def save_hard_state(self) -> None:
        """Write the hard state to the WAL now, without an fsync, if it has an unwritten change.

        Normally, a new commit index is written only with the next batch of entries.
        """
        if self._hard_state is not None:
            self._wal.save(self._hard_state, [])
            self._hard_state = None

    def stop(self) -> None:
        """Stop processing. If a background fsync is running, its `Ready` is not applied.

        The member applies the committed entries of that `Ready` at the next start.
        """
        self._stopped = True
