"""Simple tokens: random strings that identify a logged-in user.

    <random letters>.<Raft index of the login entry>

Every member derives the same token from the login entry, so a token is valid on all members. Tokens
are kept only in memory. Clients must log in again after a member restarts, or if the member
received a snapshot instead of the entry.

A token expires `ttl_s` after its last use. Changing a password or deleting a user invalidates that
user's tokens. Disabling authentication invalidates all tokens.

Source: the behavior of etcd 3.5.
"""

from collections import OrderedDict

# A token takes about 250 bytes. At this limit, a new token evicts the least recently used token.
# etcd has no limit.
TOKENS_MAX = 1_000_000


class SimpleTokens:
    """The simple tokens of one member. `ttl_s` is the value of --auth-token-ttl."""

    def __init__(self, ttl_s: float = 300.0) -> None:
        self.ttl_s = ttl_s
        # Each user's generation number. A token from another generation is invalid, so removing the
        # number invalidates all of a user's tokens in one step.
        self._numbers: dict[str, int] = {}
        self._last_number = 0
        # token -> (user, generation, expiry time), least recently used first. The garbage collector
        # does not track tuples of strings and numbers.
        self._tokens: OrderedDict[str, tuple[str, int, float]] = OrderedDict()

    def __len__(self) -> int:
        return len(self._tokens)

    def assign(self, user: str, random_part: str, index: int, now_s: float) -> str:
        """Create and return the token for a login entry.

        Returns an empty string if `random_part` is empty. Members that use JWTs propose an empty
        `random_part`, and a token that consisted of the index alone could be guessed.
        """
        if not random_part:
            return ""
        self._drop_old(now_s)
        if user not in self._numbers:
            self._last_number += 1
            self._numbers[user] = self._last_number
        token = f"{random_part}.{index}"
        self._tokens[token] = user, self._numbers[user], now_s + self.ttl_s
        return token

    def user_of(self, token: str, now_s: float) -> str | None:
        """Return the token's user and restart its TTL. Returns None for an invalid token."""
        found = self._tokens.get(token)
        if found is None:
            return None
        user, number, until_s = found
        if self._numbers.get(user) != number or until_s <= now_s:
            return None
        self._tokens[token] = user, number, now_s + self.ttl_s
        self._tokens.move_to_end(token)
        return user

    def skip(self, span_s: float) -> None:
        """Age all tokens by `span_s` seconds, as if that time had passed."""
        for token, (user, number, until_s) in self._tokens.items():
            self._tokens[token] = user, number, until_s - span_s

    def drop_user(self, user: str) -> None:
        """Invalidate all tokens of a user."""
        self._numbers.pop(user, None)

    def clear(self) -> None:
        """Invalidate all tokens."""
        self._numbers.clear()
        self._tokens.clear()

    def _drop_old(self, now_s: float) -> None:
        tokens = self._tokens
        while tokens:
            user, number, until_s = next(iter(tokens.values()))
            is_good = until_s > now_s and self._numbers.get(user) == number
            if is_good and len(tokens) < TOKENS_MAX:
                return
            tokens.popitem(last=False)
