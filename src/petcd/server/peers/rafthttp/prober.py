"""Measures round-trip time and clock drift by probing a peer every four seconds, as etcd does.

A drift of more than one second is logged as a warning, because the leader's clock decides when
leases expire.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections import deque
from collections.abc import Callable
from datetime import datetime

from petcd.core.cluster import format_id
from petcd.server.peers.rafthttp.context import Context
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.http1.response import ExchangeFailed

SKEW_MAX_S = 1.0
SMOOTHING = 0.125
"""The weight of the newest sample in the smoothed round-trip time, as in TCP."""
_FRACTION = re.compile(r"(\.\d{1,6})\d*")


class Prober:
    """Probes one peer until it is stopped."""

    def __init__(
        self, context: Context, peer_id: int, picker: UrlPicker, wall: Callable[[], float]
    ) -> None:
        """`wall` is a function that returns the Unix time in seconds."""
        self._context = context
        self._members = ClusterMembers(context.client, context.identity.cluster_id)
        self._peer_id = format_id(peer_id)
        self._picker = picker
        self._wall = wall
        self._counters = context.counters.of(peer_id)
        self.round_trip_s = 0.0
        """The smoothed round-trip time, or 0 before the first probe."""
        self.skew_s = 0.0
        """How far the peer's clock is ahead of the local clock."""
        self.has_tls_error = False
        """Whether the last probe reached the peer, but failed the TLS handshake."""
        self._latest_s: deque[float] = deque(maxlen=3)
        self._task = asyncio.get_running_loop().create_task(self._run())

    @property
    def recent_round_trip_s(self) -> float:
        """The median of the last probes, or 0 before the second. One slow probe has no effect."""
        times = sorted(self._latest_s)
        return times[-2] if len(times) > 1 else 0.0

    def stop(self) -> None:
        """Stop probing."""
        self._task.cancel()

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(self._context.timeouts.probe_s)
            await self.probe()

    async def probe(self) -> None:
        """Send one probe and record the result."""
        url = self._picker.pick()
        try:
            response = await self._members.fetch(
                url, "/raft/probing", timeout_s=self._context.timeouts.probe_s
            )
            their_unix_s = parse_probe(response.status, response.body)
        except (ExchangeFailed, OSError, ValueError, RecursionError) as error:
            self.has_tls_error = isinstance(error, TlsFailed)
            self._latest_s.clear()  # A broken link is not a slow one.
            self._context.log.warn(
                "prober detected unhealthy status",
                remote_peer_id=self._peer_id,
                url=url,
                rtt=f"{self.round_trip_s:.6f}s",
                error=str(error),
            )
            return
        self.has_tls_error = False
        self._record(response.duration_s, their_unix_s)

    def _record(self, round_trip_s: float, their_unix_s: float) -> None:
        self._latest_s.append(round_trip_s)
        weight = SMOOTHING if self.round_trip_s else 1.0
        self.round_trip_s += weight * (round_trip_s - self.round_trip_s)
        self._counters.round_trips.observe(round_trip_s)
        self.skew_s = their_unix_s - (self._wall() - round_trip_s / 2)
        if abs(self.skew_s) > SKEW_MAX_S:
            self._context.log.warn(
                "prober found high clock drift",
                remote_peer_id=self._peer_id,
                clock_drift=f"{self.skew_s:.3f}s",
                rtt=f"{self.round_trip_s:.6f}s",
            )


def parse_probe(status: int, body: bytes) -> float:
    """Return the peer's Unix time from a probe response.

    Raises ValueError if the response is malformed or does not report the peer as healthy. Go writes
    the time with nanoseconds and with either `Z` or a UTC offset.
    """
    response = json.loads(body) if status == 200 else None
    if not isinstance(response, dict) or response.get("OK") is not True:
        raise ValueError(f"unhealthy: status {status}")
    now = response.get("Now")
    if not isinstance(now, str):
        raise ValueError("probe response has no timestamp")
    return datetime.fromisoformat(_FRACTION.sub(r"\1", now, count=1)).timestamp()
