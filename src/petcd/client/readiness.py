"""Waits until sockets are readable or writable, on every platform.

`new_poll` returns a `select.poll` object where that exists, because importing `selectors` would
slow down every start of etcdctl, and its wrapper every request. Elsewhere, as on Windows, it
returns an object with the same methods that uses `selectors`.
"""

import select

from petcd.base.durations import SOCKET_WAIT_S_MAX

READ: int = getattr(select, "POLLIN", 1)
WRITE: int = getattr(select, "POLLOUT", 4)


class SelectorPoll:
    """The methods of a `select.poll` object, implemented with `selectors`."""

    def __init__(self) -> None:
        import selectors

        self._selector = selectors.SelectSelector()  # Has no file descriptor that a fork shares.
        self._masks = {READ: selectors.EVENT_READ, WRITE: selectors.EVENT_WRITE}
        self._masks[READ | WRITE] = selectors.EVENT_READ | selectors.EVENT_WRITE

    def register(self, fd: int, events: int, /) -> None:
        """Start waiting for `READ`, `WRITE` or both on a file descriptor."""
        self._selector.register(fd, self._masks[events])

    def modify(self, fd: int, events: int, /) -> None:
        """Change the events to wait for."""
        self._selector.modify(fd, self._masks[events])

    def unregister(self, fd: int, /) -> None:
        """Stop waiting for a file descriptor."""
        self._selector.unregister(fd)

    def poll(self, timeout_ms: float | None = None, /) -> list[tuple[int, int]]:
        """Wait, and return the file descriptors that are ready, each with its events."""
        ready = self._selector.select(None if timeout_ms is None else timeout_ms / 1000)
        events = {mask: event for event, mask in self._masks.items()}
        return [(key.fd, events[mask]) for key, mask in ready]


def poll_timeout_ms(left_s: float) -> float:
    """Return the timeout of `poll` for a wait of `left_s`. A long wait needs several polls."""
    return min(max(left_s, 0.0), SOCKET_WAIT_S_MAX) * 1000 + 1


def new_poll() -> "SelectorPoll | select.poll":  # noqa: UP037  (a class only for type checkers)
    """Create an object that waits for file descriptors."""
    return select.poll() if hasattr(select, "poll") else SelectorPoll()
