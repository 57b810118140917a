"""Simple tokens: random strings that identify a logged-in user.

    <random letters>.<Raft index of the login entry>

Each login is a Raft entry that contains the random letters. Every member derives the same token
from that entry, so a token is valid on all members. Tokens are kept only in memory. A member
therefore does not know a token if the member has restarted since the login, or if it caught up from
a snapshot and never applied the login entry. The client must then log in again.

No two logins of one history share an index. After a restore an index can repeat, and then the
random letters (136 bits, see `petcd.server.login.tokens`) tell the tokens apart.

Current etcd releases end the token with the index of the previous entry instead. A member accepts
both forms, so that a client can use one token with petcd and etcd members.

A token expires `ttl_s` seconds after its last use. Changing a password or deleting a user
invalidates that user's tokens. Disabling authentication invalidates all tokens. A logout
invalidates one token.

Unlike in etcd, an open stream is a continuous use of its token on the member that serves it: a
client cannot replace the token of a stream. etcd's TTL removes the tokens that clients have
abandoned. It never limited the length of a login, because any request restarts it.

Source: the behavior of etcd 3.5.
"""

from collections import OrderedDict
from typing import Final

# The maximum number of tokens that a member stores, at about 250 bytes each. At this limit, a new
# token evicts the least recently used token without an open stream. etcd has no limit.
TOKENS_MAX = 1_000_000
_INDEX_DIGITS_MAX: Final = 20


def etcd_form(token: str) -> str:
    """Return a token from `SimpleTokens.assign` as an etcd member derives it."""
    return _with_index_moved(token, -1)


def _with_index_moved(token: str, distance: int) -> str:
    """Return `token` with `distance` added to its index, or "" if the token is malformed."""
    letters, _, index = token.rpartition(".")
    is_index = index.isascii() and index.isdigit() and len(index) <= _INDEX_DIGITS_MAX
    return f"{letters}.{int(index) + distance}" if is_index else ""


class SimpleTokens:
    """The simple tokens of one member. `ttl_s` is the value of --auth-token-ttl."""

    def __init__(self, ttl_s: float = 300.0) -> None:
        self.ttl_s = ttl_s
        # Each user's current generation number. A token is valid only while the number stored with
        # the token matches its user's number. Removing a user's number therefore invalidates all of
        # that user's tokens without a search.
        self._numbers: dict[str, int] = {}
        self._last_number = 0
        # token -> (user, generation, expiry time), least recently used first. The values are plain
        # tuples of strings and numbers, which Python's garbage collector does not track, so a large
        # number of tokens does not slow down garbage collection.
        self._tokens: OrderedDict[str, tuple[str, int, float]] = OrderedDict()
        # The number of open streams by token, in the form that the client sent. A lagging member
        # may learn of a token only after its stream has opened.
        self._streams: dict[str, int] = {}
        # The tokens in `_streams` whose users have logged out.
        self._revoked: set[str] = set()

    def __len__(self) -> int:
        return len(self._tokens)

    def assign(self, user: str, random_part: str, index: int, now_s: float) -> str:
        """Create and return the token for the login entry at Raft index `index`.

        If `random_part` is empty, creates no token and returns an empty string, because a token
        that consisted of the index alone could be guessed. `random_part` is empty in the login
        entries of members that use JWTs.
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
            token = _with_index_moved(token, 1)
            found = self._tokens.get(token)
        if found is None:
            return None
        user, number, until_s = found
        if self._numbers.get(user) != number or (until_s <= now_s and not self._is_held(token)):
            del self._tokens[token]
            return None
        self._tokens[token] = user, number, now_s + self.ttl_s
        self._tokens.move_to_end(token)
        return user

    def hold(self, token: str, now_s: float) -> None:
        """Keep a token from expiring until the matching `release`."""
        self.user_of(token, now_s)  # deletes an expired token, which must not become valid again
        self._streams[token] = self._streams.get(token, 0) + 1

    def release(self, token: str, now_s: float) -> None:
        """Undo one `hold`, and restart the token's TTL."""
        self.user_of(token, now_s)
        self._streams[token] -= 1
        if not self._streams[token]:
            del self._streams[token]
            self._revoked.discard(token)

    def revoke(self, token: str) -> bool:
        """Invalidate a token, given in either form. Return whether it has an open stream."""
        own = token if token in self._tokens else _with_index_moved(token, 1)
        self._tokens.pop(own, None)
        held = [each for each in (token, own, etcd_form(own)) if each in self._streams]
        self._revoked.update(held)
        return bool(held)

    def known(self) -> list[str]:
        """Return the stored tokens, and those of open streams."""
        return [*self._tokens, *self._streams]

    def is_revoked(self, token: str) -> bool:
        """Return whether the user of an open stream's token has logged out."""
        return token in self._revoked

    def _is_held(self, token: str) -> bool:
        return token in self._streams or etcd_form(token) in self._streams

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
        for _ in range(len(tokens)):
            token = next(iter(tokens))
            user, number, until_s = tokens[token]
            is_good = until_s > now_s and self._numbers.get(user) == number
            if is_good and len(tokens) < TOKENS_MAX:
                return
            if self._streams and self._is_held(token):
                self.user_of(token, now_s)  # moves the token to the end, or deletes it
            else:
                tokens.popitem(last=False)
