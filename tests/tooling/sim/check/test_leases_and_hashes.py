"""The checkers of leases, of hashes and of numbers that must not fall."""

from typing import Any

import pytest

from petcd.core.raft.types import Entry
from petcd.wire.internal import InternalRaftRequest
from petcd.wire.lease import LeaseRevokeRequest
from sim.check import hashes, leases, linear
from sim.check.history import (
    LEASE_NOT_FOUND,
    Done,
    Grant,
    HashSample,
    KeepAlive,
    KeyValue,
    LeaseResponse,
    MemberSample,
    Operation,
    Put,
    PutResponse,
    Range,
    RangeResponse,
    Refused,
    Revoke,
)
from sim.check.lease_ends import LeaseEnds, Step

pytestmark = pytest.mark.slow

TTL = 5
KV = KeyValue(b"k", b"v", 2, 2, 1, 7)


def op(call: float, ret: float | None, request: Any, response: Any = None, at: int = 0) -> Any:
    session = int(call * 1000)
    return Operation(session, session, 1, call, request, ret, response, at)


def life(*more: Operation) -> list[Operation]:
    """A lease of 5 s, granted between 1 and 2, with a key; then what the test is about."""
    granted = op(1, 2, Grant(7, TTL), LeaseResponse(7, TTL), 1)
    return [granted, op(2.1, 2.2, Put(b"k", b"v", 7), PutResponse(), 2), *more]


def violated(operations: list[Operation], **how: Any) -> list[str]:
    verdict = linear.check(operations)
    assert not verdict.violations, verdict.violations
    ended = verdict.ended_leases
    return [found.invariant for found in leases.check(operations, ended=ended, **how)]


def gone(call: float) -> Operation:
    """A read that no longer sees the key."""
    return op(call, call + 0.1, Range(b"k"), RangeResponse((), 0), 3)


def renewed(call: float, ttl: int = TTL) -> Operation:
    return op(call, call + 0.1, KeepAlive(7), LeaseResponse(7, ttl), 2)


def test_a_lease_that_expires_on_time_is_no_violation() -> None:
    assert violated(life(gone(6.1))) == []
    assert violated(life(renewed(5), gone(10.1))) == []


def test_an_early_expiry_is_a_violation() -> None:
    assert violated(life(gone(5))) == ["a lease expired early"]
    assert violated(life(renewed(5), gone(9))) == ["a lease expired early"]
    assert violated(life(gone(5.8)), drift=0.1) == []


def test_lease_not_found_reveals_an_early_expiry() -> None:
    late = op(4, 4.1, Put(b"l", b"v", 7), Refused(LEASE_NOT_FOUND))
    assert violated(life(late)) == ["a lease expired early"]
    assert violated(life(renewed(4, ttl=0))) == ["a lease expired early"]
    before = op(0.5, 0.6, Put(b"l", b"v", 7), Refused(LEASE_NOT_FOUND))
    assert violated([before, *life()]) == []


def test_the_log_identifies_which_lease_expiry_caused_a_revision() -> None:
    """A key of each of two leases is gone, and no client saw which was deleted first."""
    history = [
        *life(),
        op(2.3, 2.4, Grant(8, 2), LeaseResponse(8, 2), 2),
        op(2.5, 2.6, Put(b"short", b"v", 8), PutResponse(), 3),
        op(5.0, 5.1, Range(b"other"), RangeResponse((), 0), 4),
        op(8.0, 8.1, Range(b"k", end=b"t"), RangeResponse((), 0), 5),
    ]
    for order, found in ((8, 7), []), ((7, 8), ["a lease expired early"]):
        ends = dict(zip(order, (Step(4.6, 4.6), Step(7.2, 7.2)), strict=True))
        verdict = linear.check(history, lease_ends=ends)
        assert [lease for _, lease in sorted(verdict.ended_leases.items())] == list(ends)
        assert [each.invariant for each in leases.check(history, lease_ends=ends)] == found


