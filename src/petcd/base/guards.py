"""The rule for settings that protect something, which the server and the commands share.

Every flag is declared with `guard=`, which has no default. `None` means that the flag protects
nothing. For any other flag, a blank, contradictory or nearly right name or value is a mistake, and
the guard decides what follows:

    STRICT     an error, if the program would create something without the protection
    LENIENT    a warning, because etcd accepts the input for its own flag, or because the mistake
               cannot leave anything unprotected

The value of a `STRICT_SECRET` or `LENIENT_SECRET` flag appears in no message.

etcdctl imports this module at every start, so it imports neither `enum` nor `dataclasses`.
"""

from __future__ import annotations


class Guard:
    """How the mistakes in a protective setting are handled."""

    __slots__ = ("is_secret", "is_strict")

    def __init__(self, *, is_strict: bool, is_secret: bool) -> None:
        self.is_strict = is_strict
        self.is_secret = is_secret


STRICT = Guard(is_strict=True, is_secret=False)
STRICT_SECRET = Guard(is_strict=True, is_secret=True)
LENIENT = Guard(is_strict=False, is_secret=False)
LENIENT_SECRET = Guard(is_strict=False, is_secret=True)
