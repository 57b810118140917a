"""Event-loop driver for a member: batches incoming events and runs one Raft cycle per batch.

A cycle processes everything that has arrived since the previous cycle:

    messages, proposals, reads -> Raft -> effects (`effects`) -> hooks -> one flush

The cycle is the unit of batching. Under load, hundreds of proposals share one fsync; a single
proposal does not wait for a batch to fill. Any exception in a cycle is fatal, because it means a
broken invariant or a failed write.
"""

import os
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any, Final, Protocol

from petcd.api.service_host import (
    Callers,
    Finish,
    Leases,
    Logins,
    Maintenance,
    MemberChanges,
    OldMembers,
)
from petcd.cluster.kinds import OPEN, WAITING
from petcd.member import Member
from petcd.member.apply import ALARM, LEASE_REVOKE
from petcd.member.bare_requests import request_id_of
from petcd.member.errors import NoLeader, Stopped, TooManyRequests, V2NotWritable
from petcd.memory_budget import MemoryBudget
from petcd.raft.kinds import NONE
from petcd.raft.types import ConfChange
from petcd.scheduling.scheduler import Scheduler
from petcd.server.committer import Committer
from petcd.server.effects import UNBATCHED_REQUESTS_MAX, Effects
from petcd.server.linear_reads import LinearReads
from petcd.server.log import LogLines
from petcd.server.loop_and_clocks import Environment
from petcd.server.mailbox import Mailbox
from petcd.server.network import Network
from petcd.server.passwords import PasswordHashing
from petcd.server.peer_connectivity import Connections
from petcd.server.pending_requests import PendingRequests
from petcd.server.slow_requests import SlowRequests
from petcd.server.start.opening import WriteAheadLog
from petcd.server.v2_entries import is_v2_request
from petcd.wire.hot import header_prefix, internal_request, parse_internal
from petcd.wire.kv import RangeRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType

# etcd rejects proposals when the applied index lags the commit index by 5,000 entries. In petcd
# that lag never builds up, because a Raft cycle applies the entries that it commits. petcd
# therefore limits the number of queued proposals instead.
PROPOSALS_MAX: Final = 100_000
URGENT_MAX: Final = 2 * PROPOSALS_MAX
# Limits on the number and total size of the proposals in one batch. They keep each Raft cycle
# short. They also keep a batch that is forwarded to the leader from being so large that it delays
# other messages.
BATCH_PROPOSALS_MAX: Final = 1_000
BATCH_BYTES_MAX: Final = 4 << 20
# With at least this many queued proposals, the Raft cycle runs immediately, instead of waiting one
# more loop iteration for further proposals to share the fsync.
GATHERED_PROPOSALS: Final = 64
_ID_MASK: Final = (1 << 48) - 1
# The default value when a request ID is popped from `_waiters` but is no longer there, because the
# proposal was abandoned. It has the form of a real item, and its callback does nothing.
_NO_WAITER: tuple[Finish, Any, float] = (lambda context, outcome: None, None, 0.0)


class Watchers(Protocol):
    """Receives the key changes applied in each Raft cycle (one batch of messages and requests)."""

    def notify(self, changes: list[Any]) -> None: ...


