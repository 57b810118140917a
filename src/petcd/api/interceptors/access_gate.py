"""Defines who may call each method while authentication is enabled.

    OPEN      any client, without credentials
    BY_KEY    users with permission for the request's keys; the handler checks this, and the member
              checks a write again when it applies the Raft entry
    USER      any authenticated user; if the call touches keys, the checks of BY_KEY also apply
    ROOT      users with the root role
    OPEN_3_7  any client if the member acts as etcd 3.7, and otherwise users with the root role
    BY_ALARM  any user may list alarms, but only root may change them
    IN_CALL   a streaming method, whose handler checks each request on the stream itself

TABLE assigns one of these access levels to each gRPC method. A call to any other method is denied.
TABLE matches etcd 3.5.33, with one stricter rule: etcd lets unauthenticated clients run
transactions that touch no key, and petcd does not.
"""

from collections.abc import Callable
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.callers import Check, allow_all
from petcd.core.auth.errors import PermissionDenied
from petcd.transport.http2.call import Call
from petcd.transport.router import Method
from petcd.wire.codec import DecodeError
from petcd.wire.maintenance import AlarmAction, AlarmRequest

OPEN, BY_KEY, USER, ROOT = "open", "by key", "user", "root"
OPEN_3_7, BY_ALARM, IN_CALL = "open in 3.7", "by alarm", "in call"

TABLE = {
    "etcdserverpb.KV": {
        **dict.fromkeys(("Range", "Put", "DeleteRange", "Txn"), BY_KEY),
        "Compact": ROOT,
        "RangeStream": IN_CALL,
    },
    "etcdserverpb.Watch": {"Watch": IN_CALL},
    "etcdserverpb.Lease": {
        **dict.fromkeys(("LeaseGrant", "LeaseRevoke", "LeaseTimeToLive", "LeaseLeases"), USER),
        "LeaseKeepAlive": IN_CALL,
    },
    "etcdserverpb.Cluster": {
        "MemberList": USER,
        **dict.fromkeys(("MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"), ROOT),
    },
    "etcdserverpb.Maintenance": {
        "Status": USER,
        "Alarm": BY_ALARM,
        **dict.fromkeys(("Hash", "HashKV", "Defragment", "MoveLeader", "Downgrade"), ROOT),
        "Snapshot": IN_CALL,
    },
    "etcdserverpb.Auth": {
        "Authenticate": OPEN,
        **dict.fromkeys(("UserGet", "RoleGet"), USER),  # users may read their own record and roles
        "AuthStatus": OPEN_3_7,
        **dict.fromkeys(("AuthEnable", "AuthDisable", "UserList", "RoleList"), ROOT),
        **dict.fromkeys(("UserAdd", "UserDelete", "UserChangePassword"), ROOT),
        **dict.fromkeys(("UserGrantRole", "UserRevokeRole", "RoleAdd", "RoleDelete"), ROOT),
        **dict.fromkeys(("RoleGrantPermission", "RoleRevokePermission"), ROOT),
    },
    "v3lockpb.Lock": dict.fromkeys(("Lock", "Unlock"), USER),
    "v3electionpb.Election": {
        **dict.fromkeys(("Campaign", "Proclaim", "Leader", "Resign"), USER),
        "Observe": IN_CALL,
    },
    "petcd.Usage": dict.fromkeys(("Usage", "Top"), USER),
    "grpc.health.v1.Health": {"Check": OPEN, "Watch": OPEN},
}

Handler = Callable[[Call, bytes], Any]


class AccessGate:
    """Wraps the handlers of unary methods with the checks in TABLE."""

    def __init__(self, host: Host) -> None:
        self._callers = host.callers
        self._membership = host.member.membership
        self._check_root = host.member.applier.access.check_root

    @property
    def checks_auth(self) -> bool:
        """Whether authentication is enabled, so that callers must be checked."""
        return self._callers.are_checked

    def guard(self, method: Method, handler: Handler) -> Handler:
        """Return the handler to use for `method` while authentication is enabled."""
        need = TABLE.get(method.service, {}).get(method.name)
        if need in (OPEN, BY_KEY):
            return handler
        admit = self._callers.admit

        def guarded(call: Call, body: bytes) -> None:
            if need == OPEN_3_7 and self._membership.etcd_version >= (3, 7):
                handler(call, body)
                return
            admit(
                call,
                self._check_for(need, body),
                lambda: handler(call, body),
                lambda rejection: call.fail(*status_of(rejection)),
            )

        return guarded

    def _check_for(self, need: str | None, body: bytes) -> Check:
        if need == USER or (need == BY_ALARM and not changes_alarms(body)):
            return allow_all
        return self._check_root if need in (ROOT, OPEN_3_7, BY_ALARM) else deny_all


def deny_all(who: object) -> None:
    """Deny every user. This is the check for methods that are not in TABLE."""
    raise PermissionDenied


def changes_alarms(body: bytes) -> bool:
    """Return whether an encoded AlarmRequest does anything other than list alarms."""
    try:
        return AlarmRequest.decode(body).action != AlarmAction.GET
    except DecodeError:
        return True
