"""Checks that leases expire neither early nor late, and that revoked leases stay revoked.

    a grant or renewal is called at c and returns at r; the TTL is T
       c            r                  c + T                    r + T + slack
    ---+============+------------------+------------------------+------------>
               the lease must be alive |  it may expire         |  it must have expired

* Not early: a lease lives for T after its renewal, which happens after the call. It must not be
  observed as expired before c + T. Member clocks may run fast by `drift`.
* Not late: once faults have stopped (`healed_since_s`), a lease that was not renewed for T plus
  `slack_s` has no keys. The slack covers an election, which extends leases, and the replication of
  the revocation. A renewal counts unless it is known to have failed.
* No key can be attached to a lease after its revocation has returned.

The end of a lease is taken from the Raft log if available (`lease_ends`). Otherwise it is inferred
from rejected requests and from the deletion of its keys, which `linear` finds as a revision that no
request created. A leader change may extend a lease but never shortens it.
"""

from collections.abc import Iterable, Mapping, Sequence
from math import inf

from sim.check.history import (
    DENIED,
    LEASE_NOT_FOUND,
    NO_USER,
    OLD_AUTH_REVISION,
    Grant,
    KeepAlive,
    LeaseResponse,
    Operation,
    Put,
    PutResponse,
    Range,
    Refused,
    Revoke,
    Violation,
    Watcher,
)
from sim.check.lease_ends import Step
from sim.check.model import seen_kvs

# A request that is rejected for these reasons may be in the Raft log, but has no effect.
_REFUSED_LATE = (DENIED, OLD_AUTH_REVISION, NO_USER)
REQUEST_LIMIT_S = 10.0
"""A renewal with an unknown outcome takes effect within this time or never, barring pauses."""


class _LeaseHistory:
    """All that is known about one lease."""

    def __init__(self) -> None:
        self.ttl_s = 0
        self.renewals: list[Operation] = []
        """Grants and renewals that succeeded."""
        self.latest_s = 0.0
        """The latest possible time of the last renewal."""
        self.granted_s = inf
        """When the first grant returned."""
        self.revoke_called_s = inf
        self.revoked_s = inf
        """When a revoke had returned."""
        self.gone: list[tuple[float, str]] = []
        """Observations that the lease no longer exists, as (time, evidence)."""


def check(
    operations: Sequence[Operation],
    watchers: Iterable[Watcher] = (),
    ended: Mapping[int, int] | None = None,
    drift: float = 0.0,
    healed_since_s: float = inf,
    slack_s: float = 5.0,
    lease_ends: Mapping[int, Step] | None = None,
) -> list[Violation]:
    """Check all leases whose IDs are known.

    `lease_ends` maps each revoked or expired lease to the step that proposed its revocation.
    `ended` maps a revision to the lease that expired at it (`linear.Verdict.ended_leases`). That
    mapping is inferred, so it is used only without `lease_ends`.
    """
    lives = _lives(operations)
    seen_s = first_seen(operations, watchers)
    if lease_ends is not None:
        for lease in lives.keys() & lease_ends.keys():
            lives[lease].gone.append((lease_ends[lease].done_s, "its revocation was in the log"))
    else:
        for revision, lease in (ended or {}).items():
            if revision in seen_s and lease in lives:
                how = f"its keys went at revision {revision}"
                lives[lease].gone.append((seen_s[revision], how))
    violations = []
    for lease, life in lives.items():
        violations += _early(lease, life, drift)
    violations += _used_after_revoke(operations, lives)
    if healed_since_s < inf:
        violations += _late(operations, lives, healed_since_s, slack_s)
    return violations


def _lives(operations: Sequence[Operation]) -> dict[int, _LeaseHistory]:
    lives: dict[int, _LeaseHistory] = {}
    for op in operations:
        request, response = op.request, op.response
        if type(request) not in (Grant, KeepAlive, Revoke, Put):
            continue
        id = request.lease if type(request) is Put else request.id
        if type(request) is Grant and isinstance(response, LeaseResponse):
            id = response.id
        if id:
            _note(lives.setdefault(id, _LeaseHistory()), op)
    return lives


