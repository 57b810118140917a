"""Checks each renewal when the leader responds, and each expiry when the leader appends it.

    renewals   a response to a renewal or a TTL query needs a quorum's confirmation that began after
               its arrival, and agrees with every grant and revocation that any member had applied
    expiries   only a leader appends an expiry, to its own log, once per lease, and with a quorum's
               confirmation that began after the lease's deadline
    deadlines  a lease lives for its TTL after its grant, after each acknowledged renewal, and after
               each renewal that reached the leader in time; a new leader adds an election timeout

The deadlines here are lower bounds on the simulator's clock, computed from the Raft log and the
requests. `leases` checks what the clients saw, including that leases do expire.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from petcd.core.member import Member
from petcd.core.member.apply import LEASE_CHECKPOINT, LEASE_GRANT, LEASE_REVOKE
from petcd.core.raft.kinds import EntryType
from petcd.core.raft.types import Entry
from petcd.server.engine import Engine
from petcd.wire.fast.hot import parse_internal
from petcd.wire.lease import LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest
from sim.check.invariants import Invariants, broken
from sim.check.member import MemberChecks
from sim.loop import Process

ROUNDING_S = 1e-6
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
    appended_s: float  # the earliest possible time of a grant, and the latest of a revocation
    is_expiry: bool = False


class LeaseRecord:
    """The leases of one cluster, according to its Raft log.

    Attributes:
        rate_max: The most seconds that pass on a member's clock per simulated second.
        promised_s: For each lease, the latest arrival of a renewal that was acknowledged.
        last_changes: For each lease, the highest index of a grant or revocation in any log.
        revoked_by_client: The leases whose revocations need not be expiries.
    """

    def __init__(self, invariants: Invariants, members: Callable[[], list[Member]]) -> None:
        self.rate_max = 1.0
        self.live: dict[int, _Lease] = {}
        self.promised_s: dict[int, float] = {}
        self.last_changes: dict[int, int] = {}
        self.checkpointed: set[int] = set()
        self.revoked_by_client: set[int] = set()
        self.changes: dict[tuple[int, int], _Change] = {}  # by index and term
        self.members = members
        self._invariants = invariants
        self._appended = 0
        self._committed = 0

    def follow(self, process: Process, check_expiry: Callable[[Entry, int], None]) -> None:
        """Read the entries that the last step appended or committed. Raises Broken."""
        invariants = self._invariants
        while self._appended < len(invariants.appended):
            entry = invariants.appended[self._appended]
            self._appended += 1
            change = self._parse(entry, process)
            if change is not None:
                lease_id = change.lease_id
                if change.is_expiry:
                    check_expiry(entry, lease_id)
                self.changes[entry.index, entry.term] = change
                self.last_changes[lease_id] = max(entry.index, self.last_changes.get(lease_id, 0))
        while self._committed < len(invariants.committed):
            entry = invariants.committed[self._committed]
            self._committed += 1
            change = self.changes.get((entry.index, entry.term))
            if change is not None:
                self._commit(change, entry.term)

    def _parse(self, entry: Entry, process: Process) -> _Change | None:
        if entry.type != EntryType.NORMAL:
            return None
        _, kind, body = parse_internal(entry.data)
        if kind == LEASE_GRANT:
            grant = LeaseGrantRequest.decode(body)
            return _Change(grant.ID, grant.TTL, process.schedule.now_s)
        if kind == LEASE_REVOKE:
            lease_id = LeaseRevokeRequest.decode(body).ID
            return _Change(lease_id, 0, process.now_s(), lease_id not in self.revoked_by_client)
        if kind == LEASE_CHECKPOINT:
            self.checkpointed.update(c.ID for c in LeaseCheckpointRequest.decode(body).checkpoints)
        return None

    def _commit(self, change: _Change, term: int) -> None:
        lease_id = change.lease_id
        if change.ttl_s:  # a grant of an existing ID fails
            ttl_s = change.ttl_s / self.rate_max - ROUNDING_S
            self.live.setdefault(lease_id, _Lease(term, ttl_s, change.appended_s))
            return
        lease = self.live.pop(lease_id, None)
        if lease is not None and change.is_expiry:
            until_s = max(lease.granted_s, self.promised_s.get(lease_id, 0.0)) + lease.ttl_s
            if change.appended_s < until_s:
                broken("a lease expired before its deadline", f"{change}, promised {until_s:.3f}")


class LeaseChecks:
    """Observes the lease requests and the expiries of one process."""

    def __init__(
        self,
        engine: Engine,
        process: Process,
        checks: MemberChecks,
        record: LeaseRecord,
        election_timeout_s: float,
    ) -> None:
        self._member = engine.member
        self._process = process
        self._checks = checks
        self._record = record
        self._election_timeout_s = election_timeout_s
        self._led_term = 0
        self._elected_s = 0.0
        self._renewed_s: dict[int, float] = {}  # the arrivals of timely renewals in `_led_term`
        leases: Any = engine.leases
        self._renew, self._query = leases.renew_as_leader, leases.time_to_live_as_leader
        leases.renew_as_leader, leases.time_to_live_as_leader = self._renewing, self._querying

    def look(self) -> None:
        """Check the step that the member has just taken. Raises Broken."""
        member, now_s = self._member, self._process.schedule.now_s
        if member.is_leader and member.term != self._led_term:
            self._led_term, self._elected_s, self._renewed_s = member.term, now_s, {}
        self._record.follow(self._process, self._check_expiry)

    def requested(self, path: bytes, body: bytes) -> None:
        """Record a client's request."""
        if path.endswith(b"/LeaseRevoke"):
            self._record.revoked_by_client.add(LeaseRevokeRequest.decode(body).ID)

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
        checks, log = self._checks, self._member.node.raft.log
        deadline_s = self._deadline_s(lease_id)
        detail = f"lease {lease_id} in entry {entry.index}, deadline {deadline_s:.3f} s"
        if self._process.now_s() < deadline_s:
            checks.report("a lease expired before its deadline", detail)
        if not checks.is_confirmed(entry.term, deadline_s):
            checks.report("an expiry without a quorum", detail)
        for index in range(log.applied + 1, entry.index):
            earlier = self._record.changes.get((index, log.maybe_term(index)))
            if earlier is not None and earlier.lease_id == lease_id and not earlier.ttl_s:
                checks.report("a lease expired twice", f"{detail}, and in entry {index}")

    def _renewing(self, lease_id: int, finish: Finish, context: Any, caller: object = None) -> None:
        now_s, promised_s = self._process.schedule.now_s, self._record.promised_s
        check = self._response_check(lease_id)
        if self._member.is_primary and self._process.now_s() < self._deadline_s(lease_id):
            self._renewed_s[lease_id] = now_s

        def ended(context: Any, outcome: int | Exception) -> None:
            if isinstance(outcome, int):
                check(outcome > 0)
                if outcome:
                    promised_s[lease_id] = max(now_s, promised_s.get(lease_id, 0.0))
            finish(context, outcome)

        self._renew(lease_id, ended, context, caller)

    def _querying(self, lease_id: int, keys: bool, finish: Finish, context: Any) -> None:
        check = self._response_check(lease_id)

        def ended(context: Any, outcome: object) -> None:
            if not isinstance(outcome, Exception):
                check(True)
            finish(context, outcome)

        self._query(lease_id, keys, ended, context)

    def _response_check(self, lease_id: int) -> Callable[[bool], None]:
        """Return the check of a response that says whether the lease exists."""
        checks, record = self._checks, self._record
        arrival = checks.arrival()
        newest = max(record.members(), key=lambda member: member.applied_index)
        index, existed = newest.applied_index, newest.lessor.exists(lease_id)

        def check(exists: bool) -> None:
            if not checks.is_confirmed(arrival.term, arrival.time_s):
                checks.report("a lease response without a quorum", f"{lease_id}, {arrival}")
            checks.after_step(lambda: compare(exists))

        def compare(exists: bool) -> None:
            if exists != existed and record.last_changes.get(lease_id, 0) <= index:
                checks.report("a stale lease response", f"{lease_id} exists: {exists}, {arrival}")

        return check
