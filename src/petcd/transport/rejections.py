"""Logs the connections that a listener of a member or a proxy has rejected."""

from collections.abc import Callable


def rejections(warn: Callable[..., None]) -> Callable[[str, str, int], None]:
    """Return a `Listener.on_rejected` callback that logs etcd's "rejected connection" line."""

    def log_rejection(why: str, peer: str, count: int) -> None:
        warn("rejected connection", remote_addr=peer, error=why, count=count)

    return log_rejection
