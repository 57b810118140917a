"""The logging interface of the proxies. The server's `Logger` implements it."""

from collections.abc import Callable
from typing import Protocol


class Log(Protocol):
    """A structured logger."""

    def info(self, message: str, **fields: object) -> None:
        """Log a normal event."""

    def warn(self, message: str, **fields: object) -> None:
        """Log an event that may need an operator's attention."""


def rejections(log: Log) -> Callable[[str, str, int], None]:
    """Return a `Listener.on_rejected` callback that logs etcd's "rejected connection" message."""

    def tell(why: str, peer: str, count: int) -> None:
        log.warn("rejected connection", remote_addr=peer, error=why, count=count)

    return tell
