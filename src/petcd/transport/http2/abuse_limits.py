"""Detects clients that ping too often."""

from petcd.transport.http2.frame_format import ENHANCE_YOUR_CALM, Http2Error
from petcd.transport.limits import PING_IDLE_INTERVAL_S, PING_STRIKES_MAX


class PingLimit:
    """Tracks the pings of one connection.

    Pings follow grpc-go's rule: a ping counts as a violation (a "strike") if it comes sooner than
    the allowed interval after the previous ping and the server has sent no headers, data or
    status in between. More than `PING_STRIKES_MAX` strikes close the connection.
    """

    __slots__ = ("_last_ping", "_strikes")

    def __init__(self) -> None:
        self._last_ping = -PING_IDLE_INTERVAL_S
        self._strikes = 0

    def ping(self, sent_since_ping: bool, allowed_s: float, now: float) -> None:
        """Record a client's PING. The PING is acceptable if, since the previous PING, `allowed_s`
        seconds have passed or the server has sent part of a response."""
        elapsed = now - self._last_ping
        self._last_ping = now
        if sent_since_ping:
            self._strikes = 0
        elif elapsed < allowed_s:
            self._strikes += 1
            if self._strikes > PING_STRIKES_MAX:
                raise Http2Error(ENHANCE_YOUR_CALM, "too_many_pings")
