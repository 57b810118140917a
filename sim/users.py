"""The identities of simulated clients: users with changing permissions, and anonymous clients.

    client 3 is bob    "user name is empty"     -> bob logs in        -> one token for all of bob's
                       "invalid auth token"     -> bob logs in again     clients and watches

A token is discarded when it reaches a member that does not know it, because that member restarted
or installed a snapshot. `Warden` is the administrator. It creates users and roles while clients are
running, enables authentication, and then grants and revokes permissions until the run ends.
"""

from __future__ import annotations

from collections import deque
from random import Random
from typing import TYPE_CHECKING, Any

from sim.check import history as h
from sim.check.user_model import NOBODY, ROOT
from sim.check.user_record import UsersRecord
from sim.check.user_records import READ, READWRITE, WRITE, LogIn, UserChange
from sim.user_requests import POINTLESS
from sim.workload import KEYS, Client

if TYPE_CHECKING:
    from sim.world import World

NAMES = ("ann", "bob", "cyd")
ROLES = ("some", "most", "all")
# Who asks, by number of the client; and of watches. Most requests are to be answered.
CAST = (ROOT, "ann", "bob", "cyd", "ann", ROOT, "bob", "cyd", ROOT, NOBODY)
WATCHING_CAST = ("ann", "bob", ROOT)
# What permissions are for, each with a start of its own, and what watches ask for.
RANGES = (
    (b"/", b"l"),
    (KEYS[0], KEYS[6]),
    (KEYS[4], KEYS[9]),
    (KEYS[9], b""),
    (KEYS[10], b"\0"),
    (b"/v0", b"/v3"),
)
WITHOUT_NAME = "etcdserver: user name is empty"
INVALID_TOKEN = "etcdserver: invalid auth token"
NOT_ENABLED = "etcdserver: authentication is not enabled"
LOGIN_FAILED = "etcdserver: authentication failed, invalid user ID or password"
PASSWORDS_KEPT = 3
FOUNDING_PAUSE_S = 0.05
PAUSE_S = 1.0


class Users:
    """What clients know of themselves. `record` is for the judge."""

    def __init__(self) -> None:
        self.record = UsersRecord()
        self._tokens: dict[str, bytes] = {}
        self._lack_token: set[str] = set()
        self._passwords: dict[str, deque[str]] = {}

    def name(self, number: int, user: str) -> None:
        """Who a client is, or a watching."""
        self.record.user_of[number] = user

    def token_of(self, number: int) -> bytes:
        """What its requests bring along; empty for none."""
        return self._tokens.get(self.record.user_of[number], b"")

    def login_of(self, number: int) -> LogIn | None:
        """The request to make first, if there is a need."""
        user = self.record.user_of[number]
        if user in self._lack_token and user in self._passwords:
            return LogIn(user, self._passwords[user][0])
        return None

    def has_password(self, user: str, password: str) -> None:
        """It is being changed; nobody knows yet whether that succeeds."""
        known = self._passwords.setdefault(user, deque(maxlen=PASSWORDS_KEPT))
        known.appendleft(password)

    def logged_in(self, user: str, token: str) -> None:
        """There is a new token."""
        self._tokens[user] = token.encode()
        self._lack_token.discard(user)

    def refused(self, number: int, text: str, token: bytes) -> None:
        """What a client was told whose request came with this token."""
        user = self.record.user_of[number]
        if user == NOBODY:
            return
        if text in (WITHOUT_NAME, INVALID_TOKEN):
            if self._tokens.get(user, b"") == token:
                self._tokens.pop(user, None)
                self._lack_token.add(user)
        elif text == NOT_ENABLED:
            self._lack_token.discard(user)
        elif text == LOGIN_FAILED:
            self._passwords[user].rotate(-1)


class Warden(Client):
    """See the module."""

    def __init__(self, world: World, number: int, random: Random, users: Users) -> None:
        self._users = users
        self._passwords = 0
        self._steps: deque[UserChange] = deque()
        super().__init__(world, number, FOUNDING_PAUSE_S, random)
        self._found()

    def _found(self) -> None:
        for name in (ROOT, *NAMES):
            self._steps.append(UserChange("add user", name, password=self._new_password(name)))
        self._steps.append(UserChange("grant role", ROOT, ROOT))
        for role, (key, end) in zip(ROLES, (RANGES[1], RANGES[2], RANGES[0]), strict=True):
            self._steps.append(UserChange("add role", role=role))
            self._steps.append(UserChange("grant", "", role, key, end, READWRITE))
        for name, role in zip(NAMES, ROLES, strict=True):
            self._steps.append(UserChange("grant role", name, role))
        self._steps.append(UserChange("enable"))

    def _new_password(self, user: str) -> str:
        self._passwords += 1
        password = f"{user}-{self._passwords}"
        self._users.has_password(user, password)
        return password

    def _next_request(self) -> Any:
        if self._steps:
            return self._steps[0]
        self._pause_s = PAUSE_S
        self._steps += self._any_changes()
        return self._steps[0]

    def _any_changes(self) -> list[UserChange]:
        """What comes next; as a rule one change."""
        random = self.random
        user, role = random.choice(NAMES), random.choice(ROLES)
        chance = random.random()
        if chance < 0.35:
            key, end = random.choice(RANGES)
            access = random.choice((READ, WRITE, READWRITE, READWRITE))
            return [UserChange("grant", "", role, key, end, access)]
        if chance < 0.5:
            return [UserChange("revoke", "", role, *random.choice(RANGES))]
        if chance < 0.75:
            return [UserChange("grant role", user, role)]
        if chance < 0.85:
            return [UserChange("revoke role", user, role)]
        if chance < 0.9:
            return [UserChange("password", user, password=self._new_password(user))]
        if chance < 0.94:
            again = UserChange("add user", user, password=self._new_password(user))
            return [UserChange("delete user", user), again, UserChange("grant role", user, role)]
        if chance < 0.98:
            return [UserChange("delete role", role=role), UserChange("add role", role=role)]
        return [UserChange("disable"), UserChange("enable")]

    def _learn(self, request: Any, response: Any, revision: int) -> None:
        super()._learn(request, response, revision)
        self._did(request)

    def _failed(self, operation: h.Operation, text: str) -> None:
        if operation is self._operation and text in POINTLESS:
            self._did(operation.request)
        super()._failed(operation, text)

    def _did(self, request: Any) -> None:
        """It is done, or was before, though nobody said so."""
        if self._steps and request == self._steps[0]:
            self._steps.popleft()
