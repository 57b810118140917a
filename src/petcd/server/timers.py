"""A member's periodic work.

every heartbeat     Raft tick
every 100 ms        backend commit, if one is due (see `committer`), and the WAL's commit index
every 500 ms        the disk's state, and NOSPACE alarms (see `space_alarm`)
                    leader: revoke expired leases, checkpoint long leases, and, if a v2 key
                    has expired, propose the current time so that all members delete the key
every second        retry the watches that wait for memory
every second        automatic compaction (see `retention`)

Expiry cannot be undone, so each expiry pass has three steps:

1. Note the time. Only what has expired by that time is removed.
2. Wait for a linearizable read that starts afterwards. The read shows that this member was still
   the leader at that time, however long the member is paused before or after the read. It also
   gives the v2 refreshes that the confirming followers had forwarded by then the time to arrive.
3. Append the entries to this leader's own log, without forwarding. If a successor has been elected
   meanwhile, the successor either never commits them, or applies them before its first renewal.

`lease_renewal` explains why a lease that is being renewed does not count as expired.
"""

from collections.abc import Callable
from itertools import islice
from typing import NamedTuple

from petcd.base import steps
from petcd.base.prometheus import LATENCY_BOUNDS_S, Histogram
from petcd.core.cluster import kinds
from petcd.core.member.apply import LEASE_CHECKPOINT, LEASE_REVOKE, TXN, V2
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.server.config.settings import ServerConfig
from petcd.server.durability.committer import CHECK_INTERVAL_S
from petcd.server.membership.cluster_version import ClusterVersion
from petcd.server.observability.log import LogLines
from petcd.server.process.loop_and_clocks import Environment, Handle
from petcd.server.retention import Retention
from petcd.server.runtime import Runtime
from petcd.wire.codec import Message
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import TxnRequest
from petcd.wire.lease import LeaseCheckpoint, LeaseCheckpointRequest, LeaseRevokeRequest
from petcd.wire.v2request import Request

TICK = "tick"
LEASE_INTERVAL_S = 0.5
IDLE_AFTER_S = 10.0
WATCH_MEMORY_INTERVAL_S = 1.0
# The most lease revocations proposed per `LEASE_INTERVAL_S`. etcd revokes 1,000 per second.
REVOKES_MAX = 2_000
CHECKPOINTS_MAX = 1_000
STALL_WINDOW_S = 5.0
PAUSE_S_MIN = 1.0

# The minimum interval between watch progress notifications, and the random jitter (up to 10%) added
# to the interval so that members do not all notify at once. Both are as in etcd.
PROGRESS_INTERVAL_S_MIN = 0.1
PROGRESS_JITTER = 0.1


def progress_interval_s(wanted_s: float, randrange: Callable[[int], int]) -> float:
    """Return the interval of watch progress notifications, with random jitter added."""
    jitter = randrange(1_000) / 1_000 * PROGRESS_JITTER
    return max(wanted_s, PROGRESS_INTERVAL_S_MIN) * (1 + jitter)


