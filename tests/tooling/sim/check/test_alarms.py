"""The checker of the NOSPACE alarm: which writes may be rejected."""

import pytest

from sim.check import alarms
from sim.check import history as h
from sim.check.alarms import EXCESS_BYTES_MAX, AlarmRecord
from sim.check.checkers import check_history
from sim.check.invariants import InvariantViolation

pytestmark = pytest.mark.slow

QUOTA = 1000
PUT = h.Put(b"k", b"v")


def op(
    call_s: float, return_s: float, request: object, response: object, revision: int = 0
) -> h.Operation:
    return h.Operation(1, 1, 1, call_s, request, return_s, response, revision)


def refused(call_s: float, return_s: float, request: object = PUT) -> h.Operation:
    return op(call_s, return_s, request, h.Refused(h.NO_SPACE))


def put_at(call_s: float, return_s: float, revision: int) -> h.Operation:
    return op(call_s, return_s, PUT, h.PutResponse(), revision)


def test_members_have_the_same_alarms_at_the_same_applied_index() -> None:
    record = AlarmRecord(QUOTA)
    record.observe(1, 5, 3, (7,), 10)
    record.observe(2, 5, 3, (7,), 900)
    with pytest.raises(InvariantViolation, match="members differ at one applied index"):
        record.observe(3, 5, 3, (), 10)
    with pytest.raises(InvariantViolation, match="members differ at one applied index"):
        record.observe(3, 5, 4, (7,), 10)


def test_a_backend_stays_near_its_quota() -> None:
    record = AlarmRecord(QUOTA)
    record.observe(1, 5, 3, (), 2 * QUOTA + EXCESS_BYTES_MAX)
    with pytest.raises(InvariantViolation, match="a backend grew beyond its quota"):
        record.observe(1, 6, 4, (), 2 * QUOTA + EXCESS_BYTES_MAX + 1)


def test_nothing_is_put_while_the_alarm_is_raised() -> None:
    record = AlarmRecord(QUOTA)
    for applied, revision, raised in (
        (1, 1, ()),
        (2, 2, (7,)),
        (4, 4, (7,)),
        (5, 4, ()),
        (6, 5, ()),
    ):
        record.observe(1, applied, revision, raised, 0)
    put = h.Event("put", h.KeyValue(b"k", b"v", 3, 3, 1))
    delete = h.Event("delete", h.KeyValue(b"k", b"", 0, 3, 0))
    assert record.raised() == [(2, 4)]
    assert alarms.check([], {2: [put], 3: [delete], 5: [put]}, record) == []
    (found,) = alarms.check([], {3: [put]}, record)
    assert found.invariant == "a write during a NOSPACE alarm"


def test_a_gap_between_the_alarms_of_different_members_is_allowed() -> None:
    record = AlarmRecord(QUOTA)
    for applied, revision, raised in ((2, 2, (7,)), (3, 3, (7, 8)), (5, 4, (8,)), (9, 7, (7,))):
        record.observe(1, applied, revision, raised, 0)
    assert record.raised() == [(2, 4), (7, 7)]


def test_a_write_of_unknown_outcome_was_not_done_while_the_alarm_was_raised() -> None:
    """No client saw revisions 3 and 5. The put created one, and a lease expiry the other."""
    history = h.History()
    for call_s, request, response, revision in (
        (0.0, h.Put(b"a", b"1", lease=9), h.PutResponse(), 2),
        (0.3, PUT, None, 0),
        (1.0, h.Put(b"b", b"2"), h.PutResponse(), 4),
        (3.0, h.Put(b"c", b"3"), h.PutResponse(), 6),
        (4.0, h.Range(b"a"), h.RangeResponse((), 0), 6),
    ):
        return_s = None if response is None else call_s + 0.1
        history.operations.append(
            h.Operation(1, 1, 1, call_s, request, return_s, response, revision)
        )
    for first, last in ((2, 3), (4, 5)):
        record = AlarmRecord(QUOTA)
        record.observe(1, 5, first, (7,), 0)
        record.observe(1, 6, last, (7,), 0)
        assert check_history(history, alarm_record=record).violations == []
    record.observe(1, 4, 2, (7,), 0)
    violated = [each.invariant for each in check_history(history, alarm_record=record).violations]
    assert violated == ["a write during a NOSPACE alarm"]


def test_a_quota_error_for_a_request_that_frees_space_is_a_violation() -> None:
    record = AlarmRecord(QUOTA)
    txn = h.Txn((), (h.Delete(b"k"),), (PUT,))
    assert (
        alarms.check([refused(1, 2), refused(1, 2, txn), refused(1, 2, h.Grant(0, 5))], {}, record)
        == []
    )
    for request in (h.Delete(b"k"), h.Compact(3), h.Revoke(4), h.Txn((), (h.Delete(b"k"),))):
        (found,) = alarms.check([refused(1, 2, request)], {}, record)
        assert found.invariant == "NOSPACE for a request that needs no space"


def test_a_quota_error_without_a_quota_is_a_violation() -> None:
    (found,) = alarms.check([refused(1, 2)], {}, None)
    assert found.invariant == "NOSPACE without a quota"


def test_a_rejected_write_must_not_be_applied() -> None:
    def violations(next_revision: int) -> list[h.Violation]:
        history, record = h.History(), AlarmRecord(QUOTA)
        history.operations += [put_at(0, 1, 2), refused(2, 3), put_at(5, 6, next_revision)]
        return check_history(history, alarm_record=record).violations

    assert not violations(3) and violations(4)
