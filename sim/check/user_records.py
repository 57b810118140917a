"""The history records for logins and for changes to users and roles.

`UsersRecord.user_of` maps each client to its user.
"""

from typing import NamedTuple

READ, WRITE, READWRITE = "read", "write", "readwrite"


class LogIn(NamedTuple):
    """Exchanges a password for a token."""

    user: str
    password: str


class LoggedIn(NamedTuple):
    """The response to a login."""

    token: str


class UserChange(NamedTuple):
    """`what`: add user, delete user, password, grant role, revoke role, add role, delete role,
    grant, revoke (a permission on a range, `end` as in `Range`), enable, disable."""

    what: str
    user: str = ""
    role: str = ""
    key: bytes = b""
    end: bytes = b""
    access: str = ""
    password: str = ""


USER_REQUESTS = (LogIn, UserChange)
