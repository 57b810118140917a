"""etcdserverpb.Auth: changes users and roles through the Raft log, and reads them from the store.

The Authenticate method is in the `login` module.
"""

import base64
from collections.abc import Callable
from functools import partial
from typing import Any, cast

from petcd.api.service_host import Host, read_barrier
from petcd.api.v3.account_names import crashes_etcd
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import Building, Handler, Response, encode_in_steps, propose, serve_unary
from petcd.core.auth import Identity
from petcd.core.auth.errors import InvalidManagement, RoleNotFound, UserNotFound
from petcd.core.auth.listings import at_one_revision, names_steps, role_steps, user_steps
from petcd.core.auth.password_hashes import hash_from_client
from petcd.core.auth.store import NAME_BYTES_MAX, ROLES, ROOT, USERS
from petcd.core.member import user_requests as log_fields
from petcd.transport.http2.call import Call
from petcd.transport.router import Router
from petcd.wire import auth as a
from petcd.wire import rpcs
from petcd.wire.codec import Message
from petcd.wire.walking import text_bytes

# The field of the Raft entry, for each request that is proposed unchanged.
_CHANGES = {
    "AuthDisable": log_fields.AUTH_DISABLE,
    "UserDelete": log_fields.USER_DELETE,
    "UserGrantRole": log_fields.USER_GRANT_ROLE,
    "UserRevokeRole": log_fields.USER_REVOKE_ROLE,
    "RoleAdd": log_fields.ROLE_ADD,
    "RoleDelete": log_fields.ROLE_DELETE,
    "RoleGrantPermission": log_fields.ROLE_GRANT_PERMISSION,
    "RoleRevokePermission": log_fields.ROLE_REVOKE_PERMISSION,
}


