"""The authenticated user of a request."""

from typing import NamedTuple


class Identity(NamedTuple):
    """A user name, and the auth revision at which the user was authenticated.

    For a simple token or a client certificate, `revision` is the auth revision at the time the
    member authenticated the request. For a JWT it is the auth revision at which the JWT was signed.
    Permission checks on keys fail if users or roles have changed since `revision`.
    """

    user: str
    revision: int


NOBODY = Identity("", 0)
"""The identity of a request without credentials, and of all requests if authentication is off."""
