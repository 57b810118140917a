"""The permission checker: what it allows at which time, and what it reports."""

import pytest

from sim.check import history as h
from sim.check.invariants import InvariantViolation
from sim.check.permissions import check
from sim.check.user_model import NO_USERS, Need, Users, needs_of
from sim.check.user_record import Moment, UsersRecord
from sim.check.user_records import READ, READWRITE, WRITE, UserChange

pytestmark = pytest.mark.slow

ANN, STRANGER, ROOT = 1, 2, 3
HOLDS_A = Users(True, {"ann": frozenset({"r"})}, {"r": {(b"a", b"b"): READWRITE}})
HOLDS_NOTHING = HOLDS_A._replace(ranges_of={"r": {}})
GRANT = UserChange("grant", "", "r", b"a", b"b", READWRITE)
REVOKE = UserChange("revoke", "", "r", b"a", b"b")


def record_of(*moments: Moment) -> UsersRecord:
    """Member 1 had each of these as soon as it began."""
    record = UsersRecord()
    record.user_of = {ANN: "ann", STRANGER: "", ROOT: "root"}
    for revision, moment in enumerate(moments, 2):
        record._moments[revision, True] = moment
        record._seen[1].append((moment.began_s, (revision, True)))
    return record


def taken_away() -> UsersRecord:
    """Ann's permission is revoked at 5 s, at revision 10."""
    return record_of(Moment(1, 0.0, HOLDS_A), Moment(10, 5.0, HOLDS_NOTHING))


def done(client: int, call_s: float, request: object, response: object, revision: int):
    return h.Operation(client, 1, 1, call_s, request, call_s + 0.1, response, revision)


def put_event(revision: int, client: int = ANN, key: bytes = b"a") -> h.Event:
    return h.Event("put", h.KeyValue(key, b"%d-1" % client, revision, revision, 1))


def violated(operations=(), watchers=(), changes=None, record=None) -> list[str]:
    """The violations, excluding those about the setup requests."""
    found = check(operations, watchers, changes, record or taken_away())
    return [
        each.invariant
        for each in found
        if each.invariant != "an auth change differs from its request"
    ]


def test_adjacent_permissions_combine_but_gaps_are_denied() -> None:
    ranges = {(b"a", b"c"): READ, (b"c", b""): READWRITE, (b"c\0", b"\0"): READ}
    users = Users(True, {"ann": frozenset({"r"}), "root": frozenset({"root"})}, {"r": ranges})
    assert users.allow("ann", [Need(READ, b"b", b"\0")])
    assert not users.allow("ann", [Need(READ, b"a", b"\0"), Need(WRITE, b"b")])
    assert not users.allow("ann", [Need(READ, b"A", b"b")])
    assert users.allow("root", [Need(WRITE, b"x")])
    assert not users.allow("", [])
    assert users._replace(is_on=False).allow("", [Need(WRITE, b"x")])


def test_nested_requests_previous_pairs_and_leases_require_permissions() -> None:
    inner = h.Txn((h.Compare(b"c", "version", "equal", 0),), (), (h.Delete(b"d", b"e", True),))
    request = h.Txn((), (h.Put(b"a", b"", 7, prev_kv=True), inner))
    assert set(needs_of(request, lambda lease: [b"of %d" % lease])) == {
        Need(WRITE, b"a"),
        Need(READ, b"a"),
        Need(WRITE, b"of 7"),
        Need(READ, b"c"),
        Need(WRITE, b"d", b"e"),
        Need(READ, b"d", b"e"),
    }


def test_a_write_is_checked_against_the_permissions_at_its_revision() -> None:
    put = done(ANN, 4.9, h.Put(b"a", b"1-1"), h.PutResponse(), 10)
    assert violated([put], changes={10: [put_event(10)]}) == []
    assert "a write without permission" in violated(changes={11: [put_event(11)]})


def test_revoking_a_lease_requires_permission_for_its_keys() -> None:
    hung = h.Event("put", h.KeyValue(b"x", b"3-1", 2, 2, 1, 7))
    gone = h.Event("delete", h.KeyValue(b"x", b"", 0, 3, 0))
    revoke = done(ANN, 1.0, h.Revoke(7), h.Done(), 3)
    roles = {**HOLDS_A.roles_of, "root": frozenset({"root"})}
    record = record_of(Moment(1, 0.0, HOLDS_A._replace(roles_of=roles)))
    found = violated([revoke], changes={2: [hung], 3: [gone]}, record=record)
    assert found == ["a write without permission"]
    by_root = done(ROOT, 0.5, h.Delete(b"x"), h.DeleteResponse(1), 3)
    unanswered = h.Operation(ROOT, 1, 1, 0.5, h.Delete(b"x"))
    for other in (by_root, unanswered):
        assert violated([other, revoke], changes={2: [hung], 3: [gone]}, record=record) == []


