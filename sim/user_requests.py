"""Converts between history records and the messages of the Auth service."""

from collections.abc import Callable
from typing import Any

from petcd.wire import auth as a
from sim.check import history as h
from sim.check.user_records import READ, READWRITE, WRITE, LoggedIn, LogIn, UserChange

_AUTH = b"/etcdserverpb.Auth/"
_ACCESS = {
    READ: a.PermissionType.READ,
    WRITE: a.PermissionType.WRITE,
    READWRITE: a.PermissionType.READWRITE,
}
# Errors with a definite outcome. Those in POINTLESS mean that there was nothing to change.
REFUSALS = {
    text: text.removeprefix("etcdserver: ")
    for text in (
        "etcdserver: permission denied",
        "etcdserver: revision of auth store is old",
        "etcdserver: user name is empty",
        "etcdserver: invalid auth token",
        "etcdserver: authentication is not enabled",
        "etcdserver: authentication failed, invalid user ID or password",
    )
}
POINTLESS = {
    text: text.removeprefix("etcdserver: ")
    for text in (
        "etcdserver: user name already exists",
        "etcdserver: user name not found",
        "etcdserver: role name already exists",
        "etcdserver: role name not found",
        "etcdserver: role is not granted to the user",
        "etcdserver: permission is not granted to the role",
    )
}
_Row = tuple[bytes, Callable[[UserChange], Any], type[Any]]


def _permission(change: UserChange) -> a.Permission:
    return a.Permission(permType=_ACCESS[change.access], key=change.key, range_end=change.end)


_CHANGES: dict[str, _Row] = {
    "enable": (b"AuthEnable", lambda c: a.AuthEnableRequest(), a.AuthEnableResponse),
    "disable": (b"AuthDisable", lambda c: a.AuthDisableRequest(), a.AuthDisableResponse),
    "add user": (
        b"UserAdd",
        lambda c: a.AuthUserAddRequest(name=c.user, password=c.password),
        a.AuthUserAddResponse,
    ),
    "delete user": (
        b"UserDelete",
        lambda c: a.AuthUserDeleteRequest(name=c.user),
        a.AuthUserDeleteResponse,
    ),
    "password": (
        b"UserChangePassword",
        lambda c: a.AuthUserChangePasswordRequest(name=c.user, password=c.password),
        a.AuthUserChangePasswordResponse,
    ),
    "grant role": (
        b"UserGrantRole",
        lambda c: a.AuthUserGrantRoleRequest(user=c.user, role=c.role),
        a.AuthUserGrantRoleResponse,
    ),
    "revoke role": (
        b"UserRevokeRole",
        lambda c: a.AuthUserRevokeRoleRequest(name=c.user, role=c.role),
        a.AuthUserRevokeRoleResponse,
    ),
    "add role": (b"RoleAdd", lambda c: a.AuthRoleAddRequest(name=c.role), a.AuthRoleAddResponse),
    "delete role": (
        b"RoleDelete",
        lambda c: a.AuthRoleDeleteRequest(role=c.role),
        a.AuthRoleDeleteResponse,
    ),
    "grant": (
        b"RoleGrantPermission",
        lambda c: a.AuthRoleGrantPermissionRequest(name=c.role, perm=_permission(c)),
        a.AuthRoleGrantPermissionResponse,
    ),
    "revoke": (
        b"RoleRevokePermission",
        lambda c: a.AuthRoleRevokePermissionRequest(role=c.role, key=c.key, range_end=c.end),
        a.AuthRoleRevokePermissionResponse,
    ),
}


def encoded(request: LogIn | UserChange) -> tuple[bytes, bytes]:
    """(path of the method, body of the request message)."""
    if isinstance(request, LogIn):
        body = a.AuthenticateRequest(name=request.user, password=request.password).encode()
        return _AUTH + b"Authenticate", body
    method, message_of, _ = _CHANGES[request.what]
    return _AUTH + method, message_of(request).encode()


def answer(request: LogIn | UserChange, body: bytes) -> tuple[Any, int]:
    """(response, the header's revision)."""
    if isinstance(request, LogIn):
        login = a.AuthenticateResponse.decode(body)
        assert login.header is not None
        return LoggedIn(login.token), login.header.revision
    message = _CHANGES[request.what][2].decode(body)
    return h.Done(), message.header.revision
