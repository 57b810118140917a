"""Types for the functions that modify a method's messages as a proxy forwards them."""

from collections.abc import Callable
from typing import NamedTuple

Rewriter = Callable[[bytes], bytes]
"""Transforms one encoded message into another. Raises DecodeError, Rejected."""


class Rejected(Exception):
    """The proxy must not forward a request. The client receives the exception's message."""


class Rewriting(NamedTuple):
    """The two functions that modify one gRPC method's messages as the proxy forwards them: one for
    requests and one for responses."""

    request: Rewriter
    response: Rewriter


def unchanged(message: bytes) -> bytes:
    """Return the message unchanged."""
    return message
