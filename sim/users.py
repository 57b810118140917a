"""The identities of simulated clients: users with changing permissions, and anonymous clients.

    client 3 is bob    "user name is empty"     -> bob logs in        -> one token for all of bob's
                       "invalid auth token"     -> bob logs in again     clients and watches

A token is discarded when it reaches a member that does not know it, because that member restarted
or installed a snapshot.
"""

from collections import deque

from sim.check.user_model import NO_NAME, ROOT
from sim.check.user_record import UsersRecord
from sim.check.user_records import LogIn

# The users of clients and of watchers, by number. They are chosen so that most requests succeed.
CLIENT_USERS = (ROOT, "ann", "bob", "cyd", "ann", ROOT, "bob", "cyd", ROOT, NO_NAME)
WATCHER_USERS = ("ann", "bob", ROOT)
WITHOUT_NAME = "etcdserver: user name is empty"
INVALID_TOKEN = "etcdserver: invalid auth token"
NOT_ENABLED = "etcdserver: authentication is not enabled"
LOGIN_FAILED = "etcdserver: authentication failed, invalid user ID or password"
PASSWORDS_KEPT = 3


class Users:
    """The clients' credentials. `record` is the input of the permission checker."""

    def __init__(self) -> None:
        self.record = UsersRecord()
        self._tokens: dict[str, bytes] = {}
        self._lack_token: set[str] = set()
        self._passwords: dict[str, deque[str]] = {}

    def name(self, number: int, user: str) -> None:
        """Assign a user to a client or watcher."""
        self.record.user_of[number] = user

    def token_of(self, number: int) -> bytes:
        """Return a client's auth token, which is empty if it has none."""
        return self._tokens.get(self.record.user_of[number], b"")

    def login_of(self, number: int) -> LogIn | None:
        """Return the login request that a client must send first, if any."""
        user = self.record.user_of[number]
        if user in self._lack_token and user in self._passwords:
            return LogIn(user, self._passwords[user][0])
        return None

    def has_password(self, user: str, password: str) -> None:
        """Remember the password of a change whose outcome is not yet known."""
        known = self._passwords.setdefault(user, deque(maxlen=PASSWORDS_KEPT))
        known.appendleft(password)

    def logged_in(self, user: str, token: str) -> None:
        """Store a user's new token."""
        self._tokens[user] = token.encode()
        self._lack_token.discard(user)

    def refused(self, number: int, text: str, token: bytes) -> None:
        """Update a client's credentials after its request with `token` failed."""
        user = self.record.user_of[number]
        if user == NO_NAME:
            return
        if text in (WITHOUT_NAME, INVALID_TOKEN):
            if self._tokens.get(user, b"") == token:
                self._tokens.pop(user, None)
                self._lack_token.add(user)
        elif text == NOT_ENABLED:
            self._lack_token.discard(user)
        elif text == LOGIN_FAILED:
            self._passwords[user].rotate(-1)
