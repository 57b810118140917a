"""The JWT provider: --auth-token jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=10m

The claims are `username`, `revision` (the auth revision at signing) and `exp`.

Members need not store JWTs, and any application with the private key can create them. A member that
has only the public key verifies tokens but cannot log users in. As in etcd, the permission checks
reject a token whose revision is older than the current auth revision.

Source: the behavior of etcd 3.5 and 3.6.
"""

import json
import math
from collections import OrderedDict
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from jwt import PyJWS, PyJWTError

from petcd.core.auth import Identity
from petcd.core.auth.errors import InvalidToken, LoginFailed
from petcd.core.auth.store import Login
from petcd.server.login.jwt_keys import JwtKeys
from petcd.wire.walking import text_bytes

# The maximum number of verified tokens to cache. The cache saves a signature check per request,
# because a client sends the same token with every request.
VERIFIED_MAX: Final = 10_000
TOKEN_BYTES_MAX: Final = 8 << 10
# The exceptions that malformed headers and claims cause, in PyJWT or in this module.
_MALFORMED: Final = (
    *(PyJWTError, ValueError, TypeError, KeyError, AttributeError),
    *(OverflowError, RecursionError),
)


class _Verified(NamedTuple):
    identity: Identity
    from_s: float
    until_s: float


class JwtProvider:
    """Issues and verifies JWTs. Implements `tokens.Tokens`. `wall_s` returns the Unix time."""

    def __init__(self, keys: JwtKeys, ttl_s: float, wall_s: Callable[[], float]) -> None:
        self._keys = keys
        self._ttl_s = ttl_s
        self._wall_s = wall_s
        self._jws = PyJWS(algorithms=[keys.method])
        self._verified: OrderedDict[str, _Verified] = OrderedDict()

    def random_part(self) -> str:
        """Return an empty string: unlike a simple token, a JWT has no random part to replicate."""
        return ""

    def issue(self, user: str, login: Login) -> str:
        """Sign a token for the user. Raises LoginFailed if the member has no private key."""
        if self._keys.private is None:
            raise LoginFailed
        until_s = int(self._wall_s() + self._ttl_s)
        claims = {"username": user, "revision": login.revision, "exp": until_s}
        return self._jws.encode(json.dumps(claims).encode(), self._keys.private, self._keys.method)

    def identity(self, token: str) -> Identity:
        """Return the identity in a token that is currently valid. Raises InvalidToken otherwise."""
        found = self._verified.get(token)
        if found is None:
            found = self._verified[token] = self._verify(token)
            if len(self._verified) > VERIFIED_MAX:
                self._verified.popitem(last=False)
        if not found.from_s <= self._wall_s() < found.until_s:
            del self._verified[token]
            raise InvalidToken
        return found.identity

    def _verify(self, token: str) -> _Verified:
        if len(token) > TOKEN_BYTES_MAX:
            raise InvalidToken
        try:
            payload = self._jws.decode(token, self._keys.public, algorithms=[self._keys.method])
            return _read(json.loads(payload))
        except _MALFORMED:
            raise InvalidToken from None


def _read(claims: dict[str, Any]) -> _Verified:
    """Validate and convert the claims. Raises an exception of `_MALFORMED` if they are invalid."""
    user, revision = claims["username"], _number(claims["revision"])
    if not isinstance(user, str) or revision < 0:
        raise ValueError
    text_bytes(user)  # raises for an unpaired surrogate, which JSON allows
    starts = [_number(claims[name]) for name in ("iat", "nbf") if name in claims]
    until_s = _number(claims["exp"]) if "exp" in claims else math.inf
    return _Verified(Identity(user, int(revision)), max(starts, default=0.0), until_s)


def _number(value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not math.isfinite(value):
        raise TypeError
    return float(value)
