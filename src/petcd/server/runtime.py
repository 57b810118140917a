"""The asyncio shell around the mind: it gathers events, decides when a turn is taken, and takes it.

One turn of the loop, for everything that came in since the last one:

    messages, proposals, reads -> raft -> effects (`effects`) -> hooks -> one flush

The turn is the batch: under load hundreds of proposals share a sync, alone a proposal waits for
nothing. Whatever fails in a turn ends the process: a broken invariant, or a failed write.
"""

import os
from collections.abc import Callable, Generator, Iterable
from contextlib import suppress
from itertools import repeat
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
from petcd.raft.kinds import NONE
from petcd.raft.types import ConfChange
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

# etcd refuses proposals 5,000 entries behind the applied index; here committed entries are applied
# in the same turn, so what is bounded is the queue in front of the log.
PROPOSALS_MAX: Final = 100_000
URGENT_MAX: Final = 2 * PROPOSALS_MAX
# A proposal batch is cut here, so that one turn of the loop stays short, and one message to the
# leader holds up no others.
BATCH_PROPOSALS_MAX: Final = 1_000
BATCH_BYTES_MAX: Final = 4 << 20
# So many proposals are enough for a sync.
GATHERED_PROPOSALS: Final = 64
# Longer proposals, one after the other, fill memory before the next tick has the log cut.
SMALL_PROPOSAL_BYTES: Final = 4096
_ID_MASK: Final = (1 << 48) - 1
# Who waits for the outcome of a proposal that was given up.
_NO_WAITER: tuple[Finish, Any, float] = (lambda context, outcome: None, None, 0.0)
# How long a slice of background work may hold the loop between two looks at the sockets.
SLICE_PAUSE_S: Final = 0.0
# A turn that takes so long earns work in slices one more slice, up to so many: else an answer of
# ten slices would wait for ten long turns.
CYCLE_S_PER_EXTRA_SLICE: Final = 0.003
EXTRA_SLICES_MAX: Final = 8


class Watchers(Protocol):
    """Who wants to hear of changes."""

    def notify(self, changes: list[Any]) -> None: ...


