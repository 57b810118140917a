"""Entries of the log while users and roles are on: whom they name decides what they may change."""

import pytest

from petcd.core.auth import errors as e
from petcd.core.lease import LeaseNotFound
from petcd.core.member.apply import (
    ALARM,
    COMPACTION,
    DELETE_RANGE,
    LEASE_CHECKPOINT,
    LEASE_GRANT,
    LEASE_REVOKE,
    PUT,
    TXN,
    V2,
)
from petcd.core.member.user_requests import (
    AUTH_DISABLE,
    AUTH_ENABLE,
    CHANGES,
    ROLE_ADD,
    ROLE_DELETE,
    ROLE_GRANT_PERMISSION,
    USER_ADD,
    USER_GRANT_ROLE,
)
from petcd.wire import auth as a
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import (
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseCheckpointRequest, LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.maintenance import AlarmRequest
from petcd.wire.v2request import Request


@pytest.fixture
def secured(rig):
    """root, and ann who may write a to c."""
    for name in ("root", "ann"):
        rig.request(USER_ADD, a.AuthUserAddRequest(name=name, hashedPassword="aGFzaA=="))
    rig.request(ROLE_ADD, a.AuthRoleAddRequest(name="writer"))
    permission = a.Permission(permType=a.PermissionType.WRITE, key=b"a", range_end=b"d")
    grant = a.AuthRoleGrantPermissionRequest(name="writer", perm=permission)
    rig.request(ROLE_GRANT_PERMISSION, grant)
    rig.request(USER_GRANT_ROLE, a.AuthUserGrantRoleRequest(user="ann", role="writer"))
    rig.request(LEASE_GRANT, LeaseGrantRequest(ID=5, TTL=60))
    rig.request(PUT, PutRequest(key=b"x", value=b"1", lease=5))
    assert isinstance(rig.request(AUTH_ENABLE, a.AuthEnableRequest()), e.RootRoleMissing)
    rig.request(USER_GRANT_ROLE, a.AuthUserGrantRoleRequest(user="root", role="root"))
    assert rig.request(AUTH_ENABLE, a.AuthEnableRequest()) is None
    return rig


INNER = TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"x"))])


@pytest.mark.parametrize(
    ("field", "request_", "refusal_of_ann"),
    [
        (PUT, PutRequest(key=b"a"), None),
        (PUT, PutRequest(key=b"x"), e.PermissionDenied),
        (PUT, PutRequest(key=b"a", prev_kv=True), e.PermissionDenied),
        (PUT, PutRequest(key=b"a", lease=5), e.PermissionDenied),
        (DELETE_RANGE, DeleteRangeRequest(key=b"a", range_end=b"c"), None),
        (DELETE_RANGE, DeleteRangeRequest(key=b"a", range_end=b"\0"), e.PermissionDenied),
        (TXN, TxnRequest(success=[RequestOp(request_put=PutRequest(key=b"a"))]), None),
        (TXN, TxnRequest(failure=[RequestOp(request_txn=INNER)]), e.PermissionDenied),
        (LEASE_REVOKE, LeaseRevokeRequest(ID=5), e.PermissionDenied),
        (LEASE_REVOKE, LeaseRevokeRequest(ID=6), LeaseNotFound),
        (V2, Request(Method="PUT", Path="/1/a", Val="v"), e.PermissionDenied),
        (USER_ADD, a.AuthUserAddRequest(name="b", hashedPassword=""), e.PermissionDenied),
        (AUTH_ENABLE, a.AuthEnableRequest(), e.PermissionDenied),
        (AUTH_DISABLE, a.AuthDisableRequest(), e.PermissionDenied),
    ],
)
def test_an_entry_changes_what_its_user_may_change(secured, field, request_, refusal_of_ann):
    before = secured.member.store.revision, secured.member.applier.users.revision
    outcome = secured.request(field, request_, user="ann")
    if refusal_of_ann is None:
        assert not isinstance(outcome, Exception)
        assert isinstance(secured.request(field, request_), e.UserNameEmpty)
    else:
        assert isinstance(outcome, refusal_of_ann)
        after = secured.member.store.revision, secured.member.applier.users.revision
        assert after == before
    outcome = secured.request(field, request_, user="root")
    assert not isinstance(outcome, e.AuthError)


@pytest.mark.parametrize("field", [*CHANGES, ROLE_DELETE])
def test_users_are_changed_by_root_alone(secured, field):
    secured.member.applier.users.revision += 1  # root's identity may be older
    for user, refusal in (("", e.UserNameEmpty), ("ann", e.PermissionDenied)):
        assert isinstance(secured.request(field, a.AuthRoleAddRequest(name=""), user), refusal)


@pytest.mark.parametrize(
    ("field", "request_"),
    [
        (LEASE_GRANT, LeaseGrantRequest(ID=9, TTL=60)),
        (COMPACTION, CompactionRequest(revision=2)),
        (ALARM, AlarmRequest()),
        (LEASE_CHECKPOINT, LeaseCheckpointRequest()),
        (TXN, TxnRequest()),
    ],
)
def test_what_touches_no_key_is_applied_whoever_sent_it(secured, field, request_):
    """As members of etcd do it: they must end with the same data."""
    assert not isinstance(secured.request(field, request_), Exception)


def test_what_was_allowed_before_users_changed_is_refused(secured):
    revision = secured.member.applier.users.revision
    secured.request(ROLE_ADD, a.AuthRoleAddRequest(name="more"), user="root")
    data = internal_request(900, PUT, PutRequest(key=b"a").encode(), "ann", revision)
    secured.member.propose([data])
    secured.settle()
    assert isinstance(secured.outcomes.pop(900), e.OldRevision)
    assert secured.member.store.get(b"a") is None


@pytest.mark.parametrize("committed", [True, False])
def test_a_restart_finds_users_on(secured, committed):
    secured.request(PUT, PutRequest(key=b"a", value=b"1"), user="ann")
    secured.restart(committed)
    assert secured.member.applier.users.enabled
    assert secured.member.store.get(b"a") is not None
    assert isinstance(secured.request(PUT, PutRequest(key=b"x"), user="ann"), e.PermissionDenied)
    assert secured.request(AUTH_DISABLE, a.AuthDisableRequest(), user="root") is None
    assert not isinstance(secured.request(PUT, PutRequest(key=b"x")), Exception)
    assert secured.member.store.range(RangeRequest(key=b"a", range_end=b"z")).count == 2


@pytest.mark.parametrize("name", ["n" * 600, "\udcfe\udc80", "\udcff"], ids=["long", "odd", "last"])
def test_names_that_members_of_etcd_let_in_are_kept(rig, name: str):
    """As in current etcd, only the list of roles omits names that start with the byte 0xff."""
    rig.request(USER_ADD, a.AuthUserAddRequest(name=name, hashedPassword="aGFzaA=="))
    rig.request(ROLE_ADD, a.AuthRoleAddRequest(name=name))
    rig.request(USER_GRANT_ROLE, a.AuthUserGrantRoleRequest(user=name, role=name))
    rig.restart(committed=True)
    users = rig.member.applier.users
    assert users.user_roles(name) == [name]
    assert users.user_names() == [name]
    assert users.role_names() == ([] if name == "\udcff" else [name])
    rig.request(ROLE_DELETE, a.AuthRoleDeleteRequest(role=name))
    assert users.user_roles(name) == []
    assert rig.request(PUT, PutRequest(key=b"x"), user=name) == 2