def _note(life: _LeaseHistory, op: Operation) -> None:
    request, response = op.request, op.response
    return_s = op.call_s + REQUEST_LIMIT_S if op.return_s is None else op.return_s
    if type(request) is Revoke:
        # A revocation that was denied permission may still be in the Raft log.
        if type(response) is not Refused or response.reason in _REFUSED_LATE:
            life.revoke_called_s = min(life.revoke_called_s, op.call_s)
        if response is not None and type(response) is not Refused:
            life.revoked_s = min(life.revoked_s, return_s)
    elif type(request) in (Grant, KeepAlive):
        if isinstance(response, LeaseResponse) and response.ttl_s > 0:
            life.ttl_s = response.ttl_s
            life.renewals.append(op)
        if type(request) is Grant and isinstance(response, LeaseResponse):
            life.granted_s = min(life.granted_s, return_s)
        if type(response) is not Refused:
            life.latest_s = max(life.latest_s, return_s)
    is_refused = type(response) is Refused and response.reason == LEASE_NOT_FOUND
    is_spent = isinstance(response, LeaseResponse) and response.ttl_s <= 0
    if (is_refused or is_spent) and op.call_s > life.granted_s:
        life.gone.append((return_s, str(op)))


def first_seen(operations: Sequence[Operation], watchers: Iterable[Watcher]) -> dict[int, float]:
    """By revision: when it was first seen in a response or by a watcher."""
    seen: dict[int, float] = {}
    for op in operations:
        if op.return_s is not None and op.revision:
            seen[op.revision] = min(op.return_s, seen.get(op.revision, inf))
    for watcher in watchers:
        for message in watcher.messages:
            for event in message.events:
                revision = event.kv.mod_revision
                seen[revision] = min(message.time_s, seen.get(revision, inf))
    return seen


def _early(lease: int, life: _LeaseHistory, drift: float) -> list[Violation]:
    if sum(type(renewal.request) is Grant for renewal in life.renewals) > 1:
        return []  # one id for two leases: not known which of them ended
    for gone_s, how in life.gone:
        if gone_s > life.revoke_called_s:
            continue
        for renewal in life.renewals:
            until_s = renewal.call_s + life.ttl_s * (1 - drift)
            if renewal.call_s < gone_s < until_s:
                detail = f"lease {lease} had ended by {gone_s:.6f} ({how})\n  after {renewal}"
                return [Violation("a lease expired early", detail)]
            if renewal.call_s >= gone_s and type(renewal.request) is KeepAlive:
                detail = f"lease {lease} had ended by {gone_s:.6f} ({how})\n  before {renewal}"
                return [Violation("a lease was renewed after its revocation", detail)]
    return []


def _used_after_revoke(
    operations: Sequence[Operation], lives: Mapping[int, _LeaseHistory]
) -> list[Violation]:
    return [
        Violation("a revoked lease was used", str(op))
        for op in operations
        if type(op.request) is Put
        and type(op.response) is PutResponse
        and op.request.lease
        and op.call_s > lives[op.request.lease].revoked_s
        and not _granted_again(lives[op.request.lease])
    ]


def _granted_again(life: _LeaseHistory) -> bool:
    grants = [op for op in life.renewals if type(op.request) is Grant]
    return any((op.return_s or inf) > life.revoke_called_s for op in grants)


def _late(
    operations: Sequence[Operation],
    lives: Mapping[int, _LeaseHistory],
    healed_since_s: float,
    slack_s: float,
) -> list[Violation]:
    """Find linearizable reads, after faults have stopped, that return keys of overdue leases."""
    for op in operations:
        if type(op.request) is not Range or op.request.serializable or op.request.revision:
            continue
        for kv in seen_kvs(op.request, op.response):
            life = lives.get(kv.lease)
            if life is None or not life.ttl_s:
                continue
            until_s = max(life.latest_s, healed_since_s) + life.ttl_s + slack_s
            if op.call_s > until_s:
                detail = f"lease {kv.lease} should have ended by {until_s:.6f}: {op}"
                return [Violation("a lease expired late", detail)]
    return []