def test_an_early_expiry_is_found_though_no_client_noticed() -> None:
    def check(operations: list[Operation], begun_s: float, done_s: float) -> list[str]:
        found = leases.check(operations, lease_ends={7: Step(begun_s, done_s)})
        return [each.invariant for each in found]

    assert check(life(), 5.8, 5.9) == ["a lease expired early"]
    assert check(life(), 5.8, 6.1) == []  # the member was held up, and then the time was over
    assert check(life(op(3, None, Revoke(7))), 3.1, 3.1) == []


def test_only_a_committed_expiry_counts_and_it_is_dated_at_its_proposal() -> None:
    steps = [Step(3.0, 3.1), Step(2.0, 2.5), Step(1.0, 1.0)]
    ends = LeaseEnds(steps.pop)
    revoke = InternalRaftRequest(lease_revoke=LeaseRevokeRequest(ID=7)).encode()
    ends.appended(Entry(0, 2, 5, revoke))
    ends.appended(Entry(0, 3, 5))
    ends.appended(Entry(0, 3, 6, revoke))
    ends.appended(Entry(0, 3, 7, revoke))
    for index in (5, 6, 7):
        ends.committed(index, 3)
    assert ends.wanted == {7: Step(2.0, 2.5)}


def test_a_renewal_after_the_expiry_is_found() -> None:
    assert violated(life(gone(7), renewed(8))) == ["a lease was renewed after its revocation"]


def test_a_revoke_ends_a_lease_at_any_time() -> None:
    revoke = op(3, 3.1, Revoke(7), Done(), 3)
    assert violated(life(revoke, gone(3.2))) == []
    assert violated(life(op(3, None, Revoke(7)), gone(4.2))) == []


def test_using_a_revoked_lease_is_a_violation() -> None:
    revoke = op(3, 3.1, Revoke(7), Done(), 3)
    late = op(4, 4.1, Put(b"l", b"v", 7), PutResponse(), 4)
    assert violated(life(revoke, late)) == ["a revoked lease was used"]
    again = op(3.5, 3.6, Grant(7, TTL), LeaseResponse(7, TTL), 3)
    assert violated(life(revoke, again, late)) == []


def test_a_lease_that_outlives_its_ttl_without_faults_is_a_violation() -> None:
    seen = op(30, 30.1, Range(b"k"), RangeResponse((KV,), 1), 2)
    assert violated(life(seen)) == []
    assert violated(life(seen), healed_since_s=26.0) == []
    assert violated(life(seen), healed_since_s=10.0) == ["a lease expired late"]
    assert violated(life(renewed(28), seen), healed_since_s=10.0) == []
    assert violated(life(op(20, None, KeepAlive(7)), seen), healed_since_s=10.0) == []


def test_members_with_different_data_are_found() -> None:
    one = HashSample(1, 1.0, 10, 5, 0xABCD)
    assert not hashes.check_hashes([one, one._replace(member=2), one._replace(revision=11, hash=1)])
    found = hashes.check_hashes([one, one._replace(member=2, hash=0xABCE)])
    assert [violation.invariant for violation in found] == ["members hold different data"]


def test_a_member_whose_state_regresses_is_a_violation() -> None:
    one = MemberSample(1, 1, 1.0, term=3, applied_index=100, revision=50, compact_revision=20)
    later = one._replace(time_s=2.0, applied_index=101)
    assert not hashes.check_monotone([one, later])
    for name in ("term", "applied_index", "revision", "compact_revision"):
        back = later._replace(**{name: getattr(one, name) - 1})
        assert len(hashes.check_monotone([one, back])) == 1
    restarted = one._replace(run=2, time_s=2.0, applied_index=90, revision=45)
    assert not hashes.check_monotone([one, restarted])
    assert hashes.check_monotone([one, restarted._replace(term=2)])
    assert not hashes.check_monotone([one, back._replace(member=2)])
