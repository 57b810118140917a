# Generated from petcd/client/aio/credentials.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""A user and the token that the server gave for it."""

from __future__ import annotations

from collections.abc import Callable

from petcd.client.blocking.io import Io
from petcd.client.errors import Unauthenticated

UNUSED_S = 10.0
"""A token that is not older may begin a stream: members that start anew know no earlier ones."""


class Credentials:
    """Channels, also of several threads, may share them: then one logs in for all.

    `password` may be a function, which is asked at each login.
    """

    __slots__ = ("logins", "password", "renewing", "token", "unused_until", "user")

    def __init__(
        self, *, user: str, password: str | Callable[[], str], io: Io | None = None
    ) -> None:
        self.user = user
        self.password = password
        self.token = b""
        self.logins = 0
        """How often a server has said what it thinks of them."""
        self.unused_until = 0.0
        """Until then a stream may begin with the token."""
        self.renewing = (io or Io()).lock()
        """Held by whoever gets another token."""

    def current_password(self) -> str:
        """The password to log in with now.  Raises Unauthenticated when its function fails."""
        if isinstance(self.password, str):
            return self.password
        try:
            return self.password()
        except Exception as error:  # a file that is being replaced, perhaps: others try again
            failed = Unauthenticated(f"no password for {self.user!r}: {error!r}")
            failed.unprocessed = True
            raise failed from error