def test_a_read_is_checked_against_the_permissions_of_its_time() -> None:
    answer = h.RangeResponse((), 0)
    assert violated([done(ANN, 4.9, h.Range(b"a"), answer, 10)]) == []
    stale = h.Range(b"a", serializable=True)
    assert violated([done(ANN, 6.0, stale, answer, 10)]) == []
    assert violated([done(ANN, 6.0, h.Range(b"a"), answer, 10)]) == ["a read without permission"]
    assert violated([done(ANN, 6.0, stale, answer, 11)]) == ["a read without permission"]


def test_unauthorized_lease_and_alarm_requests_are_violations() -> None:
    grant = done(STRANGER, 1.0, h.Grant(0, 5), h.LeaseResponse(1, 5), 2)
    disarm = done(ANN, 1.0, h.Disarm(1), h.AlarmsResponse(()), 2)
    assert violated([grant, disarm]) == ["a request without permission"] * 2


def test_denying_a_permitted_request_is_a_violation() -> None:
    refused = h.Refused(h.DENIED)
    assert violated([done(ANN, 1.0, h.Range(b"a"), refused, 0)]) == [
        "a permitted request was denied"
    ]
    assert violated([done(ANN, 4.95, h.Range(b"a"), refused, 0)]) == []


@pytest.mark.parametrize(
    ("created_s", "revision", "is_allowed"), [(1.0, 10, True), (1.0, 11, False), (7.0, 10, False)]
)
def test_a_slow_client_may_receive_the_responses_that_were_queued_with_permission(
    created_s: float, revision: int, is_allowed: bool
) -> None:
    watcher = h.Watcher(1, ANN, 1, 1, h.Watch(b"a"))
    watcher.messages = [
        h.Message("created", created_s, 1, (), sent_s=created_s),
        h.Message("events", 9.0, revision, (put_event(10),), sent_s=9.0),
    ]
    assert (violated([], watchers=[watcher]) == []) == is_allowed


@pytest.mark.parametrize(
    ("sent_s", "found"), [(5.9, []), (6.1, ["a watch outlived its permission"])]
)
def test_a_watch_may_continue_for_a_second_after_losing_permission(
    sent_s: float, found: list[str]
) -> None:
    watcher = h.Watcher(1, ANN, 1, 1, h.Watch(b"a"))
    watcher.messages = [h.Message("events", 9.0, 11, (put_event(11),), sent_s=sent_s)]
    assert violated(watchers=[watcher]) == found


def test_users_change_as_they_were_asked_to() -> None:
    record = UsersRecord()
    record.user_of = {ROOT: "root"}
    role = UserChange("add role", role="r")
    record._moments[2, False] = Moment(1, 1.0, NO_USERS.after(role))
    add = done(ROOT, 0.95, role, h.Done(), 1)
    grant = done(ROOT, 2.0, GRANT, h.Done(), 1)
    assert check([add], (), None, record) == []
    assert [each.invariant for each in check([], (), None, record)] == [
        "an auth change differs from its request"
    ]
    assert [each.invariant for each in check([add, grant], (), None, record)] == [
        "a change of users was lost"
    ]


def test_concurrent_requests_explain_equal_changes_in_either_order() -> None:
    record = UsersRecord()
    record.user_of = {ROOT: "root"}
    for revision, began_s in enumerate((0.0, 2.0, 4.0), 1):
        record._moments[revision, False] = Moment(1, began_s, HOLDS_A._replace(is_on=False))
    slow = h.Operation(ROOT, 1, 1, 1.0, GRANT, 5.0, h.Done(), 1)
    fast = done(ROOT, 1.95, GRANT, h.Done(), 1)
    assert check([slow, fast], (), None, record) == []
    assert check([slow], (), None, record)
    assert check([fast, fast], (), None, record)


def test_a_revoked_permission_is_removed_from_the_model() -> None:
    granted = HOLDS_NOTHING.after(GRANT)
    assert granted == HOLDS_A
    assert granted.after(REVOKE) == HOLDS_NOTHING
    assert HOLDS_NOTHING.after(REVOKE) is None


def test_a_change_is_dated_by_the_first_member_to_apply_it_in_any_report_order() -> None:
    class Store:
        revision, enabled = 2, True
        user_names = role_names = lambda self: []

    record = UsersRecord()
    record.changed(1, 1.2, Store(), 5)  # it is held up until then
    record.changed(2, 1.1, Store(), 5)
    assert [moment.began_s for moment in record.moments()] == [0.0, 1.1]


def test_members_must_agree_on_users() -> None:
    class Store:
        revision, enabled = 2, False

        def __init__(self, *names: str) -> None:
            self._names = names

        def user_names(self) -> list[str]:
            return list(self._names)

        def user_roles(self, name: str) -> list[str]:
            return []

        def role_names(self) -> list[str]:
            return []

    record = UsersRecord()
    record.changed(1, 1.0, Store("ann"), 5)
    record.changed(2, 1.1, Store("ann"), 5)
    with pytest.raises(InvariantViolation, match="members have different users"):
        record.changed(3, 1.2, Store("ann"), 6)
    with pytest.raises(InvariantViolation, match="members have different users"):
        record.observe(3, 1.2, Store("bob"))
