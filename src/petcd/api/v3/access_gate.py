"""Which methods are open to whom while authentication is on.

    OPEN      everybody, without a user
    BY_KEY    users with a right to the keys: the handler asks, and members when they apply it
    USER      every user; what else depends on keys is asked in the same way
    ROOT      users with the role root
    BY_ALARM  reading alarms is for every user, changing them for root
    IN_CALL   a stream: its handler asks for each request

A method that is not in the table is refused. The table is as etcd 3.5.33 has it, and stricter where
that lets clients without a user go on: they can begin transactions there that touch no key.
"""

from collections.abc import Callable
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.callers import Check, anybody
from petcd.auth.errors import PermissionDenied
from petcd.transport.http2.call import Call
from petcd.transport.router import Method
from petcd.wire.codec import DecodeError
from petcd.wire.maintenance import AlarmAction, AlarmRequest

OPEN, BY_KEY, USER, ROOT = "open", "by key", "user", "root"
BY_ALARM, IN_CALL = "by alarm", "in call"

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
        **dict.fromkeys(("UserGet", "RoleGet"), USER),  # users see themselves and their roles
        **dict.fromkeys(("AuthEnable", "AuthDisable", "AuthStatus", "UserList", "RoleList"), ROOT),
        **dict.fromkeys(("UserAdd", "UserDelete", "UserChangePassword"), ROOT),
        **dict.fromkeys(("UserGrantRole", "UserRevokeRole", "RoleAdd", "RoleDelete"), ROOT),
        **dict.fromkeys(("RoleGrantPermission", "RoleRevokePermission"), ROOT),
    },
    "v3lockpb.Lock": dict.fromkeys(("Lock", "Unlock"), USER),
    "v3electionpb.Election": {
        **dict.fromkeys(("Campaign", "Proclaim", "Leader", "Resign"), USER),
        "Observe": IN_CALL,
    },
    "grpc.health.v1.Health": {"Check": OPEN, "Watch": OPEN},
}

Handler = Callable[[Call, bytes], Any]


class AccessGate:
    """Puts the table's checks before the handlers of unary methods."""

    def __init__(self, host: Host) -> None:
        self._callers = host.callers
        self._check_root = host.member.applier.access.check_root

    @property
    def is_closed(self) -> bool:
        """Whether callers are checked at all."""
        return self._callers.are_checked

    def guard(self, method: Method, handler: Handler) -> Handler:
        """The handler for while it is closed."""
        need = TABLE.get(method.service, {}).get(method.name)
        if need in (OPEN, BY_KEY):
            return handler
        admit = self._callers.admit

        def guarded(call: Call, body: bytes) -> None:
            admit(
                call,
                self._check_for(need, body),
                lambda: handler(call, body),
                lambda refusal: call.fail(*status_of(refusal)),
            )

        return guarded

    def _check_for(self, need: str | None, body: bytes) -> Check:
        if need == USER or (need == BY_ALARM and not changes_alarms(body)):
            return anybody
        return self._check_root if need in (ROOT, BY_ALARM) else nobody


def nobody(who: object) -> None:
    """The check for methods that the table does not know."""
    raise PermissionDenied


def changes_alarms(body: bytes) -> bool:
    """Whether an AlarmRequest asks for more than to be shown alarms."""
    try:
        return AlarmRequest.decode(body).action != AlarmAction.GET
    except DecodeError:
        return True
