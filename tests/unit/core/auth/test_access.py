"""What a request needs: a user reads [a, c), writes [b, d), and does both from x on."""

from collections.abc import Callable

import pytest

from petcd.core.auth import AccessRules, AuthStore, Identity
from petcd.core.auth import errors as e
from petcd.core.auth.identity import NOBODY
from petcd.storage.memory import MemoryBackend
from petcd.wire.auth import (
    AuthRoleGrantPermissionRequest,
    AuthUserAddRequest,
    Permission,
    PermissionType,
)
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)

READ, WRITE, BOTH = PermissionType.READ, PermissionType.WRITE, PermissionType.READWRITE
LEASES = {1: [], 2: [b"b"], 3: [b"b", b"a"], 4: [b"z"]}
GONE = 9


@pytest.fixture
def users() -> AuthStore:
    store = AuthStore(MemoryBackend(), str.encode)
    for name, role in (("root", "root"), ("ann", "some"), ("eve", "")):
        store.add_user(AuthUserAddRequest(name=name, hashedPassword="aGFzaA=="))
        if role:
            if role != "root":
                store.add_role(role)
            store.grant_role(name, role)
    for kind, key, end in ((READ, b"a", b"c"), (WRITE, b"b", b"d"), (BOTH, b"x", b"\0")):
        permission = Permission(permType=kind, key=key, range_end=end)
        store.grant_permission(AuthRoleGrantPermissionRequest(name="some", perm=permission))
    store.enable()
    return store


@pytest.fixture
def rules(users: AuthStore) -> AccessRules:

    def keys_from(lease_id: int, start: bytes, limit: int) -> list[bytes]:
        return sorted(key for key in LEASES.get(lease_id, ()) if key >= start)[:limit]

    return AccessRules(users, keys_from)


def read(key: bytes, end: bytes = b"") -> RequestOp:
    return RequestOp(request_range=RangeRequest(key=key, range_end=end))


def put(key: bytes, **more: object) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key, **more))


def delete(key: bytes, end: bytes = b"", prev_kv: bool = False) -> RequestOp:
    request = DeleteRangeRequest(key=key, range_end=end, prev_kv=prev_kv)
    return RequestOp(request_delete_range=request)


CASES = [
    (read(b"a"), True),
    (read(b"c"), False),
    (read(b"a", b"c"), True),
    (read(b"a", b"c\0"), False),
    (read(b"b", b"\0"), False),
    (read(b"\0", b"\0"), False),
    (read(b"x", b"\0"), True),
    (read(b"y", b"\0"), True),
    (read(b"b", b"a"), True),  # nothing, beside keys that may be read
    (read(b"d", b"c"), False),
    (put(b"b"), True),
    (put(b"c"), True),
    (put(b"a"), False),
    (put(b"b", prev_kv=True), True),
    (put(b"c", prev_kv=True), False),
    (put(b"c", ignore_value=True), True),  # as etcd: the value stays, and is not shown
    (put(b"b", lease=1), True),
    (put(b"b", lease=2), True),
    (put(b"b", lease=3), False),
    (put(b"b", lease=4), True),
    (put(b"b", lease=GONE), True),
    (put(b"a", lease=1), False),
    (delete(b"b"), True),
    (delete(b"b", b"d"), True),
    (delete(b"b", b"d", prev_kv=True), False),
    (delete(b"b", b"c", prev_kv=True), True),
    (delete(b"a", b"d"), False),
    (delete(b"b", b"\0"), False),
    (delete(b"x", b"\0", prev_kv=True), True),
    (RequestOp(), True),
]


def nested(operation: RequestOp) -> RequestOp:
    inner = RequestOp(request_txn=TxnRequest(failure=[put(b"c"), operation]))
    return RequestOp(request_txn=TxnRequest(success=[read(b"a"), inner]))


PLACES: dict[str, Callable[[RequestOp], TxnRequest]] = {
    "success": lambda operation: TxnRequest(success=[put(b"b"), operation]),
    "failure": lambda operation: TxnRequest(success=[put(b"b")], failure=[operation]),
    "nested": lambda operation: TxnRequest(success=[nested(operation)]),
    "nested in failure": lambda operation: TxnRequest(failure=[nested(operation)]),
}


def is_allowed(check: Callable[..., None], *arguments: object) -> bool:
    try:
        check(*arguments)
    except e.PermissionDenied:
        return False
    return True


def check_alone(rules: AccessRules, who: Identity, operation: RequestOp) -> None:
    if operation.request_range is not None:
        rules.check_range(who, operation.request_range.key, operation.request_range.range_end)
    elif operation.request_put is not None:
        asked = operation.request_put
        rules.check_put(who, asked.key, asked.lease, asked.prev_kv)
    elif operation.request_delete_range is not None:
        rules.check_delete(who, operation.request_delete_range)


