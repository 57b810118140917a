# Generated from petcd/client/aio/monitor.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Logs what happens to a client's connection, and tells the application's listeners."""

from collections import deque
from collections.abc import Callable

from petcd.client.blocking.io import Io
from petcd.client.blocking.items import call_back, is_failure
from petcd.client.errors import ClientError
from petcd.client.logger import LOGGER
from petcd.client.reports import ConnectionState

Listener = Callable[[ConnectionState], object]
FLUSH_S = 1.0
"""How long closing a client waits for its listeners."""


class Monitor:
    """Holds the connection state of one client.

    Listeners run in the background, one call at a time and in the order of the changes, so a slow
    or failing listener cannot affect a request.
    """

    def __init__(self, io: Io) -> None:
        self.state: ConnectionState = "disconnected"
        self.listeners: list[Listener] = []
        self._io = io
        self._undelivered: deque[tuple[Listener, ConnectionState]] = deque()
        self._delivering = io.lock()
        self._last_failure = ""

    def connected(self, endpoint: str) -> None:
        """Record a new connection."""
        log = LOGGER.debug if self.state == "connected" else LOGGER.info
        log("connected to %s", endpoint)
        self._last_failure = ""
        self._change("connected")

    def left(self, endpoint: str, cause: str, following: str) -> None:
        """Record that the client has stopped using `endpoint`, and will try `following` next."""
        action = "reconnecting" if following == endpoint else f"failing over to {following}"
        LOGGER.warning("stopped using %s: %s; %s", endpoint, cause, action)
        self._change("disconnected")

    def unreachable(self, cause: str) -> None:
        """Record that no endpoint could be connected. Repeats are logged only for debugging."""
        log = LOGGER.debug if cause == self._last_failure else LOGGER.warning
        log("cannot connect to any endpoint: %s; retrying", cause)
        self._last_failure = cause
        self._change("disconnected")

    def retrying(self, path: bytes, error: ClientError) -> None:
        """Record that a request is about to be sent again."""
        method = path.rpartition(b"/")[2].decode()
        LOGGER.info("retrying %s after a failure at %s: %s", method, error.endpoint, error.message)

    def logged_in(self, user: str) -> None:
        """Record a successful login."""
        LOGGER.debug("logged in as %r", user)

    def closed(self) -> None:
        """Record that the client is closed, and wait briefly for the listeners."""
        self._change("closed")
        self._deliver(self._io.now() + FLUSH_S)

    def _change(self, state: ConnectionState) -> None:
        if self.state not in (state, "closed"):
            self.state = state
            self._undelivered.extend([(listener, state) for listener in self.listeners])
            if self._undelivered and state != "closed":
                self._io.spawn(self._deliver)

    def _deliver(self, until: float | None = None) -> None:
        holder = object()
        try:
            if self._delivering.acquire(until, holder):
                while self._undelivered:
                    _notify(*self._undelivered.popleft())
        finally:
            self._delivering.release(holder)


def _notify(listener: Listener, state: ConnectionState) -> None:
    try:
        call_back(listener, state)
    except BaseException as error:
        if not is_failure(error):
            raise
        LOGGER.exception("the connection listener %r failed", listener)
