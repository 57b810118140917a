"""The reasons for rejecting a request or a change to users and roles.

`api.errors` maps these exceptions to gRPC codes and messages.
"""


class AuthError(Exception):
    """Base class of authentication and authorization errors. The request has changed nothing."""


class UserNameEmpty(AuthError):
    """The user name is empty, or the request has no credentials while authentication is enabled."""


class UserExists(AuthError):
    """A user with this name already exists."""


class UserNotFound(AuthError):
    """The user does not exist."""


class RoleNameEmpty(AuthError):
    """The role name is empty."""


class RoleExists(AuthError):
    """A role with this name already exists."""


class RoleNotFound(AuthError):
    """The role does not exist."""


class RoleNotGranted(AuthError):
    """The user does not have the role being revoked."""


class PermissionNotGiven(AuthError):
    """The grant request contains no permission."""


class PermissionNotGranted(AuthError):
    """The role does not have the permission being revoked."""


class InvalidManagement(AuthError):
    """The change is invalid, such as granting an empty key range or removing root's access."""


class RootUserMissing(AuthError):
    """Authentication cannot be enabled because the root user does not exist."""


class RootRoleMissing(AuthError):
    """Authentication cannot be enabled because the root user does not have the root role."""


class PermissionDenied(AuthError):
    """The user lacks the required permission."""


class OldRevision(AuthError):
    """Users or roles changed after the request was authenticated. The client should retry."""


class NotEnabled(AuthError):
    """A client tried to log in while authentication is disabled."""


class LoginFailed(AuthError):
    """The name or password is wrong, or the user has no password.

    The client gets the same error in all three cases.
    """


class InvalidToken(AuthError):
    """The token is unknown or has expired, or is a JWT that does not match the member's JWT key."""


class PasswordTooLong(AuthError):
    """A new password is longer than the 72 bytes that bcrypt reads.

    The error message is identical to etcd's.
    """

    def __init__(self) -> None:
        super().__init__("bcrypt: password length exceeds 72 bytes")


class InvalidPasswordHash(AuthError):
    """The `hashedPassword` field of a request is not base64.

    The error message does not mention base64, because it must match what etcd returns in this case.
    """

    def __init__(self) -> None:
        super().__init__("auth: authentication failed, password was given for no password user")
