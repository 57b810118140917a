"""Random requests of several users whose permissions change meanwhile.

`Needs` lists the permissions that a request requires, for servers that do not check all of them.
etcd 3.5.1 does not check operations nested in a transaction, the other keys of a lease that a put
attaches to, or open-ended watches.
"""

import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from petcd.wire import auth as a
from petcd.wire.kv import (
    CompactionRequest,
    DeleteRangeRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import (
    LeaseKeepAliveRequest,
    LeaseKeepAliveResponse,
    LeaseLeasesRequest,
    LeaseTimeToLiveRequest,
)
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from tests.support.comparison.random_histories import RANGE_ENDS, History, Step

ROOT, NOBODY = "root", ""
USERS = ("ann", "bob", "eve")
PASSWORD = "pw"
# One range for each key of a role: where two begin alike, Go's sort decides which of them is
# compared, and that depends on the version of Go that built the etcd.
ROLES = {
    "r1": {b"\0": b"\0", b"a": b"b", b"a/1": b"", b"b": b"c", b"c": b"\0"},
    "r2": {b"\0": b"", b"a": b"", b"a/": b"a0", b"b": b"\0", b"\xff": b""},
    "r3": {b"a": b"a/2", b"ab": b"", b"b": b"c", b"c": b"\xff", b"z": b"\0"},
}
NO_RANGES = ((b"b", b"a"), (b"a", b"a"), (b"", b"b"), (b"", b""))
AUTH = "/etcdserverpb.Auth/"
KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive"
WATCH = "/etcdserverpb.Watch/Watch"


@dataclass
class Needs:
    """What a user must be allowed for a request: ranges to read and to write, and whether it has to
    be root."""

    read: list[tuple[bytes, bytes]] = field(default_factory=list)
    write: list[tuple[bytes, bytes]] = field(default_factory=list)
    root: bool = False


KeysOfLease = Callable[[int], Iterable[bytes]]


def unasked(step: Step, keys_of_lease: KeysOfLease, leases: Iterable[int]) -> Needs | None:
    """The needs of a request that etcd 3.5.1 serves without checking them all, else None."""
    request, needs = step.request, Needs()
    match request:
        case TxnRequest() if _has_more_than_it_shows(request):
            _add_txn(needs, request, keys_of_lease)
        case CompactionRequest():
            needs.root = True
        case LeaseTimeToLiveRequest(keys=True):
            needs.read = [(key, b"") for key in keys_of_lease(request.ID)]
        case LeaseLeasesRequest():
            needs.read = [(key, b"") for lease in leases for key in keys_of_lease(lease)]
        case LeaseKeepAliveRequest():
            needs.write = [(key, b"") for key in keys_of_lease(request.ID)]
        case WatchRequest(create_request=WatchCreateRequest() as create):
            needs.read = [(create.key or b"\0", create.range_end)]
        case _:
            return None
    return needs


def _has_more_than_it_shows(request: TxnRequest) -> bool:
    for operation in (*request.success, *request.failure):
        put = operation.request_put
        if operation.request_txn is not None or (put is not None and (put.lease or put.prev_kv)):
            return True
    return False


def _add_txn(needs: Needs, request: TxnRequest, keys_of_lease: KeysOfLease) -> None:
    needs.read += [(compare.key, compare.range_end) for compare in request.compare]
    for operation in (*request.success, *request.failure):
        if operation.request_txn is not None:
            _add_txn(needs, operation.request_txn, keys_of_lease)
        elif operation.request_range is not None:
            needs.read.append((operation.request_range.key, operation.request_range.range_end))
        elif operation.request_delete_range is not None:
            delete = operation.request_delete_range
            needs.write.append((delete.key, delete.range_end))
            if delete.prev_kv:
                needs.read.append((delete.key, delete.range_end))
        elif operation.request_put is not None:
            put = operation.request_put
            needs.write += [(put.key, b""), *((key, b"") for key in keys_of_lease(put.lease))]
            if put.prev_kv:
                needs.read.append((put.key, b""))


def question(needs: Needs) -> TxnRequest:
    """A no-op transaction that every etcd denies if it denies any of the ranges."""
    asked = [
        RequestOp(request_range=RangeRequest(key=key, range_end=end)) for key, end in needs.read
    ]
    asked += [
        RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=end))
        for key, end in needs.write
    ]
    distinct = {repr(one): one for one in asked if _key_of(one)}
    return TxnRequest(failure=list(distinct.values()))


