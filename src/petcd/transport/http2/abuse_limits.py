"""Detects clients that reset streams or send pings too often.

The caller passes in the time. A violation raises `Http2Error` with ENHANCE_YOUR_CALM.
"""

from petcd.transport.http2.frame_format import ENHANCE_YOUR_CALM, Http2Error
from petcd.transport.limits import (
    PING_IDLE_INTERVAL_S,
    PING_STRIKES_MAX,
    RAPID_RESET_AGE_S,
    RAPID_RESETS_BURST,
    RAPID_RESETS_PER_S,
)


class AbuseLimits:
    """Tracks the resets and pings of one connection.

    A token bucket limits resets of newly opened streams that got no response (CVE-2023-44487).
    Resets of older streams, for example after a deadline, are not counted.

    Pings follow grpc-go's rule: a ping counts as a violation (a "strike") if it comes sooner than
    the allowed interval after the previous ping and the server has sent no headers, data or
    status in between. More than `PING_STRIKES_MAX` strikes close the connection.
    """

    __slots__ = ("_last_ping", "_strikes", "_tokens", "_tokens_at")

    def __init__(self) -> None:
        self._tokens = float(RAPID_RESETS_BURST)
        self._tokens_at = 0.0
        self._last_ping = -PING_IDLE_INTERVAL_S
        self._strikes = 0

    def reset(self, started: float, now: float) -> None:
        """Record the reset of an unserved stream that was opened at the time `started`."""
        if now - started > RAPID_RESET_AGE_S:
            return
        tokens = self._tokens + (now - self._tokens_at) * RAPID_RESETS_PER_S
        self._tokens = min(tokens, float(RAPID_RESETS_BURST)) - 1.0
        self._tokens_at = now
        if self._tokens < 0:
            raise Http2Error(ENHANCE_YOUR_CALM, "too many resets")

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
