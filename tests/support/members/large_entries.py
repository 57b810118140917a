"""Raft entries of every kind that takes many steps to apply, each with the state that it needs."""

from collections.abc import Callable, Iterator

from petcd.core.auth import AuthStore
from petcd.core.cluster import Membership
from petcd.core.lease import Lessor
from petcd.core.member import apply, user_requests
from petcd.core.member.alarms import AlarmStore
from petcd.core.member.apply import Applier
from petcd.core.member.quota import Quota
from petcd.core.mvcc.store import Store
from petcd.core.mvcc.txn_response import TxnResult
from petcd.storage.memory import MemoryBackend
from petcd.wire.auth import AuthRoleDeleteRequest, AuthUserAddRequest
from petcd.wire.codec import Message
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseRevokeRequest
from petcd.wire.v2request import Request

COUNT = 1_500
KEYS = [b"/d/%04d" % number for number in range(COUNT)]
NOW_NS = 1_700_000_000 * 10**9

Entry = tuple[int, Message]


def revocation(applier: Applier) -> Entry:
    applier.lessor.grant(1, 60, 0.0)
    for key in KEYS:
        applier.store.put(key, b"", 1)
    return apply.LEASE_REVOKE, LeaseRevokeRequest(ID=1)


def transaction(applier: Applier) -> Entry:
    revocation(applier)
    ops = [RequestOp(request_put=PutRequest(key=key, ignore_value=True)) for key in KEYS]
    ops.insert(1, RequestOp(request_range=RangeRequest(key=b"/", range_end=b"0")))
    ops.append(RequestOp(request_delete_range=DeleteRangeRequest(key=b"/", range_end=b"\0")))
    nested = [
        RequestOp(request_txn=TxnRequest(success=ops[n : n + 30])) for n in range(0, 1530, 30)
    ]
    compares = [Compare(key=key, version=1) for key in KEYS[:400]]
    return apply.TXN, TxnRequest(
        compare=[*compares, Compare(key=b"/", range_end=b"0", version=1)], success=nested
    )


def v2_directory_delete(applier: Applier) -> Entry:
    for key in KEYS[:400]:
        put = Request(Method="PUT", Path=f"/1{key.decode()}", Expiration=NOW_NS + 2, Time=NOW_NS)
        applier.v2.apply(put.encode(), 0.0)
    return apply.V2, Request(Method="DELETE", Path="/1/d", Recursive=True)


def v2_expiry(applier: Applier) -> Entry:
    """The directory /d expires with its children, and then the files of /e expire one by one."""
    v2_directory_delete(applier)
    for path in ("/1/d", *(f"/1/e/{number}" for number in range(230))):
        is_dir = path == "/1/d"
        put = Request(Method="PUT", Path=path, Dir=is_dir, PrevExist=is_dir, Expiration=NOW_NS + 1)
        applier.v2.apply(put.encode(), 0.0)
    return apply.V2, Request(Method="SYNC", Time=NOW_NS + 2)


def role_delete(applier: Applier) -> Entry:
    applier.users.add_role("role")
    for number in range(400):
        applier.users.add_user(AuthUserAddRequest(name=f"user{number}"))
        applier.users.grant_role(f"user{number}", "role")
    return user_requests.ROLE_DELETE, AuthRoleDeleteRequest(role="role")


ENTRIES: dict[str, Callable[[Applier], Entry]] = {
    "a revocation": revocation,
    "a nested transaction": transaction,
    "a recursive v2 delete": v2_directory_delete,
    "a v2 expiry": v2_expiry,
    "a role deletion": role_delete,
}


def entry_steps(name: str) -> Iterator[object]:
    """Prepare a member with authentication now, and return the steps that apply the entry."""
    backend = MemoryBackend()
    lessor, users = Lessor(backend=backend), AuthStore(backend, str.encode)
    applier = Applier(
        store=Store(backend, lessor),
        lessor=lessor,
        membership=Membership(backend=backend, cluster_id=1, local_id=1),
        alarms=AlarmStore(backend),
        quota=Quota(-1),
        backend=backend,
        users=users,
    )
    field, request = ENTRIES[name](applier)
    users.add_user(AuthUserAddRequest(name="root"))
    users.grant_role("root", "root")
    users.enable()
    backend.commit()
    applier.begin_batch(0.0)
    return _steps(applier, internal_request(1, field, request.encode(), *users.as_root()))


def _steps(applier: Applier, data: bytes) -> Iterator[object]:
    unfinished = applier.apply(data)[1]
    yield
    outcome = yield from unfinished.steps
    assert not isinstance(outcome, Exception), outcome
    if isinstance(outcome, TxnResult):
        yield from applier.store.txn_response_steps(outcome, applier.store.pin(outcome.oldest_read))
