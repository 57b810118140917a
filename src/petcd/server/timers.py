"""A member's periodic work.

every heartbeat     Raft tick
every 100 ms        backend commit, if writes are pending
every 500 ms        clear this member's NOSPACE alarm once its database has stayed far enough
                    below the quota for ALARM_PAUSE_S
                    leader: revoke expired leases, checkpoint long leases, and, if a v2 key
                    has expired, propose the current time so that all members delete the key
every 10 s          retry the watches that wait for memory
every interval      leader: automatic compaction
"""

from collections.abc import Callable
from itertools import islice

from petcd.base.steps import STEP_ROWS
from petcd.core.cluster import format_id
from petcd.core.member.apply import ALARM, COMPACTION, LEASE_CHECKPOINT, LEASE_REVOKE, TXN, V2
from petcd.core.member.quota import Quota
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.server.durability.auto_compaction import AutoCompaction
from petcd.server.membership.cluster_version import ClusterVersion
from petcd.server.observability.log import LogLines
from petcd.server.process.loop_and_clocks import Environment, Handle
from petcd.server.runtime import Runtime
from petcd.wire.codec import Message
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import CompactionRequest, TxnRequest
from petcd.wire.lease import LeaseCheckpoint, LeaseCheckpointRequest, LeaseRevokeRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from petcd.wire.v2request import Request

TICK = "tick"
LEASE_INTERVAL_S = 0.5
WATCH_MEMORY_INTERVAL_S = 1.0
# The most lease revocations proposed per `LEASE_INTERVAL_S`. etcd revokes 1,000 per second.
REVOKES_MAX = 2_000
CHECKPOINTS_MAX = 1_000
# How long the database must stay below its quota before the member clears its own NOSPACE alarm.
# The delay lets an operator who follows etcd's procedure (compact, defragment, disarm) still find
# an alarm to disarm.
ALARM_PAUSE_S = 10.0

# The minimum interval between watch progress notifications, and the random jitter (up to 10%) added
# to the interval so that members do not all notify at once. Both are as in etcd.
PROGRESS_INTERVAL_S_MIN = 0.1
PROGRESS_JITTER = 0.1


def progress_interval_s(wanted_s: float, randrange: Callable[[int], int]) -> float:
    """Return the interval of watch progress notifications, with random jitter added."""
    jitter = randrange(1_000) / 1_000 * PROGRESS_JITTER
    return max(wanted_s, PROGRESS_INTERVAL_S_MIN) * (1 + jitter)


