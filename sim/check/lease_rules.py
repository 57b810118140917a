"""Checks each renewal when the leader responds, and each expiry when the leader appends it.

    renewals   a response to a renewal or a TTL query needs a quorum's confirmation that began after
               its arrival, and agrees with every grant and revocation that any member had applied
    forwarding a member responds with a result that a leader found for that lease after the arrival
    expiries   only a leader appends an expiry, to its own log, once per lease, and with a quorum's
               confirmation that began after the lease's deadline
    v2 keys    only a leader appends a SYNC entry, with a quorum's confirmation that began after the
               time in the entry
    index      the leader's index of unapplied grants and revocations describes its current log
    replicas   members have the same leases, with the same keys, at the same applied index
    deadlines  a lease lives for its TTL after its grant, after each acknowledged renewal, and after
               each renewal that reached the leader in time; a new leader adds an election timeout;
               no checkpoint lets the next leader end the lease sooner

The deadlines here are lower bounds on the simulator's clock, computed from the Raft log and the
requests. `leases` checks what the clients saw, including that leases do expire.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any

from petcd.core.lease import LeaseNotFound
from petcd.core.member import Member
from petcd.core.member.apply import LEASE_CHECKPOINT, LEASE_GRANT, LEASE_REVOKE, V2
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.types import Entry
from petcd.server.engine import Engine
from petcd.wire.fast.hot import parse_internal
from petcd.wire.lease import LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.stamp import STAMP_BYTES
from petcd.wire.v2request import Request
from sim.check.invariants import Invariants, broken
from sim.check.member import MemberChecks
from sim.check.raft_state import term_at
from sim.loop import Process
from sim.situations.leases import LeaseObserver

ROUNDING_S = 1e-6
COMPARED_MAX = 100  # Comparing more leases after every step would dominate a run.
Finish = Callable[[Any, Any], None]


@dataclass
class _Lease:
    """A lease whose grant is committed. `ttl_s` is the TTL on the fastest clock."""

    term: int
    ttl_s: float
    granted_s: float


@dataclass
class _Change:
    """A grant (with a TTL) or a revocation in some member's log."""

    lease_id: int
    ttl_s: int
    appended_s: float
    is_expiry: bool = False


