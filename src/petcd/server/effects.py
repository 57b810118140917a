"""What raft is ready to do, done: write, sync, messages, apply, outcomes.

    Ready --> one write and one sync of the WAL --> messages --> apply --> outcomes, reads

The sync runs on the loop while the disk is quick, since handing it to a thread costs more than it
takes; on a slow disk it runs in a thread, so that heartbeats and reads go on. Meanwhile nothing
else of raft's is done (`is_syncing`).

Order (the member's contract): an outcome is delivered only after the entry is synced and applied;
a failed write or sync ends the process and is never retried, since what the disk holds is unknown.

It does not decide when a turn is taken, nor what is proposed.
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

# Above this average time a sync leaves the loop for a thread.
INLINE_SYNC_S: Final = 0.005
# So few requests of a turn are lone ones: their answers leave at once.
UNBATCHED_REQUESTS_MAX: Final = 2


class Effects:
    """Those of one member. All methods run on the loop thread."""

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
        """`applied` is called after the outcomes of applied entries are delivered. `run_cycle` is
        called once a background fsync and its effects are complete, and `die` if they fail."""
        self.sync_durations_s: Callable[[float], None] = lambda duration_s: None
        self.write_durations_s: Callable[[float], None] = lambda duration_s: None
        # Sends the answers that are ready; for a lone one the end of the turn would be late.
        self.flush: Callable[[], None] = lambda: None
        self.now_s = environment.loop.time()  # of the turn that is taken, or was last
        # Whether a worker is at the WAL, so that nobody else may touch it.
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
        # A commit index that is not in the WAL yet. It is no promise to anybody, so it travels with
        # the next batch instead of costing a write of its own; a restart finds out again.
        self._hard_state: HardState | None = None
        self._kept_changes = member.membership.changes
        self._stopped = False
        self._sync_started_s = 0.0
        self._sync_average_s = self._last_write_s = self._last_sync_s = 0.0
        self._cycle_sync_s = 0.0  # how long the loop was held up by syncs since `now_s`

    def start_cycle(self) -> None:
        """Time goes on."""
        self.now_s = self._loop.time()
        self._cycle_sync_s = 0.0

    @property
    def now_after_sync_s(self) -> float:
        """The time of the turn and of the syncs in it, during which the loop's stood still."""
        return self.now_s + self._cycle_sync_s

    def hangs_for_s(self, now_s: float) -> float:
        """How long a worker has been at the WAL; 0 when none is."""
        return now_s - self._sync_started_s if self.is_syncing else 0.0

    def lead_while_syncing(self) -> None:
        """While a sync is under way the peers go on hearing from their leader, but not longer
        than they would wait for another one: a disk that hangs must not keep the cluster. Reads go
        on as well: what a leader promises by them must not be older than its confirmation."""
        if self.now_s - self._sync_started_s < self._election_timeout_s:
            for state in self._member.take_read_states():
                self._reads.confirmed(state.context, state.index)
            self._reads.pump(self.now_s)
            self._mailbox.send_while_syncing()

    def perform(self) -> None:
        """Carry out effects until there are none, or until a sync went to the thread.

        Raises StorageFailed.
        """
        has_synced = False  # told late, for the next Ready may bring the answers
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
        """Put it into the WAL and make that durable; False when a thread does the latter, and
        `_complete` comes later."""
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
        except Exception as broken:  # a broken invariant or a failed write: stop before worse
            self._die(broken)
            return
        self._run_cycle()

    def expect_syncs(self, duration_s: float) -> None:
        """The disk is known to take so long from now on."""
        self._sync_average_s = duration_s

    def _note_sync(self, duration_s: float) -> None:
        self._sync_average_s += (duration_s - self._sync_average_s) / 16
        self._last_sync_s = duration_s

    def _report_durations(self) -> None:
        """Of the last write and its sync; no answer has to wait for this."""
        self.write_durations_s(self._last_write_s)
        self.sync_durations_s(self._last_sync_s)

    def _complete(self, ready: Ready) -> None:
        """All that comes behind the sync."""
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
        """Complete a batch with committed entries, and say so when it takes long."""
        started_s = self._stopwatch_s()
        # Leases count from here.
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
        """That a change of members is committed must be known after a restart, for the last of two
        would wait for the vote of the one that was removed."""
        changes = self._member.membership.changes
        if changes != self._kept_changes:
            self._kept_changes = changes
            if self._hard_state is not None:
                self.save_hard_state()
                self._wal.sync()

    def save_hard_state(self) -> None:
        """Put the commit index into the WAL now; for who is about to rely on it."""
        if self._hard_state is not None:
            self._wal.save(self._hard_state, [])
            self._hard_state = None

    def stop(self) -> None:
        """What a worker is syncing now is left to the next start."""
        self._stopped = True