class AuthService:
    """Handlers of the Auth service."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._users = host.member.applier.users

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        serve_unary(
            router,
            self._host.tasks,
            rpcs.AUTH,
            AuthEnable=self.enable,
            AuthStatus=self._reader(self._status, self._is_root, public_since=(3, 7)),
            UserGet=self._reader(self._user, self._is_user),
            UserList=self._reader(self._all_users, self._is_root),
            RoleGet=self._reader(self._role, self._has_role),
            RoleList=self._reader(self._all_roles, self._is_root),
            UserAdd=self.add_user,
            UserChangePassword=self.change_password,
        )
        changes: dict[str, Any] = {
            name: partial(self._change, name, field) for name, field in _CHANGES.items()
        }
        serve_unary(router, self._host.tasks, rpcs.AUTH, **changes)

    # -- reading ------------------------------------------------------------------------------

    def _reader(
        self,
        build: Callable[[Any], Building],
        check: Callable[[Identity, Any], None],
        public_since: tuple[int, int] | None = None,
    ) -> Handler[Message]:
        """Return a handler that responds after a linearizable read barrier.

        `check(user, request)` raises if the user lacks permission. `check` is skipped if the member
        acts as the etcd version `public_since` or later.
        """
        membership = self._host.member.membership

        def checked(call: Call, request: Message) -> Building:
            is_public = public_since is not None and membership.etcd_version >= public_since
            if self._users.enabled and not is_public:
                check(self._host.callers.who(call), request)
            response: Any = yield from build(request)
            response.header = header_message(self._host, self._host.member.store.revision)
            return cast(Message, response)

        async def handle(call: Call, request: Message) -> Response:
            await read_barrier(self._host)
            building = at_one_revision(self._users, partial(checked, call, request))
            return await encode_in_steps(call, building, type(request).__name__)

        return handle

    def _is_root(self, who: Identity, request: Message) -> None:
        self._users.check_root(who.user)

    def _is_user(self, who: Identity, request: a.AuthUserGetRequest) -> None:
        if who.user != request.name:
            self._users.check_root(who.user)

    def _has_role(self, who: Identity, request: a.AuthRoleGetRequest) -> None:
        user = self._users.user(who.user)
        if user is None or request.role not in user.roles:
            self._users.check_root(who.user)

    def _status(self, request: a.AuthStatusRequest) -> Building:
        yield from ()
        return a.AuthStatusResponse(enabled=self._users.enabled, authRevision=self._users.revision)

    def _user(self, request: a.AuthUserGetRequest) -> Building:
        user = yield from user_steps(self._users, request.name)
        if user is None:
            raise UserNotFound
        return a.AuthUserGetResponse(roles=user.roles)

    def _all_users(self, request: a.AuthUserListRequest) -> Building:
        return a.AuthUserListResponse(users=(yield from names_steps(self._users, USERS)))

    def _role(self, request: a.AuthRoleGetRequest) -> Building:
        role = yield from role_steps(self._users, request.role)
        if role is None:
            raise RoleNotFound
        if request.role == ROOT and self._host.member.membership.etcd_version >= (3, 6):
            every_key = a.Permission(permType=a.PermissionType.READWRITE, range_end=b"\0")
            return a.AuthRoleGetResponse(perm=[every_key])
        return a.AuthRoleGetResponse(perm=role.keyPermission)

    def _all_roles(self, request: a.AuthRoleListRequest) -> Building:
        return a.AuthRoleListResponse(roles=(yield from names_steps(self._users, ROLES)))

    # -- changing -----------------------------------------------------------------------------

    async def enable(self, call: Call, request: a.AuthEnableRequest) -> Message:
        """Handle AuthEnable.

        The call fails if any member runs a version that is too old to check permissions when it
        applies Raft entries.
        """
        await self._host.tasks.spawn(self._host.old_members.require_none())
        return await self._change("AuthEnable", log_fields.AUTH_ENABLE, call, request)

    async def add_user(self, call: Call, request: a.AuthUserAddRequest) -> Message:
        """Handle UserAdd. The Raft entry contains only the hash of the password."""
        await self._replace_password(request)
        return await self._change("UserAdd", log_fields.USER_ADD, call, request)

    async def change_password(
        self, call: Call, request: a.AuthUserChangePasswordRequest
    ) -> Message:
        """Handle UserChangePassword. The Raft entry contains only the hash of the password."""
        await self._replace_password(request)
        field = log_fields.USER_CHANGE_PASSWORD
        return await self._change("UserChangePassword", field, call, request)

    async def _replace_password(
        self, request: a.AuthUserAddRequest | a.AuthUserChangePasswordRequest
    ) -> None:
        """Replace the password in `request` with its hash."""
        _check_names(request)  # before the costly hash
        hashed = _ready_hash(request)
        if hashed is None:
            hashed = await self._host.hash_password(request.password)
        request.password, request.hashedPassword = "", base64.b64encode(hashed).decode()

    async def _change(self, name: str, field: int, call: Call, request: Message) -> Message:
        """Propose the request of the method `name` as the field `field` of a Raft entry."""
        host = self._host
        _check_names(request)
        if any(crashes_etcd(host, name) for name in _names(request)):
            raise InvalidManagement
        await propose(host, call, field, request)
        return rpcs.AUTH[name].response(header=header_message(host, host.member.store.revision))


def _ready_hash(request: a.AuthUserAddRequest | a.AuthUserChangePasswordRequest) -> bytes | None:
    """Return the hash to propose, or None if the request's password must be hashed first.

    If the password is empty, UserAdd hashes the empty password, whereas UserChangePassword uses the
    request's `hashedPassword` field. Both match etcd, with one exception: if a UserAdd request has
    `hashedPassword` and no password, petcd uses that hash. etcd would ignore the hash and create an
    account with an empty password.

    Raises InvalidPasswordHash.
    """
    if isinstance(request, a.AuthUserAddRequest):
        if request.options is not None and request.options.no_password:
            return b""
        if not request.hashedPassword:
            return None
    return None if request.password else hash_from_client(request.hashedPassword)


def _check_names(request: Any) -> None:
    """Raise InvalidManagement if a user or role name is too long for the database."""
    if any(len(text_bytes(name)) > NAME_BYTES_MAX for name in _names(request)):
        raise InvalidManagement


def _names(request: Message) -> list[str]:
    return [getattr(request, field, "") for field in ("name", "user", "role")]
