"""Tells a slow request from a member that is partitioned from its cluster.

A partitioned member still responds to pings, and keeps the requests that it accepted before it
noticed the loss of its leader. While a request is overdue, a background job therefore sends a small
linearizable read to another member, and then to the request's member. The request is given up only
if the other member responds and its own does not.

A time limit per attempt would instead fail every request that needs most of its timeout, and a
second copy of the request would double the load of a cluster that is already slow.

`petcd.client.blocking.isolation` is generated from this file.
"""

from collections.abc import Callable, Sequence

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.io import Io, Job
from petcd.client.endpoint import Endpoint
from petcd.client.methods import Metadata

PATIENCE_SHARE, PATIENCE_MAX_S = 0.2, 5.0
"""A request is overdue after this fraction of its timeout, and waits as long for the probe."""
PROBE_S = PATIENCE_MAX_S + 1
INTERVAL_S = 1.0
"""The pause between two probes of a member, and the longest time before a request is overdue."""
DIAL_ROUND_TRIPS = 8
"""The probe gets this many of the other member's round trips in addition, to connect."""
ISOLATED = "the member does not reach a quorum, although another member does"
NEVER = float("inf")

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from typing import Protocol

    class ProbeChannel(Protocol):
        """The part of a `Channel` that a probe uses."""

        async def unary(
            self, path: bytes, request: bytes, timeout_s: float, metadata: Metadata, reads: bool, /
        ) -> bytes:
            """Send a request."""

        async def close(self) -> None:
            """Close the connections."""


class Isolation:
    """The probes of one member, which all of its overdue requests share.

    `connect` creates a channel that never logs in, because the overdue request may be the login.
    """

    def __init__(
        self, io: Io, member: Endpoint, connect: Callable[[Sequence[Endpoint]], ProbeChannel]
    ) -> None:
        self._io = io
        self._member = member
        self._connect = connect
        self._job: Job | None = None
        self._next_at = -NEVER
        self._silent_since = NEVER

    def check(
        self, endpoints: Sequence[Endpoint], metadata: Metadata, timeout_s: float, waited_s: float
    ) -> None:
        """Raise Unavailable if a request that has waited for `waited_s` should fail over."""
        now, patience_s = self._io.now(), min(timeout_s * PATIENCE_SHARE, PATIENCE_MAX_S)
        if waited_s < min(patience_s, INTERVAL_S):
            return
        if self._job is not None and self._job.is_running():
            if now >= self._silent_since + patience_s:
                raise e.Unavailable(ISOLATED)
        elif now >= self._next_at:
            self._next_at, self._silent_since = now + INTERVAL_S, NEVER
            if others := [each for each in endpoints if each.address != self._member.address]:
                self._job = self._io.spawn(lambda: self._compare(others, metadata))

    async def _compare(self, others: list[Endpoint], metadata: Metadata) -> None:
        try:
            # The first read also waits for the connection, and possibly for an election.
            dial_s = DIAL_ROUND_TRIPS * await self._read(others, metadata, PROBE_S, times=2)
            self._silent_since = self._io.now() + dial_s
            await self._read([self._member], metadata, dial_s + PROBE_S, times=1)
        except e.ClientError:
            pass  # A request that is still overdue starts the next comparison.
        finally:
            self._next_at, self._silent_since = self._io.now() + INTERVAL_S, NEVER

    async def _read(
        self, endpoints: list[Endpoint], metadata: Metadata, timeout_s: float, *, times: int
    ) -> float:
        """Read the member list, and return how long the last read took. Raises ClientError."""
        from petcd.wire.cluster import MemberListRequest  # Imported lazily: rarely needed.

        request, channel = MemberListRequest(linearizable=True).encode(), self._connect(endpoints)
        try:
            for _ in range(times):
                began = self._io.now()
                try:
                    await channel.unary(methods.MEMBER_LIST, request, timeout_s, metadata, True)
                except e.ClientError as error:  # Only a member with a leader checks the token.
                    if error.message not in (*e.STALE_TOKEN, e.PERMISSION_DENIED):
                        raise
            return self._io.now() - began
        finally:
            await channel.close()

    async def join(self) -> None:
        """Wait for the background job, which ends when its channel is closed."""
        if self._job is not None:
            await self._job.join()
