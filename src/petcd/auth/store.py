"""Users and roles as every member keeps them, in etcd's buckets and with its rules.

    auth        authEnabled: 1 or 0; authRevision: 8 bytes, big-endian
    authUsers   name -> authpb.User, the password as a bcrypt hash
    authRoles   name -> authpb.Role, its permissions sorted by key

Laws: the revision grows with every change, so a request that was checked at an older one is
refused instead of carried out with rights that may be gone; while authentication is on, the user
root exists and has the role root. The role root needs no record: its name gives all rights.

Source: the behaviour of etcd's auth store as of 3.5.
"""

import base64
import binascii
from bisect import bisect_left
from collections.abc import Callable, Iterable
from typing import NamedTuple

from petcd.auth import errors as e
from petcd.auth.identity import NOBODY, Identity
from petcd.auth.key_ranges import OPEN_END
from petcd.auth.rights import Rights
from petcd.auth.simple_tokens import SimpleTokens
from petcd.buckets import Buckets
from petcd.wire.auth import (
    AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    Permission,
    Role,
    User,
    UserAddOptions,
)
from petcd.wire.walking import bytes_text, text_bytes

AUTH, USERS, ROLES = b"auth", b"authUsers", b"authRoles"
ENABLED, REVISION = b"authEnabled", b"authRevision"
# The longest key that etcd's database takes, and names are keys there. Members of etcd take longer
# names from clients, too, and all of them end when they apply that.
NAME_BYTES_MAX = 32_768
# etcd goes through names up to here. Those behind are in no list, keep a role that is deleted, and
# may read and write no key unless they have the role root.
NAMES_END = b"\xff"
ROOT = "root"
# The role of those who send requests without credentials, which only API 2 takes.
GUEST = "guest"

Hasher = Callable[[str], bytes]


class Login(NamedTuple):
    """A user has logged in: the simple token, if there is one, and the revision of users and roles
    at that moment."""

    token: str
    revision: int