def _key_of(operation: RequestOp) -> bytes:
    request = operation.request_range or operation.request_delete_range
    assert request is not None
    return request.key


class AccessHistory(History):
    """Draws who asks, too; and every fifth request changes or shows users and roles."""

    def __init__(self, chance: random.Random, users_are_on: bool = True) -> None:
        super().__init__(chance)
        self.users_are_on = users_are_on

    def step(self) -> Step:
        if not self.users_are_on:
            return self.change()._replace(who=NOBODY)
        if self.odds(0.2):
            who = ROOT if self.odds(0.8) else self.chance.choice(USERS)
            return (self.change() if self.odds(0.7) else self.look())._replace(who=who)
        (who,) = self.chance.choices((ROOT, *USERS, NOBODY), (20, 30, 30, 15, 5))
        if self.odds(0.04):
            return self.watch()._replace(who=who)
        if self.odds(0.02):
            request = LeaseKeepAliveRequest(ID=self.a_lease())
            return Step(KEEP_ALIVE, request, LeaseKeepAliveResponse, who)
        return super().step()._replace(who=who)

    def watch(self) -> Step:
        create = WatchCreateRequest(key=self.a_key(), range_end=self.chance.choice(RANGE_ENDS))
        return Step(WATCH, WatchRequest(create_request=create), WatchResponse)

    def a_permission(self, role: str) -> a.Permission:
        key, end = self.chance.choice(list(ROLES.get(role, ROLES["r1"]).items()))
        if self.odds(0.05):
            key, end = self.chance.choice(NO_RANGES)
        return a.Permission(permType=self.chance.choice((0, 1, 2, 2)), key=key, range_end=end)

    def change(self) -> Step:
        user = self.chance.choice((*USERS, *USERS, *USERS, ROOT, ""))
        role = self.chance.choice((*ROLES, *ROLES, *ROLES, ""))
        permission = self.a_permission(role)
        changes = {
            "UserAdd": a.AuthUserAddRequest(name=user, password=PASSWORD),
            "UserDelete": a.AuthUserDeleteRequest(name=user),
            "UserChangePassword": a.AuthUserChangePasswordRequest(name=user, password=PASSWORD),
            "UserGrantRole": a.AuthUserGrantRoleRequest(user=user, role=role),
            "UserRevokeRole": a.AuthUserRevokeRoleRequest(name=user, role=role),
            "RoleAdd": a.AuthRoleAddRequest(name=role),
            "RoleDelete": a.AuthRoleDeleteRequest(role=role),
            "RoleGrantPermission": a.AuthRoleGrantPermissionRequest(name=role, perm=permission),
            "RoleRevokePermission": a.AuthRoleRevokePermissionRequest(
                role=role, key=permission.key, range_end=permission.range_end
            ),
        }
        (name,) = self.chance.choices(list(changes), (6, 1, 1, 8, 3, 5, 1, 12, 6))
        if name in ("UserGrantRole", "UserRevokeRole") and self.odds(0.1):
            changes[name].role = ROOT
        return auth_step(name, changes[name])

    def look(self) -> Step:
        user, role = self.chance.choice((*USERS, ROOT)), self.chance.choice((*ROLES, ROOT))
        looks = {
            "AuthStatus": a.AuthStatusRequest(),
            "UserList": a.AuthUserListRequest(),
            "RoleList": a.AuthRoleListRequest(),
            "UserGet": a.AuthUserGetRequest(name=user),
            "RoleGet": a.AuthRoleGetRequest(role=role),
        }
        (name,) = self.chance.choices(list(looks), (1, 1, 1, 3, 6))
        return auth_step(name, looks[name])


def auth_step(name: str, request) -> Step:
    """A request of the Auth service."""
    prefix = "" if name.startswith("Auth") else "Auth"
    return Step(AUTH + name, request, getattr(a, f"{prefix}{name}Response"))
