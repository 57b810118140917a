"""Builds the requests for users, roles and authentication settings."""

from functools import partial

from petcd.client import methods
from petcd.client.codecs import BYTES, to_text
from petcd.client.errors import invalid
from petcd.client.reports import Access, Permission
from petcd.client.requests.call import Call, done
from petcd.client.requests.view import FIRST_KEY, Text, View
from petcd.wire import auth as wire
from petcd.wire.codec import Message
from petcd.wire.grants import needs_revoke
from petcd.wire.ranges import FROM_KEY, prefix_end

_ACCESS: tuple[Access, ...] = ("read", "write", "readwrite")  # Indexed by wire.PermissionType.
_ALL_KEYS = View(BYTES)


def _write(path: bytes, request: Message, what: str) -> Call[None]:
    return Call(path, request.encode(), done, what=what)


# -- authentication --------------------------------------------------------------------------------


def enable() -> Call[None]:
    """Enable authentication."""
    return _write(methods.AUTH_ENABLE, wire.AuthEnableRequest(), "enable authentication")


def disable() -> Call[None]:
    """Disable authentication."""
    return _write(methods.AUTH_DISABLE, wire.AuthDisableRequest(), "disable authentication")


def enabled() -> Call[bool]:
    """Check whether authentication is enabled."""
    request = wire.AuthStatusRequest().encode()
    return Call(methods.AUTH_STATUS, request, _enabled, True, "authentication status", True)


def anonymous_login() -> Call[None]:
    """Probe whether authentication is enabled, by logging in without a user name.

    The request always fails, but the server returns a different error when authentication is
    disabled, so the caller can tell the two cases apart.
    """
    return Call(methods.AUTHENTICATE, b"", done, True, "authentication status")


def _enabled(response: bytes) -> bool:
    return wire.AuthStatusResponse.decode(response).enabled


# -- users -----------------------------------------------------------------------------------------


def _check_password(password: object) -> None:
    if not isinstance(password, str) or not password.strip():
        raise invalid("password must be a str that is not blank, or anyone could log in")


def add_user(name: str, password: str | None) -> Call[None]:
    """Create a user. If `password` is None, the user can authenticate only by certificate."""
    if password is not None:
        _check_password(password)
    options = wire.UserAddOptions(no_password=password is None)
    request = wire.AuthUserAddRequest(name=name, password=password or "", options=options)
    return _write(methods.USER_ADD, request, f"add user {name!r}")


def delete_user(name: str) -> Call[None]:
    """Delete a user."""
    return _write(
        methods.USER_DELETE, wire.AuthUserDeleteRequest(name=name), f"delete user {name!r}"
    )


def set_password(name: str, password: str) -> Call[None]:
    """Change a user's password."""
    _check_password(password)
    request = wire.AuthUserChangePasswordRequest(name=name, password=password)
    return _write(methods.USER_CHANGE_PASSWORD, request, f"change password of {name!r}")


def users() -> Call[list[str]]:
    """List the names of all users."""
    request = wire.AuthUserListRequest().encode()
    return Call(methods.USER_LIST, request, _users, True, "list of users")


def _users(response: bytes) -> list[str]:
    return wire.AuthUserListResponse.decode(response).users


def roles_of(name: str) -> Call[list[str]]:
    """List the names of a user's roles."""
    request = wire.AuthUserGetRequest(name=name).encode()
    return Call(methods.USER_GET, request, _roles_of, True, f"roles of {name!r}")


def _roles_of(response: bytes) -> list[str]:
    return wire.AuthUserGetResponse.decode(response).roles


def grant_role(name: str, role: str) -> Call[None]:
    """Grant a role to a user."""
    request = wire.AuthUserGrantRoleRequest(user=name, role=role)
    return _write(methods.USER_GRANT_ROLE, request, f"grant {role!r} to {name!r}")


