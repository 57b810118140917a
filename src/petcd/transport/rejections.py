"""Why a listener of a member or a proxy has rejected a connection, and the log line about it."""

from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple


class Cause(Enum):
    """The kind of a rejection. Callers decide by the cause, never by the text."""

    OTHER = auto()
    ABANDONED = auto()  # The client has not finished its TLS handshake.
    DISTRUST = auto()  # Either side has rejected the other's certificate.
    HTTP2 = auto()  # The client has violated the protocol or a limit.


class Rejection(NamedTuple):
    """The reason for a rejected connection."""

    text: str
    cause: Cause = Cause.OTHER


def rejections(warn: Callable[..., None]) -> Callable[[Rejection, str, int], None]:
    """Return a `Listener.on_rejected` callback that logs etcd's "rejected connection" line."""

    def log_rejection(why: Rejection, peer: str, count: int) -> None:
        warn("rejected connection", remote_addr=peer, error=why.text, count=count)

    return log_rejection