class Runtime:
    """Drives one member. All methods run on the loop thread."""

    # Handed in by whoever puts the parts together.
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
        self.maintenance = maintenance
        self.header_prefix = header_prefix(member.membership.cluster_id, member.id)
        self.max_request_bytes = max_request_bytes
        self.max_txn_ops = max_txn_ops
        self.headroom_bytes = headroom()
        self.quota_bytes = quota_bytes
        self.after_cycle: list[Callable[[], None]] = []  # but see `_run_cycle`
        # Called before a turn when no worker is at the WAL. On a slow disk one is at the end of
        # every turn, as long as there is something to write.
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
        self._stopwatch_s = environment.stopwatch_s
        self._extra_slices = 0  # by the last turn, for all work in slices together
        self._watchers = watchers
        self._committer = committer
        self._headroom = headroom
        self._die = die
        self._slow_requests = slow_requests
        self._slow_apply_s = slow_requests.apply_s
        self._request_timeout_s = request_timeout_s
        self._election_timeout_s = election_timeout_s
        self._queue: list[bytes] = []
        self._held_back: list[bytes] = []  # writes of API 2, see `petcd.cluster.kinds`
        self._changes: list[ConfChange] = []
        self._pending = PendingRequests(
            request_timeout_s, self.connections.late, slow_requests.gave_up
        )
        self._waiters = self._pending.by_id
        self._reads = LinearReads(member, self.next_request_id, request_timeout_s, slow_requests)
        self.effects = self._make_effects(environment, wal, election_timeout_s)
        self._proposed_to = 0  # the leader that the last proposals were handed to
        self._alarm_due = self._cycle_scheduled = False
        # When the loop was first told of what the next turn takes. The last turn may be long past,
        # when the process was stopped in between.
        self._gathering_s = environment.loop.time()
        self._is_batching = self._stopped = self._cycle_is_redundant = False
        self._others_seen = -1  # `Member.others_applied` when the hooks ran; -1: they are due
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
        """Two bytes of the member id, five of the start time in ms, a counter: unique enough to
        tell apart the requests of all members over restarts. The rule is etcd's."""
        self._id_suffix += 1
        return self._id_prefix | self._id_suffix & _ID_MASK

    def propose(self, request_id: int, data: bytes, finish: Finish, context: Any) -> None:
        """See `petcd.api.service_host.Host`."""
        if self._stopped or (len(self._queue) >= PROPOSALS_MAX and not self._is_urgent(data)):
            finish(context, Stopped() if self._stopped else TooManyRequests())
            return
        if not self._cycle_scheduled:
            self._ask_for_gathering()
        self._queue.append(data)
        self._waiters[request_id] = (finish, context, self._gathering_s)

    def next_request_ids(self, count: int) -> int:
        """See `petcd.api.service_host.Host`."""
        if self._id_suffix & _ID_MASK >= _ID_MASK - count:  # the counter would begin again
            self._id_suffix += count
        first_id = self.next_request_id()
        self._id_suffix += count - 1
        return first_id

    def propose_each(
        self, first_id: int, payloads: list[bytes], finish: Finish, contexts: Iterable[Any]
    ) -> None:
        """See `petcd.api.service_host.Host`."""
        ids = range(first_id, first_id + len(payloads))
        if self._stopped or len(self._queue) + len(payloads) > PROPOSALS_MAX:
            for request_id, data, context in zip(ids, payloads, contexts, strict=True):
                self.propose(request_id, data, finish, context)
            return
        if not self._cycle_scheduled:
            self._ask_for_gathering()
        self._queue += payloads
        waiters = zip(repeat(finish), contexts, repeat(self._gathering_s), strict=False)
        self._waiters.update(zip(ids, waiters, strict=True))

    def forget_each(self, first_id: int, count: int) -> None:
        """See `petcd.api.service_host.Host`."""
        list(map(self._waiters.pop, range(first_id, first_id + count), repeat(_NO_WAITER)))

    def _ask_for_gathering(self) -> None:
        self._cycle_scheduled = True
        self._gathering_s = self._loop.time()
        self._loop.call_soon(self._gather)

    def _is_urgent(self, data: bytes) -> bool:
        """The end of a lease gets through longer than the writes that keep the member busy."""
        return len(self._queue) < URGENT_MAX and parse_internal(data)[1] == LEASE_REVOKE

    def _gather(self) -> None:
        """The turn for proposals; a few wait for one more look at the sockets.

        Whoever is served in halves, one half asking while the other waits, so shares a sync.
        """
        if UNBATCHED_REQUESTS_MAX < len(self._queue) < GATHERED_PROPOSALS:
            self._loop.call_soon(self.run_cycle)
        else:
            self._run_scheduled_cycle()

    def propose_change(self, change: ConfChange, finish: Finish, context: Any) -> None:
        """Put a change of the cluster's members into the log; its id is a request id."""
        if self._stopped:
            finish(context, Stopped())
            return
        self._changes.append(change)
        self._waiters[change.id] = (finish, context, self._loop.time())
        self.schedule_cycle()

    def withdraw_changes(self, ids: set[int]) -> None:
        """What of these changes was not handed to a leader yet is not to get there, and nobody
        waits for the others."""
        self._changes = [change for change in self._changes if change.id not in ids]
        self._pending.forget(ids)

    def propose_as_leader(self, payloads: list[bytes]) -> None:
        """Propose what only a leader may decide, now or never: nothing is sent to another one.

        To be called where leadership was just confirmed. Nobody waits for the outcomes.
        """
        if self._stopped or not self.member.is_leader:
            return
        with suppress(NoLeader):  # the lead is being handed over
            self.member.propose(payloads)
        self.schedule_cycle()

    def decide_as_leader(self, request_id: int, data: bytes, finish: Finish, context: Any) -> None:
        """The same for one payload whose outcome is waited for; NoLeader when we are none."""
        if self._stopped or not self.member.is_leader:
            finish(context, Stopped() if self._stopped else NoLeader())
            return
        try:
            self.member.propose([data])
        except NoLeader as refusal:  # the lead is being handed over
            finish(context, refusal)
            return
        self._waiters[request_id] = (finish, context, self._loop.time())
        self.schedule_cycle()

    @property
    def led_s(self) -> float:
        """For who is served a linearizable read: the leader led at this time of the loop, or later.

        What is read is good for ever, but not what a leader promises: it may have been deposed
        since, and not know it.
        """
        member = self.member
        return self.now_s if member.is_leader and member.decides_alone else self._reads.led_s

    @property
    def now_s(self) -> float:
        """The loop's time. The loop looks at the clock once a round, and a sync may take long."""
        return max(self._loop.time(), self.effects.now_after_sync_s)

    def hash_password(self, password: str, finish: Finish, context: Any) -> None:
        """See `petcd.api.service_host.Host`."""
        self.passwords.hash(password, finish, context)

    @property
    def is_transferring_leadership(self) -> bool:
        """Whether this leader has told another member to take over at any moment."""
        return self.member.node.raft.lead_transferee != NONE

    @property
    def expects_leader(self) -> bool:
        """See `petcd.api.service_host.Host`."""
        return self._transfer.is_under_way

    @property
    def is_stopped(self) -> bool:
        """Whether no more turns are taken."""
        return self._stopped

    @property
    def is_syncing(self) -> bool:
        """Whether a worker is at the WAL, so that nobody else may touch it."""
        return self.effects.is_syncing

    @property
    def proposals_pending(self) -> int:
        """Proposals that wait for their outcome."""
        return len(self._waiters)

    @property
    def reads_failed(self) -> int:
        """Rounds of linearizable reads that nobody confirmed in time."""
        return self._reads.failed_total

    @property
    def reads_slow(self) -> int:
        """Such rounds, and confirmations that came too late for theirs."""
        return self._reads.slow_total

    @property
    def proposals_failed(self) -> int:
        """Proposals that were given up."""
        return self._pending.failed_total

    def read(self, serve: Callable[[Any, object], None], context: Any) -> None:
        """See `petcd.api.service_host.Host`."""
        if self.member.read_is_confirmed():
            serve(context, None)
        elif self._stopped:
            serve(context, Stopped())
        else:
            self._reads.add(serve, context)
            self.schedule_cycle()

    def range_ended(self, started_s: float, request: RangeRequest, response_bytes: int) -> None:
        """See `petcd.api.service_host.Host`."""
        took_s = self._loop.time() - started_s
        if took_s > self._slow_apply_s:
            self._slow_requests.read(took_s, request, response_bytes)

    def raise_nospace(self) -> None:
        """See `petcd.api.service_host.Host`."""
        if self._alarm_due or self.member.alarms.nospace:
            return
        self._alarm_due = True
        self.propose_alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE)

    def propose_alarm(self, action: int, alarm_type: int) -> None:
        """Raise or clear an alarm of this member through the log."""
        request = AlarmRequest(action=action, memberID=self.member.id, alarm=alarm_type)
        request_id = self.next_request_id()
        data = internal_request(request_id, ALARM, request.encode())
        self.propose(request_id, data, self._alarm_changed, None)

    def _alarm_changed(self, context: None, outcome: object) -> None:
        self._alarm_due = False

    def monotonic_s(self) -> float:
        """The loop's clock."""
        return self._loop.time()

    # -- turns --------------------------------------------------------------------------------

    def schedule_cycle(self) -> None:
        """Have a turn soon."""
        self._cycle_is_redundant, self._others_seen = False, -1
        if not self._cycle_scheduled:
            self._cycle_scheduled = True
            self._gathering_s = self._loop.time()
            self._loop.call_soon(self._run_scheduled_cycle)

    def _run_scheduled_cycle(self) -> None:
        """What the loop was asked for."""
        if self._cycle_is_redundant and not self._queue:
            self._cycle_is_redundant = self._cycle_scheduled = self._is_batching = False
        else:
            self.run_cycle()

    def received(self) -> None:
        """A socket's bytes are handled: a lone client's proposal need not wait for the loop.

        Only one turn is taken so in a round of the loop, and none after a turn with many: what
        other sockets bring is gathered first, so that they share a sync.
        """
        if (
            self._cycle_scheduled
            and not self._is_batching
            and 0 < len(self._queue) <= UNBATCHED_REQUESTS_MAX
        ):
            self._run_cycle(
                is_small=len(self._queue) == 1 and len(self._queue[0]) <= SMALL_PROPOSAL_BYTES
            )
            # The loop has still to call the turn that this was. There may be something left for it,
            # such as the question of a read that came meanwhile.
            has_more = (
                self._cycle_scheduled or self.effects.is_syncing or self.member.node.has_ready()
            )
            self._cycle_is_redundant = not has_more
            self._cycle_scheduled = self._is_batching = True
            self._gathering_s = self.effects.now_s

    def tick(self) -> None:
        """A heartbeat interval has passed."""
        now_s = self._loop.time()
        try:
            self.member.tick()
            late = self._pending.expire(now_s)
            if late:
                self._forget(set(late))
            if self.effects.hangs_for_s(now_s) > self._request_timeout_s:
                self._reads.refuse_all()
            self._look_for_leader()
        except Exception as error:  # as in a turn
            self._die(error)
            return
        self.schedule_cycle()

    def _look_for_leader(self) -> None:
        """Whose leader is gone is told so once the next one's first entry is applied."""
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
        """Nobody waits for these any more: what is not in the log yet need not get there."""
        self._queue = [data for data in self._queue if request_id_of(data) not in late]
        self._held_back = [d for d in self._held_back if request_id_of(d) not in late]
        self._changes = [change for change in self._changes if change.id not in late]

    def run_cycle(self) -> None:
        """Take everything that is queued through the log and back; normally called by the loop."""
        self._run_cycle(is_small=False)

    def _run_cycle(self, is_small: bool) -> None:
        """`is_small`: it is for one short proposal. If that is a plain put, it changes nothing but
        a key, and the hooks would take a tenth of its time: they wait for the next tick."""
        self._cycle_scheduled = False
        if self._stopped:
            return
        effects = self.effects
        effects.start_cycle()
        self._is_batching = len(self._queue) > UNBATCHED_REQUESTS_MAX
        started_s = self._stopwatch_s() if self._is_batching else 0.0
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
                more = True  # what waited for this election
            if not is_small or self.member.others_applied != self._others_seen:
                self._others_seen = self.member.others_applied
                for hook in self.after_cycle:
                    hook()
            self.mailbox.send_held()
        except Exception as error:  # a broken invariant or a failed write: stop before worse
            self._die(error)
            return
        took_s = self._stopwatch_s() - started_s if started_s else 0.0
        self._extra_slices = min(int(took_s / CYCLE_S_PER_EXTRA_SLICE), EXTRA_SLICES_MAX)
        if more and not effects.is_syncing:
            self.schedule_cycle()

    def _propose_queued(self) -> bool:
        """Propose what waits; True when there is more that can be proposed right away."""
        if self.member.leader_id != self._proposed_to:
            self._look_for_leader()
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
            # As in etcd the request is not refused at once: the client's time runs, and a leader
            # may be elected before it is over.
            self._queue[:0] = batch
            return False
        return bool(self._queue)

    def _without_v2(self, batch: list[bytes], is_waiting: bool) -> list[bytes]:
        """The other proposals; those of API 2 wait for a member to start, or are refused."""
        theirs = [data for data in batch if is_v2_request(data)]
        if is_waiting:
            self._held_back += theirs
        else:
            for data in theirs:
                finish, context, _ = self._waiters.pop(request_id_of(data), _NO_WAITER)
                finish(context, V2NotWritable())
        return [data for data in batch if not is_v2_request(data)] if theirs else batch

    def _take_batch(self) -> list[bytes]:
        """What is proposed together: the first proposals of the queue, at least one."""
        queue = self._queue
        batch = queue[:BATCH_PROPOSALS_MAX]
        size = sum(map(len, batch)) if len(batch) > 1 else 0
        while size > BATCH_BYTES_MAX and len(batch) > 1:
            size -= len(batch.pop())
        del queue[: len(batch)]
        return batch

    def _applied(self) -> None:
        """Entries were applied and their outcomes delivered."""
        changes = self.member.store.take_changes()
        if changes:
            self._watchers.notify(changes)
        self.headroom_bytes = self._headroom()
        self._committer.maybe_commit()

    # -- sliced work --------------------------------------------------------------------------

    def drive(self, steps: Generator[object, None, Any], done: Finish, context: Any) -> None:
        """Run a generator of slices; done(context, its return value or the error it raised)."""
        try:
            next(steps)
            while self._extra_slices:
                self._extra_slices -= 1
                next(steps)
        except StopIteration as end:
            done(context, end.value)
        except Exception as error:  # a refusal travels to the caller as a value
            done(context, error)
        else:
            self._loop.call_later(SLICE_PAUSE_S, self.drive, steps, done, context)

    # -- the end ------------------------------------------------------------------------------

    def stop(self) -> None:
        """Refuse what waits and take no more turns. The WAL is synced with every turn.

        Once the worker's last sync is done, `Effects.save_hard_state` ends the WAL.
        """
        self._stopped = True
        self.effects.stop()
        self._pending.stop()


def die(message: str) -> None:
    """End the process at once, with one line; nothing may run on after a failed write.

    The line may go to the very disk that is full: that must not keep the process.
    """
    try:
        os.write(2, f"etcd: {message}\n".encode())
    finally:
        os._exit(1)
