"""Messages of the Auth service, and authpb: the stored and replicated users, roles and permissions.

Clients send passwords in ``password``. Since etcd 3.5, Raft log entries carry the password's hash
in ``hashedPassword`` instead. As in etcd, user and role names are bytes in storage and strings in
requests, and are not checked for valid UTF-8.

Source: etcd's auth.proto and rpc.proto.
"""

from petcd.wire.codec import BOOL, BYTES, RAW_STRING, REPEATED, UINT64, EnumType, Message, field
from petcd.wire.header import ResponseHeader


class PermissionType(EnumType):
    """authpb.Permission.Type."""

    READ = 0
    WRITE = 1
    READWRITE = 2


class UserAddOptions(Message):
    """Options for a new user. With ``no_password``, the user cannot log in with a password."""

    no_password: bool = field(1, BOOL)


class User(Message):
    """A user as stored; ``password`` is the bcrypt hash."""

    name: bytes = field(1, BYTES)
    password: bytes = field(2, BYTES)
    roles: list[str] = field(3, RAW_STRING, REPEATED)
    options: UserAddOptions | None = field(4, UserAddOptions)


class Permission(Message):
    """A permission on the keys in [key, range_end). An empty ``range_end`` selects the single key,
    and a ``range_end`` of one zero byte means no upper bound."""

    permType: int = field(1, PermissionType)
    key: bytes = field(2, BYTES)
    range_end: bytes = field(3, BYTES)


class Role(Message):
    """A role as stored."""

    name: bytes = field(1, BYTES)
    keyPermission: list[Permission] = field(2, Permission, REPEATED)


class AuthEnableRequest(Message):
    """Enable authentication."""


class AuthDisableRequest(Message):
    """Disable authentication."""


class AuthStatusRequest(Message):
    """Ask whether authentication is enabled."""


class AuthenticateRequest(Message):
    """Exchange a user name and password for an auth token."""

    name: str = field(1, RAW_STRING)
    password: str = field(2, RAW_STRING)


class AuthUserAddRequest(Message):
    """Add a user."""

    name: str = field(1, RAW_STRING)
    password: str = field(2, RAW_STRING)
    options: UserAddOptions | None = field(3, UserAddOptions)
    hashedPassword: str = field(4, RAW_STRING)  # base64 of the bcrypt hash


class AuthUserGetRequest(Message):
    """Get a user's roles."""

    name: str = field(1, RAW_STRING)


class AuthUserDeleteRequest(Message):
    """Delete a user."""

    name: str = field(1, RAW_STRING)


class AuthUserChangePasswordRequest(Message):
    """Change a user's password."""

    name: str = field(1, RAW_STRING)
    password: str = field(2, RAW_STRING)
    hashedPassword: str = field(3, RAW_STRING)  # base64 of the bcrypt hash


class AuthUserGrantRoleRequest(Message):
    """Grant a role to a user."""

    user: str = field(1, RAW_STRING)
    role: str = field(2, RAW_STRING)


class AuthUserRevokeRoleRequest(Message):
    """Revoke a role from a user."""

    name: str = field(1, RAW_STRING)
    role: str = field(2, RAW_STRING)


class AuthRoleAddRequest(Message):
    """Add a role."""

    name: str = field(1, RAW_STRING)


class AuthRoleGetRequest(Message):
    """Get a role's permissions."""

    role: str = field(1, RAW_STRING)


class AuthUserListRequest(Message):
    """List all users."""


class AuthRoleListRequest(Message):
    """List all roles."""


class AuthRoleDeleteRequest(Message):
    """Delete a role."""

    role: str = field(1, RAW_STRING)


class AuthRoleGrantPermissionRequest(Message):
    """Grant a permission to a role."""

    name: str = field(1, RAW_STRING)
    perm: Permission | None = field(2, Permission)


class AuthRoleRevokePermissionRequest(Message):
    """Revoke a permission from a role."""

    role: str = field(1, RAW_STRING)
    key: bytes = field(2, BYTES)
    range_end: bytes = field(3, BYTES)


class AuthEnableResponse(Message):
    """Confirms that authentication is enabled."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthDisableResponse(Message):
    """Confirms that authentication is disabled."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthStatusResponse(Message):
    """Whether authentication is enabled, and the revision of the auth store."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    enabled: bool = field(2, BOOL)
    authRevision: int = field(3, UINT64)


class AuthenticateResponse(Message):
    """The auth token, which the client sends as gRPC metadata with later requests."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    token: str = field(2, RAW_STRING)


class AuthUserAddResponse(Message):
    """Confirms that the user was added."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthUserGetResponse(Message):
    """The user's roles."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    roles: list[str] = field(2, RAW_STRING, REPEATED)


class AuthUserDeleteResponse(Message):
    """Confirms that the user was deleted."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthUserChangePasswordResponse(Message):
    """Confirms that the password was changed."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthUserGrantRoleResponse(Message):
    """Confirms that the role was granted."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthUserRevokeRoleResponse(Message):
    """Confirms that the role was revoked."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthRoleAddResponse(Message):
    """Confirms that the role was added."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthRoleGetResponse(Message):
    """The role's permissions."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    perm: list[Permission] = field(2, Permission, REPEATED)


class AuthRoleListResponse(Message):
    """Names of all roles."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    roles: list[str] = field(2, RAW_STRING, REPEATED)


class AuthUserListResponse(Message):
    """Names of all users."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    users: list[str] = field(2, RAW_STRING, REPEATED)


class AuthRoleDeleteResponse(Message):
    """Confirms that the role was deleted."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthRoleGrantPermissionResponse(Message):
    """Confirms that the permission was granted."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class AuthRoleRevokePermissionResponse(Message):
    """Confirms that the permission was revoked."""

    header: ResponseHeader | None = field(1, ResponseHeader)
