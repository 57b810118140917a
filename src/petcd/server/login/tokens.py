"""Token providers (--auth-token), which issue a token at login and later map it to its user.

simple    random letters that every member learns from the Raft log (`core.auth.simple_tokens`)
jwt,...   signed tokens (`jwt_tokens`)
(empty)   no tokens
"""

import string
from typing import Final, Protocol

from petcd.core.auth import Identity
from petcd.core.auth.errors import InvalidToken, LoginFailed
from petcd.core.auth.simple_tokens import etcd_form
from petcd.core.auth.store import Login
from petcd.core.member import Member
from petcd.server.process.loop_and_clocks import Environment
from petcd.server.start.versions import has_older_members

_PAIRS: Final = [one + other for one in string.ascii_letters for other in string.ascii_letters]
# A simple token has this many pairs of random letters. 24 letters from an alphabet of 52 give 136
# bits. etcd uses 16 letters, about 91 bits.
PAIRS: Final = 12


class Tokens(Protocol):
    """The interface of a token provider."""

    def random_part(self) -> str:
        """Return the random string for a login's Raft entry, or "" if the provider needs none."""

    def issue(self, user: str, login: Login) -> str:
        """Return the auth token for a login whose Raft entry has been applied.

        Raises LoginFailed if this provider cannot issue tokens.
        """

    def identity(self, token: str) -> Identity:
        """Return the identity that a token proves. Raises InvalidToken."""


class NoTokens:
    """The token provider for an empty --auth-token, which issues no tokens.

    Clients must then authenticate with TLS client certificates.
    """

    def random_part(self) -> str:
        """Return an empty string, so that no member stores a token for the login."""
        return ""

    def issue(self, user: str, login: Login) -> str:
        """Always raise LoginFailed."""
        raise LoginFailed

    def identity(self, token: str) -> Identity:
        """Always raise InvalidToken."""
        raise InvalidToken


class SimpleTokenProvider:
    """The provider of simple tokens, backed by the member's auth store."""

    def __init__(self, environment: Environment, member: Member) -> None:
        self._users = member.applier.users
        self._membership = member.membership
        self._now_s = environment.loop.time
        self._randrange = environment.randrange

    def random_part(self) -> str:
        """Return 24 random letters for a new token."""
        number = self._randrange(len(_PAIRS) ** PAIRS)
        pairs = []
        for _ in range(PAIRS):
            number, at = divmod(number, len(_PAIRS))
            pairs.append(_PAIRS[at])
        return "".join(pairs)

    def issue(self, user: str, login: Login) -> str:
        """Return the token of the login's Raft entry, in the form that the other members accept."""
        membership = self._membership
        if not membership.has_started_etcd or has_older_members(membership.version):
            return login.token
        return etcd_form(login.token)

    def identity(self, token: str) -> Identity:
        """Return an `Identity` with the token's user and the current auth revision.

        Raises InvalidToken.
        """
        user = self._users.tokens.user_of(token, self._now_s())
        if user is None:
            raise InvalidToken
        return Identity(user, self._users.revision)