class LeaseRecord:
    """The leases of one cluster, according to its Raft log.

    Attributes:
        rate_max: The most seconds that pass on a member's clock per simulated second.
        promised_s: For each lease, the latest arrival of a renewal that was acknowledged.
        last_changes: For each lease, the highest index of a grant or revocation in any log.
        requested: The payloads that clients proposed. Every other revocation is an expiry.
        results_s: For each lease and result, the latest arrival at a leader that had the result.
    """

    def __init__(self, invariants: Invariants, members: Callable[[], list[Member]]) -> None:
        self.rate_max = 1.0
        self.live: dict[int, _Lease] = {}
        self.promised_s: dict[int, float] = {}
        self.ttls_s: dict[int, int] = {}  # the longest TTL among the grants of each live lease
        self.last_changes: dict[int, int] = {}
        self.checkpointed: set[int] = set()
        self.requested: set[bytes] = set()
        self.results_s: dict[Hashable, float] = {}
        self.changes: dict[tuple[int, int], _Change] = {}  # by index and term
        self.checkpoints: dict[tuple[int, int], dict[int, float]] = {}  # when each lease would end
        self.recent: list[int] = []  # the leases in new entries, until a workload takes them
        self.states: dict[int, dict[int, list[bytes]]] = {}  # each lease's keys, by applied index
        self.members = members
        self._invariants = invariants
        self._appended = 0
        self._committed = 0

    def follow(self, process: Process, check_expiry: Callable[[Entry, int], None]) -> list[Entry]:
        """Check the entries that the last step appended or committed. Return the appended ones."""
        invariants = self._invariants
        appended = invariants.appended[self._appended :]
        for entry in appended:
            self._appended += 1
            change = self._parse(entry, process)
            if change is not None:
                lease_id = change.lease_id
                if change.is_expiry:
                    check_expiry(entry, lease_id)
                self.recent.append(lease_id)
                self.changes[entry.index, entry.term] = change
                self.last_changes[lease_id] = max(entry.index, self.last_changes.get(lease_id, 0))
        while self._committed < len(invariants.committed):
            entry = invariants.committed[self._committed]
            self._committed += 1
            change = self.changes.get((entry.index, entry.term))
            if change is not None:
                self._commit(change, entry.term, process.schedule.now_s)
            for lease_id, end_s in self.checkpoints.get((entry.index, entry.term), {}).items():
                self._check_promise("a checkpoint shortens a lease", lease_id, end_s)
        return appended

    def _parse(self, entry: Entry, process: Process) -> _Change | None:
        if entry.type != EntryType.NORMAL:
            return None
        _, kind, body = parse_internal(entry.data)
        if kind == LEASE_GRANT:
            grant = LeaseGrantRequest.decode(body)
            return _Change(grant.ID, grant.TTL, process.now_s())
        if kind == LEASE_REVOKE:
            lease_id = LeaseRevokeRequest.decode(body).ID
            payload = entry.data[:-STAMP_BYTES]
            return _Change(lease_id, 0, process.now_s(), payload not in self.requested)
        if kind == LEASE_CHECKPOINT:
            self.checkpoints[entry.index, entry.term] = ends_s = {
                each.ID: process.now_s() + each.remaining_TTL / self.rate_max
                for each in LeaseCheckpointRequest.decode(body).checkpoints
                if each.remaining_TTL
            }
            self.checkpointed.update(ends_s)
            self.recent.extend(ends_s)
        return None

    def _commit(self, change: _Change, term: int, now_s: float) -> None:
        lease_id = change.lease_id
        if change.ttl_s:
            # Either of two grants may have failed, because the ID existed or the quota was full.
            ttl_s = change.ttl_s / self.rate_max - ROUNDING_S
            lease = self.live.setdefault(lease_id, _Lease(term, ttl_s, now_s))
            self.ttls_s[lease_id] = max(change.ttl_s, self.ttls_s.get(lease_id, 0))
            lease.term, lease.ttl_s = term, min(lease.ttl_s, ttl_s)
            return
        if change.is_expiry:
            self._check_promise("a lease expired before its deadline", lease_id, change.appended_s)
        self.live.pop(lease_id, None)
        self.ttls_s.pop(lease_id, None)

    def _check_promise(self, invariant: str, lease_id: int, end_s: float) -> None:
        lease = self.live.get(lease_id)
        if lease is not None:
            until_s = max(lease.granted_s, self.promised_s.get(lease_id, 0.0)) + lease.ttl_s
            if end_s < until_s:
                broken(invariant, f"lease {lease_id} at {end_s:.3f} s, not {until_s:.3f} s")


