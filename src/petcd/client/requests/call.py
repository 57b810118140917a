"""One call, ready to be sent, and how its answer is read."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, NamedTuple, TypeVar

T = TypeVar("T")


class Call(NamedTuple, Generic[T]):
    """`request` is the encoded message for `path`, `decode` makes the result of the answer's bytes.

    `reads`: it changes nothing, so it may be repeated freely. `what` names it in errors, with `key`
    behind it. `alone`: a member answers it also while there is no leader; all others are refused
    then, and another member is asked.
    """

    path: bytes
    request: bytes
    decode: Callable[[bytes], T]
    reads: bool = False
    what: str = ""
    leaderless: bool = False
    key: str | bytes | None = None

    def shown(self) -> str:
        """What was tried, for an error."""
        return self.what if self.key is None else f"{self.what} {self.key!r:.80}"


def done(response: bytes) -> None:
    """Reads an answer that only says that it is done."""