class _Cutoff(NamedTuple):
    """The start of an expiry pass, on the clock of leases and on the clock of v2 keys."""

    loop_s: float
    wall_ns: int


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
        config: ServerConfig,
        log: LogLines,
        commit: Callable[[], None],
        hub: WatchHub,
        retention: Retention,
        check_space: Callable[[], None],
    ) -> None:
        self.leases_expired = 0
        self.latest_s = 0.0  # The longest time by which a Raft tick has run late since startup.
        self.delays_s = Histogram(LATENCY_BOUNDS_S)
        self._loop = environment.loop
        self._wall_ns = environment.wall_ns
        self._runtime = runtime
        self._tick = tick
        self._propose_as_leader = propose_as_leader
        self._cluster_version = cluster_version
        self._check_space = check_space
        self._config = config
        self._retention = retention
        self._log = log
        self._commit = commit
        self._progress_interval_s = progress_interval_s(
            config.watch_progress_interval_s, environment.randrange
        )
        self._hub = hub
        self._stalled_s, self._stalls, self._window_start_s = 0.0, 0, self._loop.time()
        self._committed_index, self._committed_s = 0, self._loop.time()
        self._confirming = False
        self._revokes_left = 0  # in the current `LEASE_INTERVAL_S`
        self._handles: dict[str, Handle] = {}
        self._work: dict[float, list[Callable[[], None]]] = {}  # by interval

    def start(self) -> None:
        """Start all timers."""
        self._every(TICK, self._config.heartbeat_s, self._tick)
        commit_s = self._config.backend_batch_interval_s or CHECK_INTERVAL_S
        self._every("commit", commit_s, self._commit)
        self._every("progress", self._progress_interval_s, self._hub.progress_tick)
        self._every("watch memory", WATCH_MEMORY_INTERVAL_S, self._hub.retry_postponed)
        self._every("leases", LEASE_INTERVAL_S, self._run_periodic_checks)
        self._every("compaction", self._retention.interval_s, self._retention.check)

    def stop(self) -> None:
        """Stop all timers."""
        for handle in self._handles.values():
            handle.cancel()
        self._handles.clear()
        self._work.clear()
        self._retention.stop()

    def skip(self, span_s: float) -> None:
        """Age leases, auth tokens and revision history by `span_s` seconds, as after a clock jump.

        Revision history is aged for the purpose of automatic compaction. Raft timing and request
        timeouts are unaffected. v2 keys are not aged here, because they expire by the wall clock.
        """
        applier = self._runtime.member.applier
        applier.lessor.skip(span_s)
        applier.users.tokens.skip(span_s)
        self._retention.skip(span_s)
        self._run_periodic_checks()

    @property
    def is_behind(self) -> bool:
        """Whether this member is the leader and has yet to delete an expired lease or v2 key."""
        member = self._runtime.member
        return member.lessor.is_overdue(self._loop.time()) or (
            member.is_leader and self._has_expired_v2_node(self._wall_ns())
        )

    def _every(self, name: str, interval_s: float, work: Callable[[], None]) -> None:
        """Run `work` at a fixed rate. Runs missed while the process was suspended are skipped.

        Work with equal intervals shares a timer, because a wake-up costs more than idle work does.
        """
        shared = self._work.setdefault(interval_s, [])
        shared.append(work)
        if len(shared) > 1:
            return
        due_s = self._loop.time() + interval_s

        def run() -> None:
            nonlocal due_s
            now_s = self._loop.time()
            if name == TICK:
                self._note_delay(now_s - due_s)
            due_s = max(due_s + interval_s, now_s)
            self._handles[name] = self._loop.call_at(due_s, run)
            for each in shared:
                if self._work:  # A fatal error in earlier work stops the timers.
                    each()

        self._handles[name] = self._loop.call_at(due_s, run)

    def _note_delay(self, delay_s: float) -> None:
        """Record how late a Raft tick ran.

        This measures event loop lag: client requests on the same loop were delayed by the same
        time. A long pause is logged, and so are missed ticks that fill half of a window.
        """
        delay_s = max(0.0, delay_s)
        self.latest_s = max(self.latest_s, delay_s)
        self.delays_s.observe(delay_s)
        if delay_s > self._config.heartbeat_s:
            self._stalled_s, self._stalls = self._stalled_s + delay_s, self._stalls + 1
        if delay_s > max(PAUSE_S_MIN, self._config.election_timeout_s):
            took = f"{delay_s:.1f}s"
            self._log.warn(
                "the process was paused for longer than the election timeout", stalled=took
            )
        if (span_s := self._loop.time() - self._window_start_s) >= STALL_WINDOW_S:
            if self._stalls > 1 and self._stalled_s > span_s / 2:
                share = f"{min(1.0, self._stalled_s / span_s):.0%}"
                self._log.warn("the process stalls for most of the time", stalled=share)
            self._stalled_s, self._stalls, self._window_start_s = 0.0, 0, self._loop.time()

    def _run_periodic_checks(self) -> None:
        self._revokes_left = REVOKES_MAX
        self._check_space()
        self._cluster_version.maybe_decide()
        if (index := self._runtime.member.committed_index) != self._committed_index:
            self._committed_index, self._committed_s = index, self._loop.time()
        if self._may_expire():
            self._begin_expiry()

    def _may_expire(self) -> bool:
        """Whether an expiry pass could find work. Its read costs a round of heartbeats.

        A pass sees the present state, and the entries that are applied during its read. Without
        recent or unapplied writes, the present state decides. A later lease or v2 key starts its
        TTL after this moment, so the skipped pass would not have removed it.
        """
        member = self._runtime.member
        return (
            len(member.lessor) > 0
            or self._has_expired_v2_node(self._wall_ns())
            or member.applied_index < member.log.last
            or self._loop.time() - self._committed_s < IDLE_AFTER_S
        )

    def _begin_expiry(self) -> None:
        """Start an expiry pass on the leader, or for v2 keys under an etcd leader."""
        member, wall_ns = self._runtime.member, self._wall_ns()
        if not self._confirming and (member.is_leader or self._expires_v2_for_etcd(wall_ns)):
            self._confirming = True
            self._runtime.read(self._expire, _Cutoff(self._loop.time(), wall_ns))

    def _expire(self, cutoff: _Cutoff, error: Exception | None) -> None:
        """Continue an expiry pass after its linearizable read, unless the read has failed."""
        self._confirming = False
        if error is None:
            self._expire_v2_nodes(cutoff.wall_ns)
            self._expire_leases(cutoff.loop_s)

    def _has_expired_v2_node(self, cutoff_ns: int) -> bool:
        next_ns = self._runtime.member.applier.v2.expiries.next_ns()
        return next_ns is not None and next_ns <= cutoff_ns

    def _expires_v2_for_etcd(self, cutoff_ns: int) -> bool:
        """Whether this member must delete v2 keys with v3 requests, which etcd members can apply.

        An etcd leader does not know the TTLs of petcd's v2 keys, so under an etcd leader every
        petcd member proposes the deletions.
        """
        member = self._runtime.member
        return (
            self._has_expired_v2_node(cutoff_ns)
            and member.membership.has_etcd
            and (member.is_leader or member.membership.kind_of(member.leader_id) == "")
        )

    def _expire_v2_nodes(self, cutoff_ns: int) -> None:
        """Propose deleting the v2 keys that had expired at `cutoff_ns`."""
        member = self._runtime.member
        if self._expires_v2_for_etcd(cutoff_ns):
            # Any leader may commit these requests. Each names the lease of one version of a key,
            # and a cluster with an etcd member accepts no v2 refresh.
            requests = member.applier.v2.expiry_requests_for_etcd(cutoff_ns)
            for request in islice(requests, REVOKES_MAX):
                kind = TXN if isinstance(request, TxnRequest) else LEASE_REVOKE
                self._propose(kind, request.encode())
        elif self._has_expired_v2_node(cutoff_ns) and member.membership.v2_writes == kinds.OPEN:
            # The entry overtakes the queued requests, which may include a refresh that was in time.
            queued_ns = self._wall_ns() - int(self._runtime.longest_proposal_wait_s() * 1e9)
            sync = Request(Method="SYNC", Time=min(cutoff_ns, queued_ns))
            self._propose_as_leader([self._request(V2, sync)])

    def _expire_leases(self, cutoff_s: float) -> None:
        """Revoke one batch of the leases that had expired at `cutoff_s`, and checkpoint others.

        If work remains, another pass starts immediately.
        """
        member = self._runtime.member
        lessor, unapplied = member.lessor, member.unapplied_leases
        if not member.is_primary or not len(lessor):
            return
        if not unapplied.examine_log():
            self._handles["examine log"] = self._loop.call_later(0, self._expire_leases, cutoff_s)
            return
        expired = lessor.expired(cutoff_s, min(steps.STEP_ROWS, self._revokes_left))
        revoked = [lease_id for lease_id in expired if not unapplied.may_be_revoked(lease_id)]
        self._revokes_left -= len(expired)
        self.leases_expired += len(revoked)
        payloads = [self._request(LEASE_REVOKE, LeaseRevokeRequest(ID=i)) for i in revoked]
        if self._config.lease_checkpoint:
            due = lessor.checkpoints_due(self._loop.time(), CHECKPOINTS_MAX)
            checkpoints = [
                LeaseCheckpoint(ID=lease_id, remaining_TTL=left_s)
                for lease_id, left_s in due
                if not unapplied.may_be_revoked(lease_id)
            ]
            if checkpoints:
                request = LeaseCheckpointRequest(checkpoints=checkpoints)
                payloads.append(self._request(LEASE_CHECKPOINT, request))
        if payloads:
            self._propose_as_leader(payloads)
        if lessor.unfinished or len(expired) == steps.STEP_ROWS:
            self._handles["leases again"] = self._loop.call_later(0, self._begin_expiry)

    def _request(self, field_number: int, request: Message) -> bytes:
        runtime = self._runtime
        who = runtime.member.applier.users.as_root()
        return internal_request(runtime.next_request_id(), field_number, request.encode(), *who)

    def _propose(self, field_number: int, body: bytes) -> None:
        request_id = self._runtime.next_request_id()
        who = self._runtime.member.applier.users.as_root()
        data = internal_request(request_id, field_number, body, *who)
        self._runtime.propose_own(request_id, data, _ignore, None)


def _ignore(context: None, outcome: object) -> None:
    """Discard a proposal's outcome.

    No error handling is needed, because the next run of the timer repeats a failed proposal.
    """
