"""Implements `petcd console --read-only` by rejecting every method that can write.

Any method that is not known to be read-only counts as a write. In particular, every transaction is
rejected, even a transaction that only reads. Logging in is allowed, because it changes no visible
data.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from petcd.transport.grpc_status import PERMISSION_DENIED
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.codec import DecodeError
from petcd.wire.maintenance import AlarmAction, AlarmRequest

READING: Final = {
    "KV": {"Range"},
    "Watch": {"Watch"},
    "Lease": {"LeaseTimeToLive", "LeaseLeases"},
    "Cluster": {"MemberList"},
    "Maintenance": {"Status", "Hash", "HashKV", "Snapshot"},
    "Auth": {"Authenticate", "AuthStatus", "UserGet", "UserList", "RoleGet", "RoleList"},
    "Election": {"Leader", "Observe"},
    "Usage": {"Usage", "Top"},
    "Console": {"Children", "Search", "AuditLog", "Doctor", "Members"},
}
READ_ONLY_MESSAGE: Final = (
    "this console is read-only: to make changes, restart petcd console without --read-only"
)


def reading_only(router: Router) -> Router:
    """Return a copy of `router` in which the methods that can write fail with PERMISSION_DENIED."""
    front = Router()
    for method in router.methods():
        handler = method.handler
        if method.name == "Alarm":
            handler = partial(_list_alarms_only, handler)
        elif method.name not in READING.get(method.service.rpartition(".")[2], ()):
            handler = _reject if method.kind == UNARY else _reject_stream
        front.add(Method(method.path, method.kind, handler, method.max_message_bytes))
    return front


def _reject(call: Any, _: bytes) -> None:
    call.fail(PERMISSION_DENIED, READ_ONLY_MESSAGE)


def _reject_stream(call: Any) -> None:
    call.finish(PERMISSION_DENIED, READ_ONLY_MESSAGE)


def _list_alarms_only(handler: Any, call: Any, body: bytes) -> None:
    """Allow an Alarm request only if it lists alarms, not if it raises or clears an alarm."""
    try:
        is_reading = AlarmRequest.decode(body).action == AlarmAction.GET
    except DecodeError:
        is_reading = False
    (handler if is_reading else _reject)(call, body)
