"""`etcdctl role add`, `delete`, `get`, `list`, `grant-permission` and `revoke-permission`."""

import os

from petcd.cli.ctl.exits import BAD_ARGUMENTS, CommandError
from petcd.cli.ctl.output.simple_format import range_text
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, Flag, FlagSet
from petcd.client import methods
from petcd.wire.auth import (
    AuthRoleAddRequest,
    AuthRoleAddResponse,
    AuthRoleDeleteRequest,
    AuthRoleDeleteResponse,
    AuthRoleGetRequest,
    AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest,
    AuthRoleGrantPermissionResponse,
    AuthRoleListRequest,
    AuthRoleListResponse,
    AuthRoleRevokePermissionRequest,
    AuthRoleRevokePermissionResponse,
    Permission,
    PermissionType,
)
from petcd.wire.grants import needs_revoke
from petcd.wire.ranges import FROM_KEY, prefix_end

FIRST_KEY = b"\0"
"""The smallest valid key. It is sent when the user gives an empty key, because a permission's range
cannot start with the empty key."""
RANGE_FLAGS = (
    Flag("prefix", BOOL, False, "select all keys that start with <key>", guard=None),
    Flag("from-key", BOOL, False, "select all keys greater than or equal to <key>", guard=None),
)
_TYPES = {
    "READ": PermissionType.READ,
    "WRITE": PermissionType.WRITE,
    "READWRITE": PermissionType.READWRITE,
}


def _name(session: Session, command: str) -> str:
    if len(session.args) != 1:
        text = f"role {command} command requires role name as its argument"
        raise CommandError(BAD_ARGUMENTS, text)
    return session.args[0]


def run_add(session: Session) -> None:
    name = _name(session, "add")
    request = AuthRoleAddRequest(name=name)
    response = session.call(methods.ROLE_ADD, request, AuthRoleAddResponse)
    session.printer.access_changed(f"Role {name} created", response)


def run_delete(session: Session) -> None:
    name = _name(session, "delete")
    request = AuthRoleDeleteRequest(role=name)
    response = session.call(methods.ROLE_DELETE, request, AuthRoleDeleteResponse)
    session.printer.access_changed(f"Role {name} deleted", response)


def role_get(session: Session, name: str) -> AuthRoleGetResponse:
    """Return a role's permissions. Raises ClientError."""
    request = AuthRoleGetRequest(role=name)
    return session.call(methods.ROLE_GET, request, AuthRoleGetResponse, repeatable=True)


def run_get(session: Session) -> None:
    name = _name(session, "get")
    response = role_get(session, name)
    session.printer.role_get(name, response)


def run_list(session: Session) -> None:
    if session.args:
        raise CommandError(BAD_ARGUMENTS, "role list command requires no arguments")
    response = session.call(
        methods.ROLE_LIST,
        AuthRoleListRequest(),
        AuthRoleListResponse,
        repeatable=True,
    )
    session.printer.role_list(response)


# -- permissions -----------------------------------------------------------------------------------


def run_grant_permission(session: Session) -> None:
    if len(session.args) < 3:
        raise CommandError(
            BAD_ARGUMENTS,
            "role grant command requires role name, permission type, and key [endkey] "
            "as its argument",
        )
    name, kind, *words = session.args
    if kind.upper() not in _TYPES:
        raise CommandError(BAD_ARGUMENTS, f"invalid permission type: {kind}")
    key, end = permission_range(session.flags, words)
    permission = Permission(permType=_TYPES[kind.upper()], key=key, range_end=end)
    held = role_get(session, name).perm
    if needs_revoke(held, permission):
        _revoke(session, name, key, end)
    response = session.call(
        methods.ROLE_GRANT_PERMISSION,
        AuthRoleGrantPermissionRequest(name=name, perm=permission),
        AuthRoleGrantPermissionResponse,
    )
    session.printer.access_changed(f"Role {name} updated", response)
    if wider := next((each for each in held if _is_wider(each, permission)), None):
        access = "write" if permission.permType == PermissionType.READ else "read"
        session.warn(
            f"role {name} still has {access} access through its permission on "
            f"{range_text(wider.key, wider.range_end)}, because permissions add up; to remove "
            "that access, run `role revoke-permission` for that range"
        )