class AuthStore:
    """`changed()` is called after each change, so that others can drop what they remember.

    `hash_password` serves entries of members of etcd up to 3.4, which hold passwords in clear.
    """

    def __init__(self, backend: Buckets, hash_password: Hasher) -> None:
        self._backend = backend
        self._hash_password = hash_password
        self._rights: dict[str, Rights] = {}
        self._guest: Rights | None = None
        self._hashes: dict[str, bytes] = {}
        self.changed: Callable[[], None] = lambda: None
        self.tokens = SimpleTokens()
        self.enabled = False
        self.revision = 0
        self.load()

    def load(self) -> None:
        """Read from the backend, also after a snapshot was installed."""
        self._rights.clear()
        self._guest = None
        self._hashes.clear()
        self.tokens.clear()  # a password may have changed in the entries that were skipped
        self.enabled = self._backend.get(AUTH, ENABLED) == b"\1"
        self.revision = int.from_bytes(self._backend.get(AUTH, REVISION) or b"", "big") or 1

    # -- who may what -------------------------------------------------------------------------

    def rights(self, user: str, revision: int) -> Rights:
        """What this user may do, found out when the store stood at `revision`; only to be asked
        while authentication is on. Raises UserNameEmpty, OldRevision, PermissionDenied."""
        if not user or not revision:
            raise e.UserNameEmpty
        if revision < self.revision:
            raise e.OldRevision
        found = self._known_rights(user)
        if found is None:
            raise e.PermissionDenied
        return found

    def guest_rights(self, revision: int) -> Rights:
        """What the role guest may do, as of `revision`; nothing without that role. Raises
        OldRevision."""
        if revision < self.revision:
            raise e.OldRevision
        if self._guest is None:
            role = self.role(GUEST)
            self._guest = Rights(() if role is None else role.keyPermission, is_root=False)
        return self._guest

    def has_user(self, name: str) -> bool:
        """Whether there is a user of this name."""
        return bool(name) and self._known_rights(name) is not None

    def is_root(self, user: str) -> bool:
        """Whether this user has the role root now."""
        found = self._known_rights(user)
        return found is not None and found.is_root

    def check_root(self, user: str) -> None:
        """Raises UserNameEmpty, UserNotFound, PermissionDenied unless this user has that role."""
        if not user:
            raise e.UserNameEmpty
        if self._known_rights(user) is None:
            raise e.UserNotFound
        if not self.is_root(user):
            raise e.PermissionDenied

    def as_root(self) -> Identity:
        """Who the log names for what a member proposes on its own."""
        return Identity(ROOT, self.revision) if self.enabled else NOBODY

    def _known_rights(self, name: str) -> Rights | None:
        """None for unknown users, who are not remembered: there may be any number of them."""
        found = self._rights.get(name)
        if found is None:
            found = self._rights_of(name)
            if found is not None:
                self._rights[name] = found
        return found

    def _rights_of(self, name: str) -> Rights | None:
        user = self.user(name)
        if user is None:
            return None
        names = user.roles if text_bytes(name) < NAMES_END else []
        roles = [role for role in map(self.role, names) if role is not None]
        return Rights((one for role in roles for one in role.keyPermission), ROOT in user.roles)

    # -- reading ------------------------------------------------------------------------------

    def user(self, name: str) -> User | None:
        """The record of a user."""
        found = self._backend.get(USERS, text_bytes(name)) if name else None
        return None if found is None else User.decode(found)

    def first_user_from(self, name: bytes) -> User | None:
        """Return the first user whose name sorts at or after `name`, or None if there is none."""
        row = next(self._backend.scan(USERS, name, None, 1), None)
        return None if row is None else User.decode(row[1])

    def password_hash(self, name: str) -> bytes | None:
        """What the user's password is compared with; None for unknown users, who are not
        remembered, and those that show a certificate."""
        known = self._hashes.get(name)
        if known is None:
            user = self.user(name)
            if user is not None and has_password(user):
                known = self._hashes[name] = user.password
        return known

    def role(self, name: str) -> Role | None:
        """The record of a role."""
        found = self._backend.get(ROLES, text_bytes(name)) if name else None
        return None if found is None else Role.decode(found)

    def user_roles(self, name: str) -> list[str]:
        """Raises UserNotFound."""
        return list(self._user(name).roles)

    def role_permissions(self, name: str) -> list[Permission]:
        """Raises RoleNotFound."""
        return list(self._role(name).keyPermission)

    def user_names(self) -> list[str]:
        """All, sorted, but for those from NAMES_END on."""
        return [bytes_text(name) for name, _ in self._backend.scan(USERS, b"", NAMES_END)]

    def role_names(self) -> list[str]:
        """Likewise."""
        return [bytes_text(name) for name, _ in self._backend.scan(ROLES, b"", NAMES_END)]

    def _user(self, name: str) -> User:
        user = self.user(name)
        if user is None:
            raise e.UserNotFound
        return user

    def _role(self, name: str) -> Role:
        role = self.role(name)
        if role is None:
            raise e.RoleNotFound
        return role

    # -- on and off ---------------------------------------------------------------------------

    def enable(self) -> None:
        """Turn authentication on. Raises RootUserMissing, RootRoleMissing."""
        if self.enabled:
            return
        root = self.user(ROOT)
        if root is None:
            raise e.RootUserMissing
        if ROOT not in root.roles:
            raise e.RootRoleMissing
        self._backend.put(AUTH, ENABLED, b"\1")
        self.enabled = True
        self.changed()

    def disable(self) -> None:
        """Turn it off."""
        if self.enabled:
            self._backend.put(AUTH, ENABLED, b"\0")
            self.enabled = False
            self.tokens.clear()
            self._commit()

    def log_in(self, name: str, letters: str, index: int, now_s: float) -> Login:
        """The entry at `index` gives a user a token of these random letters.

        The member that took the request has checked the password. Raises NotEnabled, LoginFailed.
        """
        if not self.enabled:
            raise e.NotEnabled
        if self.password_hash(name) is None:
            raise e.LoginFailed
        return Login(self.tokens.assign(name, letters, index, now_s), self.revision)

    # -- users --------------------------------------------------------------------------------

    def add_user(self, request: AuthUserAddRequest) -> None:
        """Raises UserNameEmpty, UserExists."""
        if not request.name:
            raise e.UserNameEmpty
        if self.user(request.name) is not None:
            raise e.UserExists
        options = request.options or UserAddOptions()
        user = User(name=text_bytes(request.name), options=options)
        if not options.no_password:
            user.password = self._hashed(request.password, request.hashedPassword)
        self._put_users([user])

    def delete_user(self, name: str) -> None:
        """Raises InvalidManagement, UserNotFound."""
        if self.enabled and name == ROOT:
            raise e.InvalidManagement
        self._user(name)
        self._backend.delete(USERS, text_bytes(name))
        self.tokens.drop_user(name)
        self._commit()

    def change_password(self, request: AuthUserChangePasswordRequest) -> None:
        """Raises UserNotFound."""
        user = self._user(request.name)
        if has_password(user):
            user.password = self._hashed(request.password, request.hashedPassword)
        self.tokens.drop_user(request.name)
        self._put_users([user])

    def grant_role(self, user_name: str, role_name: str) -> None:
        """Give a user a role; nothing changes when it has it. Raises UserNotFound, RoleNotFound."""
        user = self._user(user_name)
        if role_name != ROOT:
            self._role(role_name)
        if role_name not in user.roles:
            user.roles = sorted([*user.roles, role_name], key=text_bytes)
            self._put_users([user])

    def revoke_role(self, user_name: str, role_name: str) -> None:
        """Raises InvalidManagement, UserNotFound, RoleNotGranted."""
        if self.enabled and user_name == role_name == ROOT:
            raise e.InvalidManagement
        user = self._user(user_name)
        if role_name not in user.roles:
            raise e.RoleNotGranted
        user.roles = [name for name in user.roles if name != role_name]
        self._put_users([user])

    def _hashed(self, password: str, hashed: str) -> bytes:
        """Return the hash to store for an entry. As in etcd, an entry with neither field stores an
        empty hash, which no password matches."""
        if password and not hashed:
            return self._hash_password(password)
        try:
            return base64.b64decode(hashed, validate=True)
        except binascii.Error:
            raise e.InvalidManagement from None

    def _put_users(self, users: Iterable[User]) -> None:
        for user in users:
            self._backend.put(USERS, user.name, user.encode())
        self._commit()

    # -- roles --------------------------------------------------------------------------------

    def add_role(self, name: str) -> None:
        """Raises RoleNameEmpty, RoleExists."""
        if not name:
            raise e.RoleNameEmpty
        if self.role(name) is not None:
            raise e.RoleExists
        self._put_role(Role(name=text_bytes(name)))

    def delete_role(self, name: str) -> None:
        """Delete a role, and take it from all users. Raises InvalidManagement, RoleNotFound."""
        if self.enabled and name == ROOT:
            raise e.InvalidManagement
        self._role(name)
        self._backend.delete(ROLES, text_bytes(name))
        holders = [user for user in map(self._user, self.user_names()) if name in user.roles]
        for user in holders:
            user.roles = [role for role in user.roles if role != name]
        self._put_users(holders)

    def grant_permission(self, request: AuthRoleGrantPermissionRequest) -> None:
        """Give a role a permission, or change the kind of one that it has on this range.

        Only the first permission that begins with the key is compared, as in etcd: where roles
        reach it by the same log, they must stay equal. Raises PermissionNotGiven,
        InvalidManagement, RoleNotFound."""
        given = request.perm
        if given is None:
            raise e.PermissionNotGiven
        if not _is_range(given.key, given.range_end):
            raise e.InvalidManagement
        role = self._role(request.name)
        held = role.keyPermission
        at = bisect_left(held, given.key, key=_key_of)
        if at < len(held) and _is_same(held[at], given):
            held[at] = given
        else:
            role.keyPermission = sorted([*held, given], key=_key_of)
        self._put_role(role)

    def revoke_permission(self, request: AuthRoleRevokePermissionRequest) -> None:
        """Raises RoleNotFound, PermissionNotGranted."""
        role = self._role(request.role)
        revoked = Permission(key=request.key, range_end=request.range_end)
        left = [one for one in role.keyPermission if not _is_same(one, revoked)]
        if len(left) == len(role.keyPermission):
            raise e.PermissionNotGranted
        role.keyPermission = left
        self._put_role(role)

    def _put_role(self, role: Role) -> None:
        self._backend.put(ROLES, role.name, role.encode())
        self._commit()

    def _commit(self) -> None:
        self.revision += 1
        self._backend.put(AUTH, REVISION, self.revision.to_bytes(8, "big"))
        self._rights.clear()
        self._guest = None
        self._hashes.clear()
        self.changed()


def has_password(user: User) -> bool:
    """Whether the user can log in; others show a certificate."""
    return user.options is None or not user.options.no_password


def _is_range(key: bytes, end: bytes) -> bool:
    return bool(key) and (not end or end == OPEN_END or key < end)


def _key_of(permission: Permission) -> bytes:
    return permission.key


def _is_same(one: Permission, other: Permission) -> bool:
    return one.key == other.key and one.range_end == other.range_end