@pytest.mark.parametrize(("operation", "allowed"), CASES)
def test_a_request_is_allowed_alone_as_anywhere_in_a_transaction(
    rules: AccessRules, users: AuthStore, operation: RequestOp, allowed: bool
) -> None:
    ann, root = (Identity(name, users.revision) for name in ("ann", "root"))
    assert is_allowed(check_alone, rules, ann, operation) == allowed
    assert is_allowed(check_alone, rules, root, operation)
    for place, within in PLACES.items():
        request = TxnRequest.decode(within(operation).encode())
        assert is_allowed(rules.check_txn, ann, request) == allowed, place
        assert is_allowed(rules.check_txn, root, request), place


@pytest.mark.parametrize(
    ("compare", "allowed"),
    [
        (Compare(key=b"a"), True),
        (Compare(key=b"c"), False),
        (Compare(key=b"a", range_end=b"c"), True),
        (Compare(key=b"a", range_end=b"\0"), False),
        (Compare(key=b"x", range_end=b"\0"), True),
    ],
)
def test_a_comparison_requires_read_permission(
    rules: AccessRules, users: AuthStore, compare: Compare, allowed: bool
) -> None:
    ann = Identity("ann", users.revision)
    within = RequestOp(request_txn=TxnRequest(compare=[compare]))
    assert is_allowed(rules.check_txn, ann, TxnRequest(compare=[compare])) == allowed
    assert is_allowed(rules.check_txn, ann, TxnRequest(success=[within])) == allowed


@pytest.mark.parametrize(
    ("lease_id", "allowed"), [(1, True), (2, True), (3, False), (4, True), (GONE, True)]
)
def test_revoking_a_lease_requires_write_permission_for_its_keys(
    rules: AccessRules, users: AuthStore, lease_id: int, allowed: bool
) -> None:
    assert is_allowed(rules.check_lease, Identity("ann", users.revision), lease_id) == allowed


def test_a_user_without_roles_is_denied_every_key_operation(
    rules: AccessRules, users: AuthStore
) -> None:
    eve = Identity("eve", users.revision)
    for operation, _ in CASES[:-1]:
        assert not is_allowed(check_alone, rules, eve, operation)


def test_an_anonymous_request_is_allowed_only_if_it_touches_no_key(rules: AccessRules) -> None:
    """etcd members apply such an entry. Clients are authenticated before the proposal."""
    rules.check_txn(NOBODY, TxnRequest())
    rules.check_lease(NOBODY, 1)
    for check in (
        lambda: rules.check_range(NOBODY, b"a"),
        lambda: rules.check_put(NOBODY, b"b", 0, False),
        lambda: rules.check_delete(NOBODY, DeleteRangeRequest(key=b"b")),
        lambda: rules.check_txn(NOBODY, TxnRequest(failure=[nested(read(b"a"))])),
        lambda: rules.check_lease(NOBODY, 2),
        lambda: rules.check_root(NOBODY),
    ):
        with pytest.raises(e.UserNameEmpty):
            check()


def test_an_old_auth_revision_is_accepted_only_for_root_on_leases_and_users(
    rules: AccessRules, users: AuthStore
) -> None:
    root, ann = Identity("root", users.revision), Identity("ann", users.revision)
    users.add_role("more")
    rules.check_root(root)
    rules.check_lease(root, 3)
    rules.check_lease(ann, 1)
    for who in (root, ann):
        with pytest.raises(e.OldRevision):
            rules.check_range(who, b"a")
        with pytest.raises(e.OldRevision):
            rules.check_put(who, b"b", 0, False)
    with pytest.raises(e.OldRevision):
        rules.check_lease(ann, 2)


def test_only_the_role_root_manages(rules: AccessRules, users: AuthStore) -> None:
    users.grant_role("ann", "root")
    rules.check_root(Identity("ann", users.revision))
    users.revoke_role("ann", "root")
    with pytest.raises(e.PermissionDenied):
        rules.check_root(Identity("ann", users.revision))
    with pytest.raises(e.UserNotFound):
        rules.check_root(Identity("bob", users.revision))


@pytest.mark.parametrize(("last", "allowed"), [(b"c", True), (b"d", False), (b"zz", True)])
def test_checking_a_lease_looks_at_one_key_per_granted_range(users, last, allowed) -> None:
    keys, starts = [*(b"b%04d" % number for number in range(1000)), last], []

    def keys_from(lease_id: int, start: bytes, limit: int) -> list[bytes]:
        starts.append(start)
        return [key for key in keys if key >= start][:limit]

    rules = AccessRules(users, keys_from)
    assert is_allowed(rules.check_lease, Identity("ann", users.revision), 1) == allowed
    assert len(starts) == 2