class Timers:
    """Starts and stops the periodic work of one member."""

    def __init__(
        self,
        *,
        environment: Environment,
        runtime: Runtime,
        tick: Callable[[], None],
        propose_as_leader: Callable[[list[bytes]], None],
        cluster_version: ClusterVersion,
        quota: Quota,
        compaction: AutoCompaction | None,
        is_retention_given: bool,
        log: LogLines,
        heartbeat_s: float,
        commit_interval_s: float,
        commit: Callable[[], None],
        checkpoint_leases: bool,
        progress_interval_s: float,
        hub: WatchHub,
    ) -> None:
        self.leases_expired = 0
        self.latest_s = 0.0  # The longest time by which a Raft tick has run late since startup.
        self.delays_s: Callable[[float], None] = lambda delay_s: None
        self._loop = environment.loop
        self._wall_ns = environment.wall_ns
        self._runtime = runtime
        self._tick = tick
        self._propose_as_leader = propose_as_leader
        self._cluster_version = cluster_version
        self._quota = quota
        self._compaction = compaction
        self._is_retention_given = is_retention_given
        self._log = log
        self._heartbeat_s = heartbeat_s
        self._commit_interval_s = commit_interval_s
        self._commit = commit
        self._checkpoint_leases = checkpoint_leases
        self._progress_interval_s = progress_interval_s
        self._hub = hub
        self._confirming = False
        self._revokes_left = 0  # in the current `LEASE_INTERVAL_S`
        self._headroom_since_s: float | None = None
        self._handles: dict[str, Handle] = {}

    def start(self) -> None:
        """Start all timers."""
        self._every(TICK, self._heartbeat_s, self._tick)
        self._every("commit", self._commit_interval_s, self._commit)
        self._every("progress", self._progress_interval_s, self._hub.progress_tick)
        self._every("watch memory", WATCH_MEMORY_INTERVAL_S, self._hub.retry_postponed)
        self._every("leases", LEASE_INTERVAL_S, self._run_periodic_checks)
        if self._compaction is not None:
            self._every("compaction", self._compaction.interval_s, self._compact)

    def stop(self) -> None:
        """Stop all timers."""
        for handle in self._handles.values():
            handle.cancel()
        self._handles.clear()

    def skip(self, span_s: float) -> None:
        """Age leases, auth tokens and revision history by `span_s` seconds, as after a clock jump.

        Revision history is aged for the purpose of automatic compaction. Raft timing and request
        timeouts are unaffected. v2 keys are not aged here, because they expire by the wall clock.
        """
        # Automatic compaction records which revision was current at which time. Run it before the
        # jump, so that the current revision is recorded with the old time and ages too.
        self._compact()
        applier = self._runtime.member.applier
        applier.lessor.skip(span_s)
        applier.users.tokens.skip(span_s)
        if self._compaction is not None:
            self._compaction.skip(span_s)
            self._compact()
        self._run_periodic_checks()

    @property
    def is_behind(self) -> bool:
        """Whether this member is the leader and has yet to delete an expired lease or v2 key."""
        member = self._runtime.member
        next_ns = member.applier.v2.expiries.next_ns()
        return member.lessor.is_overdue(self._loop.time()) or (
            member.is_leader and next_ns is not None and next_ns <= self._wall_ns()
        )

    def _every(self, name: str, interval_s: float, work: Callable[[], None]) -> None:
        """Run `work` at a fixed rate. Runs missed while the process was suspended are skipped."""
        due_s = self._loop.time() + interval_s

        def run() -> None:
            nonlocal due_s
            now_s = self._loop.time()
            if name == TICK:
                self._note_delay(now_s - due_s)
            due_s = max(due_s + interval_s, now_s)
            self._handles[name] = self._loop.call_at(due_s, run)
            work()

        self._handles[name] = self._loop.call_at(due_s, run)

    def _note_delay(self, delay_s: float) -> None:
        """Record how late a Raft tick ran.

        This measures event loop lag: client requests on the same loop were delayed by the same
        time.
        """
        delay_s = max(0.0, delay_s)
        self.latest_s = max(self.latest_s, delay_s)
        self.delays_s(delay_s)

    def _run_periodic_checks(self) -> None:
        self._revokes_left = REVOKES_MAX
        self._clear_alarms()
        self._lead()
        self._end_v2_nodes()

    def _end_v2_nodes(self) -> None:
        """Propose deleting expired v2 keys.

        Normally only the leader does this. An etcd leader does not know the TTLs of petcd's v2
        keys, so under an etcd leader every petcd member proposes the deletions.
        """
        member, wall_ns = self._runtime.member, self._wall_ns()
        next_ns = member.applier.v2.expiries.next_ns()
        if next_ns is None or next_ns > wall_ns:
            return
        membership = member.membership
        if not membership.has_etcd:
            if member.is_leader:
                self._propose(V2, Request(Method="SYNC", Time=wall_ns).encode())
        elif member.is_leader or membership.kind_of(member.leader_id) == "":
            for request in islice(member.applier.v2.expiry_requests_for_etcd(wall_ns), REVOKES_MAX):
                kind = TXN if isinstance(request, TxnRequest) else LEASE_REVOKE
                self._propose(kind, request.encode())

    def _lead(self) -> None:
        """Maintain the cluster version and, on the leader, start a lease expiry pass."""
        runtime = self._runtime
        self._cluster_version.maybe_decide()
        if not runtime.member.is_leader:
            return
        if not self._confirming:
            # Confirm leadership first: a suspended leader may have been replaced without knowing.
            self._confirming = True
            runtime.read(self._expire_leases, None)

    def _expire_leases(self, context: None, refusal: object) -> None:
        """Revoke expired leases and checkpoint the others, now that leadership is confirmed.

        Does nothing if `refusal` is an exception, which means that the confirmation failed. One
        call handles one batch of limited size. If work remains, another call is scheduled, and
        leadership is confirmed again before it.
        """
        self._confirming = False
        if isinstance(refusal, Exception):
            return
        lessor = self._runtime.member.lessor
        now_s = self._loop.time()
        expired = lessor.expired(now_s, min(STEP_ROWS, self._revokes_left))
        self._revokes_left -= len(expired)
        self.leases_expired += len(expired)
        payloads = [
            self._request(LEASE_REVOKE, LeaseRevokeRequest(ID=lease_id)) for lease_id in expired
        ]
        if self._checkpoint_leases:
            due = lessor.checkpoints_due(now_s, CHECKPOINTS_MAX)
            checkpoints = [LeaseCheckpoint(ID=i, remaining_TTL=left) for i, left in due]
            if checkpoints:
                request = LeaseCheckpointRequest(checkpoints=checkpoints)
                payloads.append(self._request(LEASE_CHECKPOINT, request))
        if payloads:
            self._propose_as_leader(payloads)
        if lessor.unfinished or len(expired) == STEP_ROWS:
            self._handles["leases again"] = self._loop.call_later(0, self._lead)

    def _request(self, field_number: int, request: Message) -> bytes:
        runtime = self._runtime
        who = runtime.member.applier.users.as_root()
        return internal_request(runtime.next_request_id(), field_number, request.encode(), *who)

    def _clear_alarms(self) -> None:
        """Clear this member's NOSPACE alarm once the database has shrunk enough.

        The space in use must have stayed far enough below the quota (`Quota.may_clear_alarm`) for
        `ALARM_PAUSE_S`. The leader also clears the NOSPACE alarms of removed members.
        """
        runtime, member = self._runtime, self._runtime.member
        alarms, now_s = member.alarms, self._loop.time()
        if not alarms.nospace or not self._quota.may_clear_alarm(
            runtime.maintenance.in_use_bytes()
        ):
            self._headroom_since_s = None
            return
        if self._headroom_since_s is None:
            self._headroom_since_s = now_s
        if now_s - self._headroom_since_s < ALARM_PAUSE_S:
            return
        for alarm in alarms.get(AlarmType.NOSPACE):
            is_gone = member.membership.get(alarm.memberID) is None
            if alarm.memberID == member.id or (is_gone and member.is_leader):
                self._log.info(
                    "database is below its quota again; clearing the NOSPACE alarm",
                    member_id=format_id(alarm.memberID),
                )
                request = AlarmRequest(
                    action=AlarmAction.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
                )
                self._propose(ALARM, request.encode())

    def _compact(self) -> None:
        if self._compaction is None:
            return
        member, now_s = self._runtime.member, self._loop.time()
        if not self._is_retention_given and member.applier.migration.keeps_etcd_defaults:
            return
        store = member.store
        revision = self._compaction.revision_due(now_s, store.revision, member.is_leader)
        if revision is not None and revision > store.compact_revision:
            self._log.info("automatic compaction", revision=revision)
            self._propose(COMPACTION, CompactionRequest(revision=revision).encode())

    def _propose(self, field_number: int, body: bytes) -> None:
        request_id = self._runtime.next_request_id()
        who = self._runtime.member.applier.users.as_root()
        data = internal_request(request_id, field_number, body, *who)
        self._runtime.propose(request_id, data, _ignore, None)


def _ignore(context: None, outcome: object) -> None:
    """Discard a proposal's outcome.

    No error handling is needed, because the next run of the timer repeats a failed proposal.
    """
