"""Measures round-trip time and clock drift by probing a peer every four seconds, as etcd does.

A drift of more than one second is logged as a warning, because the leader's clock decides when
leases expire.

Open streams and heartbeats survive a new firewall rule or a bad certificate. A small request on a
new connection therefore follows every second probe. etcd opens a connection for every probe, but
checks the result only every 30 seconds.

Only a large request shows a wrong MTU. It costs forty times as many bytes as a probe, and is sent:

    after every probe       while the link is new, slow or faulty
    after the next probe    when a stream has reconnected, as it does after a large entry stalls
    immediately             when the small request fails, or doctor asks (`Prober.check`)
    every five minutes      otherwise

Doctor therefore never gets a result that is older than one probe interval and the probe itself.
"""

import asyncio
import json
import os
import re
import socket
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from datetime import datetime

from petcd.base.tracebacks import without_frames
from petcd.core.cluster import format_id
from petcd.server.observability.conditions import end_condition
from petcd.server.peers.rafthttp.context import Context
from petcd.server.peers.rafthttp.remote_requests import ClusterMembers
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.transport.http1.client import HandshakeStalled, Unreachable
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.http1.response import ExchangeFailed

SKEW_MAX_S = 1.0
SMOOTHING = 0.125
"""The weight of the newest sample in the smoothed round-trip time, as in TCP."""
LARGE_BYTES = 9_200
"""More than a jumbo frame."""
ROUND_TRIPS_MAX = 10
"""The round trips that a large request may take. The dial timeout limits the handshakes."""
PROBES_PER_SMALL = 2
PROBES_PER_LARGE = 75
QUICK_S = 0.2
"""A link is quick if its last large request has succeeded within this time."""
CHECK_S = 0.8
"""The longest `Prober.check`. Doctor waits 1.5 s for a member's response."""
CHECK_ROUND_TRIPS = 5
"""The round trips of a large request without packet loss."""
_PATH = "/raft/probing"
_DRIFT = "prober found high clock drift"
_DROPS = "prober found that large requests time out"
_REJECTS = "prober cannot open a new connection"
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
        self.error = ""
        """Why the last probe has failed, or ""."""
        self._warned: set[str] = set()
        self._latest_s: deque[float] = deque(maxlen=2)
        self._is_quick = False
        self._probes_left = 0  # until the next large request on a quick link
        self._check: asyncio.Task[None] | None = None
        self._checked_s = 0.0
        self._task = asyncio.get_running_loop().create_task(self._run())

    @property
    def recent_round_trip_s(self) -> float:
        """The faster of the last two probes, or 0 before the second. Load delays single probes."""
        return min(self._latest_s) if len(self._latest_s) > 1 else 0.0

    def stop(self) -> None:
        """Stop probing."""
        self._task.cancel()
        if self._check is not None:
            self._check.cancel()

    def suspect(self) -> None:
        """Send a large request after the next probe."""
        self._probes_left = 0

    def check(self) -> asyncio.Task[None] | None:
        """Bring the link's results up to date. Return the task to wait for, if there is one.

        Callers may be anonymous, so they share one check per probe interval.
        """
        now_s = self._context.clock.time()
        is_recent = self._check and now_s - self._checked_s < self._context.timeouts.probe_s
        if self._is_quick and not is_recent:
            self._check, self._checked_s = asyncio.create_task(self._check_quickly()), now_s
        return None if self._check is None or self._check.done() else self._check

    async def _run(self) -> None:
        while True:
            await asyncio.sleep(self._context.timeouts.probe_s)
            await self.run_round()

    async def run_round(self) -> None:
        """Send one probe, and a request on a new connection if one is due."""
        self._probes_left -= 1
        if not await self.probe():
            self._is_quick = False
        elif not self._is_quick or self._probes_left <= 0:
            self._probes_left = PROBES_PER_LARGE
            await self.probe_new_connection()
        elif self._probes_left % PROBES_PER_SMALL == 0 and await self._post(0) is not None:
            await self._check_quickly()  # The open connection would expire during a longer test.

    async def probe(self) -> bool:
        """Send one probe, record the result, and return whether the peer has responded."""
        url = self._picker.pick()
        try:
            response = await self._members.fetch(
                url, _PATH, timeout_s=self._context.timeouts.probe_s
            )
            their_unix_s = parse_probe(response.status, response.body)
        except (ExchangeFailed, OSError, ValueError, RecursionError) as error:
            self.has_tls_error, self.error = isinstance(error, TlsFailed), str(error)
            if isinstance(error, socket.gaierror):
                self._context.log.warn(
                    "failed to resolve URL Host",
                    remote_peer_id=self._peer_id,
                    host=url,
                    error=self.error,
                )
            self._latest_s.clear()  # A broken link is not a slow one.
            self._log_error(url)
            return False
        self._record(response.duration_s, their_unix_s)
        return True

    async def probe_new_connection(self) -> None:
        """Send a large request. A fault counts if it repeats, and a small request tells which."""
        small, began_s = None, self._context.clock.time()
        if (error := await self._post(LARGE_BYTES)) is not None:
            small, error = await self._post(0), await self._post(LARGE_BYTES)
        self._is_quick = error is None and self._context.clock.time() - began_s < QUICK_S
        self._diagnose(error, small)

    async def _check_quickly(self) -> None:
        """Like `probe_new_connection`, but with overlapping requests, to end within `CHECK_S`.

        That time alone would also accuse a busy or paused process. A fault therefore counts only if
        the open connection meanwhile completes as many round trips as a large request needs. The
        next round confirms or ends the fault, with the usual timeouts.
        """
        posts = [asyncio.create_task(self._post(LARGE_BYTES))]
        try:
            await asyncio.wait(posts, timeout=QUICK_S)
            if _error_of(posts[0]) is None:
                return
            self.suspect()
            posts += [asyncio.create_task(self._post(size)) for size in (LARGE_BYTES, 0)]
            _, responds = await asyncio.gather(
                asyncio.wait(posts, timeout=CHECK_S - QUICK_S), self._responds_quickly()
            )
            first, second, small = map(_error_of, posts)
            if first and second and responds:
                self._is_quick = False
                self._diagnose(second, small)
        finally:
            for post in posts:
                post.cancel()

    async def _responds_quickly(self) -> bool:
        with suppress(ExchangeFailed, OSError):
            async with asyncio.timeout(CHECK_S - QUICK_S):
                for _ in range(CHECK_ROUND_TRIPS):
                    await self._members.fetch(self._picker.pick(), _PATH, timeout_s=CHECK_S)
                return True
        return False

    def _diagnose(self, error: Exception | None, small: Exception | None) -> None:
        """Report the errors of a large and a small request, each on a new connection.

        The peer responds on the open connection, so a stalled handshake is a lost large packet.
        """
        if isinstance(small, HandshakeStalled):
            small = None
        self.has_tls_error, self.error = isinstance(error, TlsFailed), str(error or "")
        self._report(_DROPS, isinstance(error, Unreachable) and not small, error=self.error)
        self._report(_REJECTS, bool(error and small and not self.has_tls_error), error=self.error)
        if self.has_tls_error:
            self._log_error(self._picker.pick())

    def _log_error(self, url: str) -> None:
        self._context.log.warn(
            "prober detected unhealthy status",
            remote_peer_id=self._peer_id,
            url=url,
            rtt=f"{self.round_trip_s:.6f}s",
            error=self.error,
        )

    async def _post(self, size_bytes: int) -> Exception | None:
        async def pieces() -> AsyncGenerator[bytes]:
            yield os.urandom(size_bytes)  # A tunnel may compress.

        url, wait_s = self._picker.pick(), self._context.timeouts.probe_s / 2
        wait_s += ROUND_TRIPS_MAX * max(self._latest_s, default=0.0)
        try:
            await self._context.client.post(url, _PATH, (), size_bytes, pieces(), wait_s, wait_s)
        except (ExchangeFailed, OSError) as error:
            return without_frames(error)
        return None

    def _report(self, message: str, holds: bool, **fields: object) -> None:
        if holds:
            self._warned.add(message)
            self._context.log.warn(message, remote_peer_id=self._peer_id, **fields)
        elif message in self._warned:
            self._warned.remove(message)
            end_condition(self._context.log, message, self._peer_id)

    def _record(self, round_trip_s: float, their_unix_s: float) -> None:
        self._latest_s.append(round_trip_s)
        weight = SMOOTHING if self.round_trip_s else 1.0
        self.round_trip_s += weight * (round_trip_s - self.round_trip_s)
        self._counters.round_trips.observe(round_trip_s)
        self.skew_s = their_unix_s - (self._wall() - round_trip_s / 2)
        self._report(
            _DRIFT,
            abs(self.skew_s) > SKEW_MAX_S + round_trip_s / 2,  # A delay can be one-sided.
            clock_drift=f"{self.skew_s:.3f}s",
            rtt=f"{self.round_trip_s:.6f}s",
        )


def _error_of(post: asyncio.Task[Exception | None]) -> Exception | None:
    if post.done():
        return post.result()
    return Unreachable(f"no response to {LARGE_BYTES} bytes within {CHECK_S}s")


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