def revoke_role(name: str, role: str) -> Call[None]:
    """Revoke a role from a user."""
    request = wire.AuthUserRevokeRoleRequest(name=name, role=role)
    return _write(methods.USER_REVOKE_ROLE, request, f"revoke {role!r} from {name!r}")


# -- roles -----------------------------------------------------------------------------------------


def add_role(name: str) -> Call[None]:
    """Create a role with no permissions."""
    return _write(methods.ROLE_ADD, wire.AuthRoleAddRequest(name=name), f"add role {name!r}")


def delete_role(name: str) -> Call[None]:
    """Delete a role, which also revokes it from all users."""
    return _write(
        methods.ROLE_DELETE, wire.AuthRoleDeleteRequest(role=name), f"delete role {name!r}"
    )


def roles() -> Call[list[str]]:
    """List the names of all roles."""
    request = wire.AuthRoleListRequest().encode()
    return Call(methods.ROLE_LIST, request, _roles, True, "list of roles")


def _roles(response: bytes) -> list[str]:
    return wire.AuthRoleListResponse.decode(response).roles


def permissions(role: str) -> Call[list[Permission]]:
    """List a role's permissions."""
    request = wire.AuthRoleGetRequest(role=role).encode()
    return Call(methods.ROLE_GET, request, _permissions, True, f"permissions of {role!r}")


def _permissions(response: bytes) -> list[Permission]:
    return [_permission(each) for each in wire.AuthRoleGetResponse.decode(response).perm]


def _permission(message: wire.Permission) -> Permission:
    access, key, end = _ACCESS[message.permType], message.key, message.range_end
    if not end:
        return Permission(access=access, key=to_text(key))
    if key == FIRST_KEY and end == FROM_KEY:
        return Permission(access=access, prefix="")
    if end == FROM_KEY:
        return Permission(access=access, start=to_text(key))
    if end == prefix_end(key):
        return Permission(access=access, prefix=to_text(key))
    return Permission(access=access, start=to_text(key), end=to_text(end))


def grant_permission(
    role: str,
    access: Access,
    key: Text | None = None,
    *,
    prefix: Text | None = None,
    start: Text | None = None,
    end: Text | None = None,
) -> Call[list[Call[None]]]:
    """Read a role. The result is the writes that set its permission on exactly these keys."""
    if access not in _ACCESS:
        raise invalid(f"access={access!r}: must be one of {', '.join(_ACCESS)}")
    first, last = _ALL_KEYS.keys(key, prefix=prefix, start=start, end=end)
    permission = wire.Permission(permType=_ACCESS.index(access), key=first, range_end=last)
    request, what = wire.AuthRoleGetRequest(role=role).encode(), f"grant to role {role!r}"
    return Call(methods.ROLE_GET, request, partial(_granting, role, permission, what), True, what)


def _granting(role: str, given: wire.Permission, what: str, response: bytes) -> list[Call[None]]:
    grant = wire.AuthRoleGrantPermissionRequest(name=role, perm=given)
    writes = [_write(methods.ROLE_GRANT_PERMISSION, grant, what)]
    if needs_revoke(wire.AuthRoleGetResponse.decode(response).perm, given):
        revoke = wire.AuthRoleRevokePermissionRequest(
            role=role, key=given.key, range_end=given.range_end
        )
        writes.insert(0, _write(methods.ROLE_REVOKE_PERMISSION, revoke, what))
    return writes


def revoke_permission(
    role: str,
    key: Text | None = None,
    *,
    prefix: Text | None = None,
    start: Text | None = None,
    end: Text | None = None,
) -> Call[None]:
    """Revoke a permission from a role.

    `key`, `prefix`, `start` and `end` must select exactly the same keys as when the permission was
    granted.
    """
    first, last = _ALL_KEYS.keys(key, prefix=prefix, start=start, end=end)
    request = wire.AuthRoleRevokePermissionRequest(role=role, key=first, range_end=last)
    return _write(methods.ROLE_REVOKE_PERMISSION, request, f"revoke from role {role!r}")