def _is_wider(held: Permission, granted: Permission) -> bool:
    """Return whether `held` covers a larger range than `granted`, with more access."""
    if granted.permType == PermissionType.READWRITE:
        return False
    if (held.key, held.range_end) == (granted.key, granted.range_end):
        return False
    if held.permType != PermissionType.READWRITE or held.key > granted.key:
        return False
    if FROM_KEY in (held.range_end, granted.range_end):
        return held.range_end == FROM_KEY
    return (granted.range_end or granted.key + b"\0") <= held.range_end


def run_revoke_permission(session: Session) -> None:
    if len(session.args) < 2:
        raise CommandError(
            BAD_ARGUMENTS,
            "role revoke-permission command requires role name and key [endkey] as its argument",
        )
    name, *words = session.args
    key, end = permission_range(session.flags, words)
    response = _revoke(session, name, key, end)
    shown = range_text(os.fsencode(words[0]), end)
    what = f"range {shown}" if end else f"key {shown}"
    session.printer.access_changed(f"Permission of {what} is revoked from role {name}", response)


def _revoke(
    session: Session, name: str, key: bytes, end: bytes
) -> AuthRoleRevokePermissionResponse:
    return session.call(
        methods.ROLE_REVOKE_PERMISSION,
        AuthRoleRevokePermissionRequest(role=name, key=key, range_end=end),
        AuthRoleRevokePermissionResponse,
    )


def permission_range(flags: FlagSet, words: list[str]) -> tuple[bytes, bytes]:
    """Return the key and range end for `<key> [endkey]`, `--prefix` and `--from-key`.

    Words after `endkey` are ignored. If `key` is empty, `endkey` is ignored too. Raises
    CommandError.
    """
    prefix, from_key = flags.boolean("prefix"), flags.boolean("from-key")
    key = os.fsencode(words[0])
    if key and len(words) > 1:
        for name in ("prefix", "from-key"):
            if flags.boolean(name):
                text = f"unexpected endkey argument with --{name} flag"
                raise CommandError(BAD_ARGUMENTS, text)
        return key, os.fsencode(words[1])
    if prefix and from_key:
        raise CommandError(BAD_ARGUMENTS, "--from-key and --prefix flags are mutually exclusive")
    if prefix and key:
        return key, prefix_end(key)
    return key or FIRST_KEY, FROM_KEY if prefix or from_key else b""


ADD = Command(
    "add <role name>",
    run_add,
    """
A new role has no permissions. Add them with `role grant-permission`.""",
    (("% role add reader", "create the role reader"),),
)
DELETE = Command(
    "delete <role name>",
    run_delete,
    """
Deletes the role and revokes it from all users, with immediate effect.""",
    (("% role delete reader", "delete the role reader"),),
)
GET = Command(
    "get <role name>",
    run_get,
    "",
    (("% role get reader", "show the permissions of the role reader"),),
)
LIST = Command("list", run_list, "", (("% role list", "list the role names, one per line"),))
GRANT_PERMISSION = Command(
    "grant-permission <role name> <permission type> <key> [endkey]",
    run_grant_permission,
    """
The permission type is read, write or readwrite. With [endkey], the permission covers the keys
from <key> up to, but not including, [endkey]. A grant replaces the role's permission on the same
range. Permissions on different ranges add up.""",
    (
        ("% role grant-permission reader read foo", "allow reading one key"),
        (
            "% role grant-permission reader read --prefix /jobs/",
            "allow reading all keys with the prefix /jobs/",
        ),
        ('% role grant-permission all readwrite --prefix ""', "allow reading and writing all keys"),
    ),
    RANGE_FLAGS,
)
REVOKE_PERMISSION = Command(
    "revoke-permission <role name> <key> [endkey]",
    run_revoke_permission,
    """
The key range must exactly match a granted permission. Part of a range cannot be revoked.""",
    (
        ("% role revoke-permission reader foo", "revoke the permission on one key"),
        (
            "% role revoke-permission reader --prefix /jobs/",
            "revoke a permission that was granted with --prefix",
        ),
    ),
    RANGE_FLAGS,
)
