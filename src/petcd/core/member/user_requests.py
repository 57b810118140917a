"""Handlers for the Raft entries that change users and roles.

The constants are field numbers of InternalRaftRequest. The read-only requests (fields 1013, 1102,
1106, 1107 and 1202), which etcd also writes to the log, have no handler. They change nothing, and
only the member that proposed them needs their result. The applier itself handles ROLE_DELETE, which
takes several steps.
"""

from collections.abc import Callable

from petcd.core.auth import AuthStore
from petcd.wire import auth as a
from petcd.wire.codec import Message

AUTH_ENABLE = 1000
AUTH_DISABLE = 1011
AUTHENTICATE = 1012
USER_ADD = 1100
USER_DELETE = 1101
USER_CHANGE_PASSWORD = 1103
USER_GRANT_ROLE = 1104
USER_REVOKE_ROLE = 1105
ROLE_ADD = 1200
ROLE_DELETE = 1201
ROLE_GRANT_PERMISSION = 1203
ROLE_REVOKE_PERMISSION = 1204
# The message types of the requests that have fields.
REQUEST_TYPES: dict[int, type[Message]] = {
    USER_ADD: a.AuthUserAddRequest,
    USER_DELETE: a.AuthUserDeleteRequest,
    USER_CHANGE_PASSWORD: a.AuthUserChangePasswordRequest,
    USER_GRANT_ROLE: a.AuthUserGrantRoleRequest,
    USER_REVOKE_ROLE: a.AuthUserRevokeRoleRequest,
    ROLE_ADD: a.AuthRoleAddRequest,
    ROLE_DELETE: a.AuthRoleDeleteRequest,
    ROLE_GRANT_PERMISSION: a.AuthRoleGrantPermissionRequest,
    ROLE_REVOKE_PERMISSION: a.AuthRoleRevokePermissionRequest,
}
Change = Callable[[AuthStore, bytes], None]


def _grant_role(users: AuthStore, body: bytes) -> None:
    request = a.AuthUserGrantRoleRequest.decode(body)
    users.grant_role(request.user, request.role)


def _revoke_role(users: AuthStore, body: bytes) -> None:
    request = a.AuthUserRevokeRoleRequest.decode(body)
    users.revoke_role(request.name, request.role)


def _change_password(users: AuthStore, body: bytes) -> None:
    users.change_password(a.AuthUserChangePasswordRequest.decode(body))


def _grant_permission(users: AuthStore, body: bytes) -> None:
    users.grant_permission(a.AuthRoleGrantPermissionRequest.decode(body))


def _revoke_permission(users: AuthStore, body: bytes) -> None:
    users.revoke_permission(a.AuthRoleRevokePermissionRequest.decode(body))


CHANGES: dict[int, Change] = {
    AUTH_ENABLE: lambda users, body: users.enable(),
    AUTH_DISABLE: lambda users, body: users.disable(),
    USER_ADD: lambda users, body: users.add_user(a.AuthUserAddRequest.decode(body)),
    USER_DELETE: lambda users, body: users.delete_user(a.AuthUserDeleteRequest.decode(body).name),
    USER_CHANGE_PASSWORD: _change_password,
    USER_GRANT_ROLE: _grant_role,
    USER_REVOKE_ROLE: _revoke_role,
    ROLE_ADD: lambda users, body: users.add_role(a.AuthRoleAddRequest.decode(body).name),
    ROLE_GRANT_PERMISSION: _grant_permission,
    ROLE_REVOKE_PERMISSION: _revoke_permission,
}
