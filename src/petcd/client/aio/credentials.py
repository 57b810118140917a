"""A user's credentials and current auth token.

`petcd.client.blocking.credentials` is generated from this file.
"""

from collections.abc import Callable

from petcd.client.aio.io import Io
from petcd.client.errors import Unauthenticated

UNUSED_S = 10.0
"""Before etcdctl opens a stream, it logs in again if its auth token is more than this many seconds
old. etcdctl cannot retry a stream, and a member that has restarted rejects older tokens."""


class Credentials:
    """A user's name, password and token. Several channels, even in different threads, can share one
    `Credentials` and therefore one login.

    `password` may be a function, which is called at each login.
    """

    __slots__ = ("logins", "password", "rejected", "renewing", "token", "unused_until", "user")

    def __init__(
        self, *, user: str, password: str | Callable[[], str], io: Io | None = None
    ) -> None:
        self.user = user
        self.password = password
        self.token = b""
        self.logins = 0
        """The number of completed logins. A request whose token was rejected checks whether this
        number has grown, to detect that another request has already refreshed the token."""
        self.rejected = 0
        """The value of `logins` for the newest token that a server has rejected on a stream."""
        self.unused_until = 0.0
        """The time on the `Io` clock until which a new stream may use the current token instead of
        logging in again."""
        self.renewing = (io or Io()).lock()
        """Held while logging in."""

    def current_password(self) -> str:
        """Return the password. Raises Unauthenticated if the password function fails."""
        if isinstance(self.password, str):
            return self.password
        try:
            password = self.password()
        # The failure may be temporary, for example while a password file is being replaced. Only
        # this request fails: the next login calls the function again.
        except Exception as error:
            # The error's own text may quote the secret that the function could not parse.
            raise self._failure(f"it raised {type(error).__name__}") from error
        if not isinstance(password, str) or not password:
            raise self._failure("it must return a str that is not empty")
        return password

    def _failure(self, why: str) -> Unauthenticated:
        message = f"the password function failed for user {self.user!r}: {why}"
        return Unauthenticated(message, unprocessed=True)
