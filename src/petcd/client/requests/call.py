"""An encoded request together with the decoder for its response."""

from collections.abc import Callable
from typing import NamedTuple

from petcd.client.liveness import LongPoll


class Call[T](NamedTuple):
    """One unary request, ready to send.

    Attributes:
        path: The gRPC method path.
        request: The encoded request.
        decode: Converts the encoded response to the result.
        reads: Whether the request is read-only, and therefore always safe to retry.
        what: The operation's name in error messages.
        leaderless: Whether a member without a leader may handle the request. Otherwise such a
            member rejects the request, and the client tries another member.
        key: The key to show after `what` in error messages.
        poll: Set if the member may hold the request.
    """

    path: bytes
    request: bytes
    decode: Callable[[bytes], T]
    reads: bool = False
    what: str = ""
    leaderless: bool = False
    key: str | bytes | None = None
    poll: LongPoll | None = None

    def shown(self) -> str:
        """Describe the operation for an error message."""
        return self.what if self.key is None else f"{self.what} {self.key!r:.80}"


def done(response: bytes) -> None:
    """Decode a response whose contents are not needed."""
