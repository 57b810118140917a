"""The authenticated user of a request."""

from typing import NamedTuple


class Identity(NamedTuple):
    """A user name, and the auth revision at which the user was authenticated.

    For a simple token or a client certificate, `revision` is the current auth revision. For a JWT
    it is the revision at signing. Permission checks fail if `revision` is older than the current
    auth revision.
    """

    user: str
    revision: int


NOBODY = Identity("", 0)
"""The identity of a request without credentials, and of all requests if authentication is off."""
