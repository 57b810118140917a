"""Why a change of users and roles, or an access, is refused.

Texts for clients live in `api.errors`.
"""


class AuthRefused(Exception):
    """The request changes nothing."""


class UserNameEmpty(AuthRefused):
    """A user without a name, or a request of nobody while authentication is on."""


class UserExists(AuthRefused):
    """The name is taken."""


class UserNotFound(AuthRefused):
    """No such user."""


class RoleNameEmpty(AuthRefused):
    """A role without a name."""


class RoleExists(AuthRefused):
    """The name is taken."""


class RoleNotFound(AuthRefused):
    """No such role."""


class RoleNotGranted(AuthRefused):
    """The user does not have the role that is to be taken away."""


class PermissionNotGiven(AuthRefused):
    """A grant without a permission."""


class PermissionNotGranted(AuthRefused):
    """The role does not have the permission that is to be taken away."""


class InvalidManagement(AuthRefused):
    """A range that holds nothing, or a change that would leave nobody to manage users."""


class RootUserMissing(AuthRefused):
    """Authentication cannot be turned on without the user root."""


class RootRoleMissing(AuthRefused):
    """Authentication cannot be turned on while the user root does not have the role root."""


class PermissionDenied(AuthRefused):
    """The user may not do this."""


class OldRevision(AuthRefused):
    """Users or roles have changed since the request was checked; it is to be sent again."""


class NotEnabled(AuthRefused):
    """There is nothing to log in to."""


class LoginFailed(AuthRefused):
    """The name or the password is wrong, or the user has no password; nobody is told which."""


class InvalidToken(AuthRefused):
    """The token is unknown, has expired, or was signed by somebody else."""


class PasswordTooLong(AuthRefused):
    """A new password is longer than the 72 bytes that bcrypt reads. The message is etcd's."""

    def __init__(self) -> None:
        super().__init__("bcrypt: password length exceeds 72 bytes")


class InvalidPasswordHash(AuthRefused):
    """The `hashedPassword` field of a request is not base64. The message is etcd's."""

    def __init__(self) -> None:
        super().__init__("auth: authentication failed, password was given for no password user")