class Runtime:
    """Drives one member. All methods run on the loop thread."""

    # Set by `Engine` after construction.
    member_changes: MemberChanges
    passwords: PasswordHashing
    leases: Leases
    logins: Logins
    callers: Callers
    old_members: OldMembers

    def __init__(
        self,
        *,
        environment: Environment,
        scheduler: Scheduler,
        memory: MemoryBudget,
        network: Network,
        member: Member,
        wal: WriteAheadLog,
        watchers: Watchers,
        committer: Committer,
        maintenance: Maintenance,
        headroom: Callable[[], int],
        quota_bytes: int,
        die: Callable[[BaseException], None],
        log: LogLines,
        slow_requests: SlowRequests,
        election_timeout_s: float,
        request_timeout_s: float,
        max_request_bytes: int,
        max_txn_ops: int,
    ) -> None:
        self.member = member
        self.scheduler = scheduler
        self.memory = memory
        self.maintenance = maintenance
        self.header_prefix = header_prefix(member.membership.cluster_id, member.id)
        self.max_request_bytes = max_request_bytes
        self.max_txn_ops = max_txn_ops
        self.headroom_bytes = headroom()
        self.quota_bytes = quota_bytes
        self.after_cycle: list[Callable[[], None]] = []
        # Called at the start of a Raft cycle if no background fsync is running, for work that needs
        # the WAL. On a slow disk, an fsync is still running when the `after_cycle` hooks run.
        self.wal_is_free: Callable[[], None] = lambda: None
        self.mailbox = Mailbox(
            member=member,
            network=network,
            schedule_cycle=self.schedule_cycle,
            log=log,
            heartbeat_sent=slow_requests.heartbeat_sent,
        )
        self._transfer = self.mailbox.transfer
        self.connections = Connections(member, network, election_timeout_s)
        self._loop = environment.loop
        self._watchers = watchers
        self._committer = committer
        self._headroom = headroom
        self._die = die
        self._slow_requests = slow_requests
        self._slow_apply_s = slow_requests.apply_s
        self._request_timeout_s = request_timeout_s
        self._election_timeout_s = election_timeout_s
        self._queue: list[bytes] = []
        self._held_back: list[bytes] = []  # v2 API writes that must wait, see `petcd.cluster.kinds`
        self._changes: list[ConfChange] = []
        self._pending = PendingRequests(
            request_timeout_s, self.connections.late, slow_requests.gave_up
        )
        self._waiters = self._pending.by_id
        self._reads = LinearReads(member, self.next_request_id, request_timeout_s, slow_requests)
        self.effects = self._make_effects(environment, wal, election_timeout_s)
        self._proposed_to = 0  # the leader that received the most recent proposals
        self._alarm_due = self._cycle_scheduled = False
        # Arrival time of the next Raft cycle's first event. Request timeouts start at this time,
        # not at the previous cycle's start, because the process may have been suspended in between.
        self._gathering_s = environment.loop.time()
        self._is_batching = self._stopped = self._cycle_is_redundant = False
        self._id_prefix = (member.id & 0xFFFF) << 48
        self._id_suffix = (environment.wall_ns() // 1_000_000 & 0xFF_FFFF_FFFF) << 8

    def _make_effects(
        self, environment: Environment, wal: WriteAheadLog, election_timeout_s: float
    ) -> Effects:
        return Effects(
            environment=environment,
            member=self.member,
            mailbox=self.mailbox,
            wal=wal,
            pending=self._pending,
            reads=self._reads,
            slow_requests=self._slow_requests,
            election_timeout_s=election_timeout_s,
            applied=self._applied,
            run_cycle=self.run_cycle,
            die=self._die,
        )

    # -- requests -----------------------------------------------------------------------------

    def next_request_id(self) -> int:
        """Return a request ID that is unique across members and restarts.

        As in etcd, the ID consists of two bytes of the member ID, five bytes of the start time in
        milliseconds, and a counter.
        """
        self._id_suffix += 1
        return self._id_prefix | self._id_suffix & _ID_MASK

    def propose(
        self, request_id: int, data: bytes, finish: Finish, context: Any, caller: object = None
    ) -> None:
        """Queue an encoded internal request for the Raft log.

        `finish(context, outcome)` is called with the result of applying the request, or with an
        exception if the queue is full, the member has stopped, or the request times out.
        """
        if self._stopped or (len(self._queue) >= PROPOSALS_MAX and not self._is_urgent(data)):
            finish(context, Stopped() if self._stopped else TooManyRequests())
            return
        if not self._cycle_scheduled:
            self._ask_for_gathering()
        self._queue.append(data)
        self._waiters[request_id] = (finish, context, self._gathering_s)

    def _ask_for_gathering(self) -> None:
        self._cycle_scheduled = True
        self._gathering_s = self._loop.time()
        self._loop.call_soon(self._gather)

    def _is_urgent(self, data: bytes) -> bool:
        """Whether `data` is a lease revocation that may be queued beyond `PROPOSALS_MAX`.

        Leases must still expire under overload, so revocations have the higher limit `URGENT_MAX`.
        """
        return len(self._queue) < URGENT_MAX and parse_internal(data)[1] == LEASE_REVOKE

    def _gather(self) -> None:
        """Run a Raft cycle for the queued proposals, or defer a small batch by one loop iteration.

        Under load, clients tend to split into two groups: one sends requests while the other waits
        for responses. Waiting one more iteration lets the requests of both groups share one fsync.
        """
        if UNBATCHED_REQUESTS_MAX < len(self._queue) < GATHERED_PROPOSALS:
            self._loop.call_soon(self.run_cycle)
        else:
            self._run_scheduled_cycle()

    def propose_change(self, change: ConfChange, finish: Finish, context: Any) -> None:
        """Queue a membership change for the Raft log. `change.id` must be a request ID."""
        if self._stopped:
            finish(context, Stopped())
            return
        self._changes.append(change)
        self._waiters[change.id] = (finish, context, self._loop.time())
        self.schedule_cycle()

    def withdraw_changes(self, ids: set[int]) -> None:
        """Abandon the membership changes with these IDs.

        Changes that are still queued are never proposed. The outcomes of the others are ignored.
        """
        self._changes = [change for change in self._changes if change.id not in ids]
        self._pending.forget(ids)

    def propose_as_leader(self, payloads: list[bytes]) -> None:
        """Propose entries that only the leader may originate. They are dropped if this member is
        not the leader.

        The payloads are never queued or forwarded, and their outcomes are ignored. Call this right
        after leadership has been confirmed.
        """
        if self._stopped or not self.member.is_leader:
            return
        with suppress(NoLeader):  # a leadership transfer is in progress
            self.member.propose(payloads)
        self.schedule_cycle()

    def decide_as_leader(self, request_id: int, data: bytes, finish: Finish, context: Any) -> None:
        """Like `propose_as_leader`, for one payload whose outcome is passed to `finish`.

        The outcome is NoLeader if this member is not the leader.
        """
        if self._stopped or not self.member.is_leader:
            finish(context, Stopped() if self._stopped else NoLeader())
            return
        try:
            self.member.propose([data])
        except NoLeader as refusal:  # a leadership transfer is in progress
            finish(context, refusal)
            return
        self._waiters[request_id] = (finish, context, self._loop.time())
        self.schedule_cycle()

    @property
    def led_s(self) -> float:
        """The latest loop time at which the leader is known to have still been the leader.

        This is the send time of the last confirmed ReadIndex request, or the current time on a sole
        voter. A linearizable read is correct however old this time is. A lease renewal needs a
        recent time, because the leader may have been deposed since then without knowing it.
        """
        member = self.member
        return self.now_s if member.is_leader and member.is_sole_voter else self._reads.led_s

    @property
    def now_s(self) -> float:
        """The current loop time, including the time spent in this Raft cycle's inline fsyncs.

        The adjustment matters in the simulator, whose clock does not advance within an iteration.
        """
        return max(self._loop.time(), self.effects.now_after_sync_s)

    def hash_password(self, password: str, finish: Finish, context: Any) -> None:
        """Hash a password in a worker thread and pass the hash to `finish`."""
        self.passwords.hash(password, finish, context)

    @property
    def is_transferring_leadership(self) -> bool:
        """Whether this member is the leader and is transferring leadership to another member."""
        return self.member.node.raft.lead_transferee != NONE

    @property
    def expects_leader(self) -> bool:
        """Whether a leadership transfer is in progress, so that a new leader is imminent."""
        return self._transfer.is_under_way

    @property
    def is_stopped(self) -> bool:
        """Whether the runtime has stopped processing requests and Raft messages."""
        return self._stopped

    @property
    def is_syncing(self) -> bool:
        """Whether a background fsync is running. No other code may use the WAL meanwhile."""
        return self.effects.is_syncing

    @property
    def proposals_pending(self) -> int:
        """Number of proposals that are waiting for their outcome."""
        return len(self._waiters)

    @property
    def reads_failed(self) -> int:
        """Number of ReadIndex rounds that timed out."""
        return self._reads.failed_total

    @property
    def reads_slow(self) -> int:
        """Number of ReadIndex rounds that timed out, plus responses that arrived too late."""
        return self._reads.slow_total

    @property
    def proposals_failed(self) -> int:
        """Number of proposals that timed out or were lost in a leader change."""
        return self._pending.failed_total

    def read(
        self, serve: Callable[[Any, object], None], context: Any, caller: object = None
    ) -> None:
        """Call `serve(context, None)` as soon as a linearizable read may be served.

        If the read fails, the second argument is the exception.
        """
        if self.member.read_is_confirmed():
            serve(context, None)
        elif self._stopped:
            serve(context, Stopped())
        else:
            self._reads.add(serve, context)
            self.schedule_cycle()

    def range_ended(self, started_s: float, request: RangeRequest, response_bytes: int) -> None:
        """Log a warning if a range request that began at `started_s` (loop time) was slow."""
        took_s = self._loop.time() - started_s
        if took_s > self._slow_apply_s:
            self._slow_requests.read(took_s, request, response_bytes)

    def raise_nospace(self) -> None:
        """Propose a NOSPACE alarm for this member, unless one is active or already proposed."""
        if self._alarm_due or self.member.alarms.nospace:
            return
        self._alarm_due = True
        self.propose_alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE)

    def propose_alarm(self, action: int, alarm_type: int) -> None:
        """Propose raising or clearing an alarm for this member."""
        request = AlarmRequest(action=action, memberID=self.member.id, alarm=alarm_type)
        request_id = self.next_request_id()
        data = internal_request(request_id, ALARM, request.encode())
        self.propose(request_id, data, self._alarm_changed, None)

    def _alarm_changed(self, context: None, outcome: object) -> None:
        self._alarm_due = False

    def monotonic_s(self) -> float:
        """Return the event loop's monotonic time, which leases are measured in."""
        return self._loop.time()

    # -- Raft cycles -------------------------------------------------------------------------------

    def schedule_cycle(self) -> None:
        """Schedule a Raft cycle for the next loop iteration, unless one is already scheduled."""
        self._cycle_is_redundant = False
        if not self._cycle_scheduled:
            self._cycle_scheduled = True
            self._gathering_s = self._loop.time()
            self._loop.call_soon(self._run_scheduled_cycle)

    def _run_scheduled_cycle(self) -> None:
        """Run the Raft cycle that `schedule_cycle` requested.

        The cycle is skipped if the `received` method has meanwhile run a cycle that left no work.
        """
        if self._cycle_is_redundant and not self._queue:
            self._cycle_is_redundant = self._cycle_scheduled = self._is_batching = False
        else:
            self.run_cycle()

    def received(self) -> None:
        """Run a Raft cycle immediately if only a few proposals are queued.

        The listener calls this method after it has read from a socket. "A few" means at most
        `UNBATCHED_REQUESTS_MAX`.

        This shortcut is taken at most once per loop iteration, and not after a cycle with a larger
        batch. When the shortcut is not taken, proposals from other sockets are collected first, to
        share an fsync.
        """
        if (
            self._cycle_scheduled
            and not self._is_batching
            and 0 < len(self._queue) <= UNBATCHED_REQUESTS_MAX
        ):
            self.run_cycle()
            # The event loop still has a callback scheduled for the Raft cycle that just ran early.
            # That callback is redundant unless work remains, such as sending the ReadIndex request
            # for a read that arrived meanwhile.
            has_more = (
                self._cycle_scheduled or self.effects.is_syncing or self.member.node.has_ready()
            )
            self._cycle_is_redundant = not has_more
            self._cycle_scheduled = self._is_batching = True
            self._gathering_s = self.effects.now_s

    def tick(self) -> None:
        """Advance Raft's clock by one heartbeat interval and fail requests that have timed out."""
        now_s = self._loop.time()
        try:
            self.member.tick()
            late = self._pending.expire(now_s)
            if late:
                self._forget(set(late))
            if self.effects.hangs_for_s(now_s) > self._request_timeout_s:
                self._reads.refuse_all()
            self._check_leader_change()
        except Exception as error:  # An exception here is fatal, like an exception in a Raft cycle.
            self._die(error)
            return
        self.schedule_cycle()

    def _check_leader_change(self) -> None:
        """Fail proposals sent to a deposed leader once the new leader's first entry is applied."""
        member, pending = self.member, self._pending
        if member.leader_id not in (0, self._proposed_to):
            self._proposed_to = member.leader_id
            queued = [request_id_of(data) for data in self._queue + self._held_back]
            pending.leader_changed([*queued, *(change.id for change in self._changes)])
        if (
            pending.has_orphans
            and member.applied_term == member.term
            and not self._transfer.may_still_come(self._loop.time(), self._election_timeout_s)
        ):
            pending.term_applied()

    def _forget(self, late: set[int]) -> None:
        """Remove timed-out requests from the queues, so that they never reach the Raft log."""
        self._queue = [data for data in self._queue if request_id_of(data) not in late]
        self._held_back = [d for d in self._held_back if request_id_of(d) not in late]
        self._changes = [change for change in self._changes if change.id not in late]

    def run_cycle(self) -> None:
        """Run one Raft cycle over all queued events. Normally called by the event loop."""
        self._cycle_scheduled = False
        if self._stopped:
            return
        effects = self.effects
        effects.start_cycle()
        self._is_batching = len(self._queue) > UNBATCHED_REQUESTS_MAX
        more, had_leader = False, self.member.leader_id != NONE
        try:
            if not effects.is_syncing:
                self.wal_is_free()
            self.mailbox.step_received()
            if effects.is_syncing:
                effects.lead_while_syncing()
                return
            if self._queue or self._changes or self._held_back:
                more = self._propose_queued()
            self._reads.pump(effects.now_s)
            effects.perform()
            if self._queue and not had_leader and self.member.leader_id != NONE:
                # A leader was just elected, so the queued proposals can now be proposed.
                more = True
            for hook in self.after_cycle:
                hook()
            self.mailbox.send_held()
        except Exception as error:  # a broken invariant or a failed write is fatal
            self._die(error)
            return
        if more and not effects.is_syncing:
            self.schedule_cycle()

    def _propose_queued(self) -> bool:
        """Propose the next batch. Returns True if more can be proposed immediately."""
        if self.member.leader_id != self._proposed_to:
            self._check_leader_change()
        v2_writes = self.member.membership.v2_writes
        if self._held_back and v2_writes != WAITING:
            self._queue[:0], self._held_back = self._held_back, []
        batch = self._take_batch()
        if batch and v2_writes != OPEN:
            batch = self._without_v2(batch, v2_writes == WAITING)
        try:
            if batch:
                self.member.propose(batch)
                batch = []
            while self._changes:
                self.member.propose_conf_change(self._changes[0])
                del self._changes[0]
        except NoLeader:
            # As in etcd, the requests stay queued instead of failing: a leader may be elected
            # before they time out.
            self._queue[:0] = batch
            return False
        return bool(self._queue)

    def _without_v2(self, batch: list[bytes], is_waiting: bool) -> list[bytes]:
        """Return `batch` without its v2 API writes.

        If `is_waiting`, the v2 writes are held back until a newly added member has started and has
        published whether it runs petcd or etcd. Otherwise the cluster does not allow v2 writes, and
        they fail with V2NotWritable.
        """
        theirs = [data for data in batch if is_v2_request(data)]
        if is_waiting:
            self._held_back += theirs
        else:
            for data in theirs:
                finish, context, _ = self._waiters.pop(request_id_of(data), _NO_WAITER)
                finish(context, V2NotWritable())
        return [data for data in batch if not is_v2_request(data)] if theirs else batch

    def _take_batch(self) -> list[bytes]:
        """Remove and return the next batch of proposals from the queue.

        A batch exceeds `BATCH_BYTES_MAX` only if it consists of a single proposal.
        """
        queue = self._queue
        batch = queue[:BATCH_PROPOSALS_MAX]
        size = sum(map(len, batch)) if len(batch) > 1 else 0
        while size > BATCH_BYTES_MAX and len(batch) > 1:
            size -= len(batch.pop())
        del queue[: len(batch)]
        return batch

    def _applied(self) -> None:
        """Run after entries have been applied: notify watchers, recompute how many bytes remain
        under the storage quota, and start a backend commit if one is due."""
        changes = self.member.store.take_changes()
        if changes:
            self._watchers.notify(changes)
        self.headroom_bytes = self._headroom()
        self._committer.maybe_commit()

    # -- time-sliced work --------------------------------------------------------------------------

    def drive(self, steps: Generator[object, None, Any], done: Finish, context: Any) -> None:
        """Run the generator `steps` on the event loop, letting other work run between its yields.

        Calls `done(context, outcome)` with the generator's return value or the exception it raised.
        """
        self.scheduler.run(steps, done, context, name=getattr(steps, "__qualname__", "request"))

    # -- shutdown ----------------------------------------------------------------------------------

    def stop(self) -> None:
        """Fail all pending requests and stop running Raft cycles.

        Every cycle syncs the WAL, so only the commit index may be unsaved. Call
        `Effects.save_hard_state` to write it once the last background fsync has finished.
        """
        self._stopped = True
        self.effects.stop()
        self._pending.stop()


def die(message: str) -> None:
    """Print one line to standard error and exit immediately: no code may run after a failed write.

    The process exits even if the line cannot be written, for example because the disk is full.
    """
    try:
        os.write(2, f"etcd: {message}\n".encode())
    finally:
        os._exit(1)