class LeaseChecks:
    """Observes the lease requests and the expiries of one process."""

    def __init__(
        self,
        engine: Engine,
        process: Process,
        checks: MemberChecks,
        record: LeaseRecord,
        election_timeout_s: float,
        earliest_s: Callable[[int], float],
    ) -> None:
        """`earliest_s` returns the earliest time at which the wall clock can have shown a value."""
        self._earliest_s = earliest_s
        self._member = engine.member
        self._process = process
        self._checks = checks
        self._record = record
        self._election_timeout_s = election_timeout_s
        self._led_term = self._compared_index = 0
        self._elected_s = 0.0
        self._renewed_s: dict[int, float] = {}  # when timely renewals began or ended in `_led_term`
        self._situations = LeaseObserver(engine, record.last_changes, process.time)
        engine.runtime.filter_proposals(self._proposing)
        leases: Any = engine.requests.leases
        self._renew, self._query = leases.renew_as_leader, leases.time_to_live_as_leader
        leases.renew_as_leader, leases.time_to_live_as_leader = self._renewing, self._querying
        renew, query = leases.renew, leases.time_to_live
        leases.renew = lambda lease_id, finish, *rest: renew(
            lease_id, self._checking_result(lease_id, finish), *rest
        )
        leases.time_to_live = lambda lease_id, keys, finish, context: query(
            lease_id, keys, self._checking_result(lease_id, finish), context
        )

    def observe(self) -> None:
        """Check the step that the member has just taken. Raises InvariantViolation."""
        self._situations.observe()
        member, now_s = self._member, self._process.schedule.now_s
        raft = member.node
        if raft.leader_id == raft.state.id and raft.term != self._led_term:
            self._led_term, self._elected_s, self._renewed_s = member.term, now_s, {}
        for entry in self._record.follow(self._process, self._check_expiry):
            if entry.term == self._led_term:
                self._check_v2_expiry(entry)
        if member.unapplied_leases._examined_index > raft.log.applied:
            self._check_index()
        if member.applied_index != self._compared_index and not member.is_entry_unfinished:
            self._compare_leases()

    def _check_index(self) -> None:
        index, raft = self._member.unapplied_leases, self._member.node
        if index._term != raft.term or not self._member.is_leader:
            return
        last = index._examined_index
        term = term_at(raft.log, last)
        change = self._record.changes.get((last, term))
        kind = LEASE_GRANT if change and change.ttl_s else LEASE_REVOKE
        if term < 0 or (change and not index._has(kind, change.lease_id)):
            self._checks.report("the lease index describes another log", f"at entry {last}")

    def _check_v2_expiry(self, entry: Entry) -> None:
        if entry.type != EntryType.NORMAL or b"SYNC" not in entry.data:
            return
        _, kind, body = parse_internal(entry.data)
        if kind != V2 or (request := Request.decode(body)).Method != "SYNC":
            return
        cutoff_s = self._earliest_s(request.Time) - ROUNDING_S
        detail = f"v2 keys in entry {entry.index}, until {cutoff_s:.3f} s"
        if not self._checks.is_confirmed(0, cutoff_s):  # the pass can begin in an earlier term
            self._checks.report("a v2 expiry without a quorum", detail)
        if self._member.id.to_bytes(8) not in entry.data[-STAMP_BYTES:]:
            self._checks.report("an expiry was forwarded", detail)

    def _compare_leases(self) -> None:
        index = self._compared_index = self._member.applied_index
        lessor = self._member.lessor
        if len(lessor) <= COMPARED_MAX:
            leases = {each: lessor.keys_if_any(each) for each in lessor._leases}
            if leases != self._record.states.setdefault(index, leases):
                self._checks.report("members have different leases", f"{leases} at {index}")

    def _proposing(self, propose: Callable[..., None], *arguments: Any) -> None:
        self._record.requested.add(arguments[1])
        propose(*arguments)

    def _deadline_s(self, lease_id: int) -> float:
        """Return the time until which this leader must keep a lease, or 0 for an unknown lease."""
        record = self._record
        lease = record.live.get(lease_id)
        if lease is None:
            return 0.0
        start_s = max(lease.granted_s, self._renewed_s.get(lease_id, 0.0))
        if lease.term < self._led_term and lease_id not in record.checkpointed:
            start_s = max(start_s, self._elected_s + self._election_timeout_s / record.rate_max)
        return start_s + lease.ttl_s

    def _check_expiry(self, entry: Entry, lease_id: int) -> None:
        if entry.term != self._led_term:
            return  # the leader died in the step that appended the entry
        checks = self._checks
        deadline_s = self._deadline_s(lease_id)
        detail = f"lease {lease_id} in entry {entry.index}, deadline {deadline_s:.3f} s"
        if self._process.now_s() < deadline_s:
            checks.report("a lease expired before its deadline", detail)
        if not checks.is_confirmed(entry.term, deadline_s):
            checks.report("an expiry without a quorum", detail)
        if self._revocations(lease_id):
            checks.report("a lease expired twice", detail)
        if self._member.id.to_bytes(8) not in entry.data[-STAMP_BYTES:]:
            checks.report("an expiry was forwarded", detail)

    def _renewing(self, lease_id: int, finish: Finish, context: Any, caller: object = None) -> None:
        now_s, promised_s = self._process.schedule.now_s, self._record.promised_s
        check = self._response_check(lease_id)
        member, term = self._member, self._member.term
        is_timely = member.is_primary and self._process.now_s() < self._deadline_s(lease_id)
        if is_timely:
            self._renewed_s[lease_id] = now_s

        def promise() -> None:
            promised_s[lease_id] = max(now_s, promised_s.get(lease_id, 0.0))

        def ended(context: Any, outcome: int | Exception) -> None:
            is_renewed = outcome > 0 if isinstance(outcome, int) else is_timely
            if is_renewed and member.is_primary and member.term == term:
                self._renewed_s[lease_id] = self._process.schedule.now_s
            if isinstance(outcome, int):
                check(outcome > 0)
                if outcome:
                    self._checks.after_step(promise)  # the step may have cleared a checkpoint
                    self._check_renewed(lease_id, outcome)
            finish(context, outcome)

        self._renew(lease_id, self._recording_result(lease_id, ended), context, caller)

    def _check_renewed(self, lease_id: int, ttl_s: int) -> None:
        """Check that nothing in the leader's state or log contradicts an acknowledged renewal."""
        record, report, detail = self._record, self._checks.report, f"lease {lease_id}"
        unapplied = self._unapplied()
        is_settled = record.last_changes.get(lease_id, 0) <= self._checks.arrival().committed
        if is_settled and ttl_s > record.ttls_s.get(lease_id, ttl_s):
            report("a renewal promises more than the granted TTL", f"{detail}: {ttl_s}")
        if any(change.is_expiry for change in self._revocations(lease_id)):
            report("an expired lease was renewed", detail)
        is_pending = any(lease_id in record.checkpoints.get(each, ()) for each in unapplied)
        if is_pending or self._member.lessor.remainder(lease_id):
            report("a checkpoint shortens a lease", detail)

    def _unapplied(self) -> list[tuple[int, int]]:
        log = self._member.log
        return [(i, term_at(log, i)) for i in range(log.applied + 1, log.last + 1)]

    def _revocations(self, lease_id: int) -> list[_Change]:
        """Return the recorded revocations of a lease among this member's unapplied entries."""
        changes = [self._record.changes.get(each) for each in self._unapplied()]
        return [each for each in changes if each and each.lease_id == lease_id and not each.ttl_s]

    def _querying(self, lease_id: int, keys: bool, finish: Finish, context: Any) -> None:
        check, arrival = self._response_check(lease_id), self._checks.arrival()

        def ended(context: Any, outcome: object) -> None:
            if isinstance(outcome, tuple | LeaseNotFound):
                check(isinstance(outcome, tuple))
                self._checks.check_read(arrival)
            finish(context, outcome)

        self._query(lease_id, keys, self._recording_result(lease_id, ended), context)

    def _recording_result(self, lease_id: int, finish: Finish) -> Finish:
        """Wrap the callback of a renewal or TTL query that arrives at this member as the leader."""
        arrived_s, results_s = self._process.schedule.now_s, self._record.results_s

        def ended(context: Any, outcome: object) -> None:
            if result := _result(lease_id, outcome):
                results_s[result] = max(arrived_s, results_s.get(result, 0.0))
            finish(context, outcome)

        return ended

    def _checking_result(self, lease_id: int, finish: Finish) -> Finish:
        """Wrap the callback of a client's renewal or TTL query, which this member may forward."""
        arrived_s = self._process.schedule.now_s

        def ended(context: Any, outcome: object) -> None:
            result = _result(lease_id, outcome)
            if result and self._record.results_s.get(result, -1.0) < arrived_s:
                self._checks.report("a response to another lease request", f"{result}")
            finish(context, outcome)

        return ended

    def _response_check(self, lease_id: int) -> Callable[[bool], None]:
        """Return the check of a response that says whether the lease exists."""
        checks, record, member = self._checks, self._record, self._member
        arrival = checks.arrival()
        newest = max([member, *record.members()], key=lambda each: each.applied_index)
        index, existed = newest.applied_index, newest.lessor.exists(lease_id)

        def check(exists: bool) -> None:
            if not checks.is_confirmed(arrival.term, arrival.time_s):
                checks.report("a lease response without a quorum", f"{lease_id}, {arrival}")
            if exists and not (member.is_leader and member.applied_term == member.term):
                checks.report("a lease response before earlier terms are applied", f"{lease_id}")
            checks.after_step(lambda: compare(exists))

        def compare(exists: bool) -> None:
            if exists != existed and record.last_changes.get(lease_id, 0) <= index:
                checks.report("a stale lease response", f"{lease_id} exists: {exists}, {arrival}")

        return check


def _result(lease_id: int, outcome: object) -> tuple[Hashable, ...]:
    """Return a lease's ID and what a renewal or a TTL query found, or nothing if it failed."""
    if isinstance(outcome, tuple):
        left, keys = outcome
        return lease_id, left, *keys
    if isinstance(outcome, LeaseNotFound):
        return lease_id, None
    return (lease_id, outcome) if isinstance(outcome, int) else ()
