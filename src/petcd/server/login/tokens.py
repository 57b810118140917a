"""The kinds of tokens (--auth-token): what a client gets when it logs in, and whose it is later.

simple    random letters that all members know from the log (`petcd.auth.simple_tokens`)
jwt,...   signed: `jwt_tokens`
"""

import string
from typing import Final, Protocol

from petcd.auth import Identity
from petcd.auth.errors import InvalidToken, LoginFailed
from petcd.auth.store import Login
from petcd.member import Member
from petcd.server.loop_and_clocks import Environment

_PAIRS: Final = [one + other for one in string.ascii_letters for other in string.ascii_letters]
# 24 of 52 letters: 136 bits. etcd takes 16, some 91 bits.
PAIRS: Final = 12


class Tokens(Protocol):
    """One kind."""

    def letters(self) -> str:
        """The random part that goes into the log for a new login; empty when none does."""
        ...

    def issue(self, user: str, login: Login) -> str:
        """The token of a user who has logged in. Raises LoginFailed when none can be made."""
        ...

    def identity(self, token: str) -> Identity:
        """Whose token this is. Raises InvalidToken."""
        ...


class NoTokens:
    """The token provider for an empty --auth-token. Clients must use certificates instead."""

    def letters(self) -> str:
        """Return an empty string, so that no member stores a token for the login."""
        return ""

    def issue(self, user: str, login: Login) -> str:
        """Always raise LoginFailed."""
        raise LoginFailed

    def identity(self, token: str) -> Identity:
        """Always raise InvalidToken."""
        raise InvalidToken


class SimpleTokenKind:
    """Those of one member."""

    def __init__(self, environment: Environment, member: Member) -> None:
        self._users = member.applier.users
        self._now_s = environment.loop.time
        self._randrange = environment.randrange

    def letters(self) -> str:
        """See `Tokens`."""
        number = self._randrange(len(_PAIRS) ** PAIRS)
        pairs = []
        for _ in range(PAIRS):
            number, at = divmod(number, len(_PAIRS))
            pairs.append(_PAIRS[at])
        return "".join(pairs)

    def issue(self, user: str, login: Login) -> str:
        """See `Tokens`."""
        return login.token

    def identity(self, token: str) -> Identity:
        """See `Tokens`."""
        user = self._users.tokens.user_of(token, self._now_s())
        if user is None:
            raise InvalidToken
        return Identity(user, self._users.revision)
