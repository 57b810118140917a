"""The server's timeouts for an HTTP/2 client: keepalive, and an incomplete preface or header block.

`ClientTimeouts` does no I/O. `Http2ServerEngine` calls `due_action` periodically and performs the
returned action.
"""

from typing import Final

from petcd.transport.options import TransportLimits

WAIT: Final = 0
PING: Final = 1
"""Send a PING now."""
DISCONNECT: Final = 2
"""Close the connection, because the client has sent nothing since the server's PING."""
TOO_SLOW: Final = 3
"""The result of `due_action` when the client has taken too long to finish sending the HTTP/2
connection preface or a header block."""


class ClientTimeouts:
    """Tracks the keepalive and slow-client timeouts of one connection.

    `_pinged_at` is the time at which the server sent its keepalive PING, or -1 if no PING is
    outstanding. If the client has sent only part of the connection preface or of a header block,
    `_unfinished` identifies that input, and `_since` is the time at which it was first seen
    incomplete.
    """

    __slots__ = ("_limits", "_pinged_at", "_since", "_unfinished")

    def __init__(self, limits: TransportLimits) -> None:
        self._limits = limits
        self._pinged_at = -1.0
        self._unfinished = b""
        self._since = 0.0

    def due_action(self, now: float, heard: float, unfinished: bytes, preface: bool) -> int:
        """Return the action that is due at `now`.

        `heard` is the time of the client's last input. `unfinished` identifies an incomplete header
        block or preface, and is empty if there is none. `preface` is true while the connection
        preface is incomplete.
        """
        if unfinished != self._unfinished:
            self._unfinished = unfinished
            self._since = now
        limits = self._limits
        if unfinished:
            limit = limits.preface_timeout_s if preface else limits.header_timeout_s
            return TOO_SLOW if now - self._since > limit else WAIT
        if self._pinged_at >= 0:
            if heard > self._pinged_at:
                self._pinged_at = -1.0
            elif now - self._pinged_at > limits.keepalive_timeout_s:
                return DISCONNECT
        elif now - heard > limits.keepalive_interval_s:
            self._pinged_at = now
            return PING
        return WAIT
