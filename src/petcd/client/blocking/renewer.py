# Generated from petcd/client/aio/renewer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Renews leases over one keepalive stream, which is reopened whenever it breaks.

```
renewer = Renewer(channel)
renewer.add(lease_id, ttl_s=10.0)
while renewer.sessions:
    for response in renewer.step(): ...
```

A client cannot tell a slow member from a dead one. If a response is overdue, the renewer therefore
keeps its stream, and hedges: it sends the renewals to the next member as well. The first stream to
respond is kept. All times in this module are on the clock of `Io.lease_time`.
"""

from collections import deque
from collections.abc import Iterator

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.backoff import Backoff
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.blocking.io import Job
from petcd.client.blocking.lifecycle import Lifecycle
from petcd.client.lease_clock import WAKE_CHECK_S
from petcd.client.liveness import CHECK_S, SLOW_MARGIN, TIMEOUT_S
from petcd.client.renewal_session import NEVER, RenewalSession
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

FIRST_RESPONSE_EXTRA_S = 1.0
"""If the client does not yet know a lease's TTL, it waits for the first keepalive response for the
dial timeout plus this many seconds."""
HEDGE_CHECK_S = 0.02
"""How soon `Renewer.step` looks for the stream that it has started to open."""
POLL_INTERVAL_S = 0.1
"""While it waits for a keepalive response, `Renewer.step` returns after at most this many seconds,
so that its next call can renew leases that were added in the meantime."""
OVERDUE_SHARE = 1 / 6
"""A response is overdue after this fraction of the lease's TTL, or after the ping timeout."""
STREAMS_MAX = 4
OPEN_AFTER_S = 0.2
"""The stream is opened when a lease is this old, so that its first renewal need not connect. Most
locks are released sooner, and never pay for a stream."""


class _Route:
    """A keepalive stream and its unconfirmed requests."""

    def __init__(self, channel: Channel, stream: Stream) -> None:
        self.stream = stream
        self.home = channel.io.home()
        """The process and event loop that own the stream."""
        self.logins = channel.logins
        """Identifies the stream's token."""
        self.sent: dict[int, list[float]] = {}
        """The send times by lease ID. A response confirms the oldest request of its lease."""


class Renewer:
    """Renews a set of leases. One task or thread calls `step` in a loop; others may call `wake`.

    `persistent` selects what happens if the connected member has no leader. If it is true, the
    renewer fails over to another member, which may have a leader. If it is false, `step` raises the
    "no leader" error.
    """

    def __init__(self, channel: Channel, *, persistent: bool = False) -> None:
        self.channel = channel
        self._persistent = persistent
        self.sessions: dict[int, RenewalSession] = {}
        self.lifecycle = Lifecycle(channel.io)
        self.lifecycle.running()
        self.routes: list[_Route] = []
        self._opened: deque[_Route] = deque()
        """The streams that `open` has handed over, and `step` has not yet used."""
        self._hedging: Job | None = None
        self._quiet_since = -NEVER
        """The time of the last response or hedge."""
        self._round_trip_s = 0.0
        self._woken = channel.io.event()
        self._now = channel.io.lease_time

    def add(self, lease_id: int, ttl_s: float) -> RenewalSession:
        """Start renewing a lease, which is lost if no response arrives within `ttl_s`."""
        session = RenewalSession(lease_id=lease_id, now=self._now(), ttl_s=ttl_s)
        self.sessions[lease_id] = session
        self.wake()
        return session

    def wake(self) -> None:
        """Wake `step` if it is waiting for the next renewal. Call this when the leases change."""
        self._woken.set()

    def interrupt(self) -> None:
        """Make `step` return, even if it is waiting for a response."""
        self.wake()
        for route in self.routes.copy():
            if route.home == self.channel.io.home():
                route.stream.interrupt()

    def close(self) -> None:
        """Close the streams."""
        self._drop([*self.routes, *self._take_opened()])
        self.lifecycle.running()

    def _drop(self, routes: list[_Route]) -> None:
        for route in routes:
            if route in self.routes:
                self.routes.remove(route)
            if route.home == self.channel.io.home():  # An inherited stream belongs to the parent.
                route.stream.cancel()

    def _take_opened(self) -> list[_Route]:
        routes = []
        try:
            while True:
                routes.append(self._opened.popleft())
        except IndexError:
            return routes

    def _timer(self, moment: float) -> float:
        """Convert a time to the clock of `Io.now`."""
        return moment + (self.channel.io.now() - self._now())

    def open(self, until: float) -> None:
        """Open a stream for `step`. Any task or thread may call this method. Raises ClientError."""
        stream = self.channel.stream(
            methods.LEASE_KEEP_ALIVE,
            methods.REQUIRE_LEADER,
            self._timer(until),
            shares_token=self._persistent,
            wanted=lambda: bool(self.sessions) and self._now() < until,
        )
        stream.tolerate_silence()
        self._opened.append(_Route(self.channel, stream))
        if not self.sessions:
            self._drop(self._take_opened())

    def step(self) -> list[LeaseKeepAliveResponse]:
        """Send the renewals that are due, then wait for responses or for the next renewal.

        Returns the keepalive responses that arrived. Each lease's `RenewalSession` has already been
        updated with its response. Raises ClientError if the client is closed, or if there is no
        leader and the renewer was created with `persistent=False`. The next call retries after any
        other error.
        """
        self._woken.clear()
        sessions = list(self.sessions.copy().values())
        if not sessions:
            return []
        lost = min(each.deadline for each in sessions)
        try:
            due = min(self._send(sessions, lost), lost)
            if any(route.sent for route in self.routes):
                due = min(due, self._hedge_if_overdue(sessions, lost))
                return self._receive(min(max(due - self._now(), 0.0), POLL_INTERVAL_S))
            is_woken = self._woken.wait(self._timer(min(due, self._now() + WAKE_CHECK_S)))
            return self._receive(0.0) if self._persistent and not is_woken else []
        except e.ClientError as error:
            if error.message == e.NO_LEADER and not self._persistent:
                raise
            if self.sessions and not self.routes:
                self.lifecycle.failed(error, self._timer(lost))
                # A new lease shows that the cluster is back, and may have a short TTL.
                self._woken.wait(min(self.lifecycle.retry_at, self._timer(lost)))
                for each in sessions:
                    each.due = self._now()
            return []

    def _send(self, sessions: list[RenewalSession], lost: float) -> float:
        """Send the due renewals on every stream, and return the time for the next call."""
        if not self.routes and not self._opened:
            open_at = min(min(each.due, each.renewed_at + OPEN_AFTER_S) for each in sessions)
            if self._now() < open_at:
                return open_at
            self.open(lost)
        opened, now, home = self._take_opened(), self._now(), self.channel.io.home()
        self.routes += opened
        self._drop([route for route in self.routes if route.home != home])
        self._drop(self.routes[1 : 1 - STREAMS_MAX])
        for each in sessions:
            if opened:
                each.repeat(now)
            if each.due <= now:
                for route in self.routes:
                    route.sent.setdefault(each.lease_id, []).append(now)
                    route.stream.send(each.request(now))
        return min(each.due for each in sessions)

    def _hedge_if_overdue(self, sessions: list[RenewalSession], lost: float) -> float:
        """Open another stream if a response is overdue. Return the time for the next call."""
        if self._opened or (self._hedging is not None and self._hedging.is_running()):
            return NEVER
        newest, overdue = self.routes[-1], NEVER
        for each in sessions:
            if sent := newest.sent.get(each.lease_id):
                usual_s = min(each.ttl_s * OVERDUE_SHARE, TIMEOUT_S)
                allowed_s = max(usual_s, SLOW_MARGIN * self._round_trip_s)
                overdue = min(overdue, max(sent[0], self._quiet_since) + allowed_s)
        if self._now() < overdue:
            return overdue

        def hedge() -> None:
            try:
                self.open(lost)
            except e.ClientError:
                pass  # The earlier streams are still open, and the hedge is repeated.

        error, self._quiet_since = e.Unavailable("a lease renewal is overdue"), self._now()
        self.lifecycle.report(error)
        self.channel.leave(newest.stream.connection, error.message, in_use=True)
        self._hedging = self.channel.io.spawn(hedge)
        return self._now() + HEDGE_CHECK_S

    def _receive(self, wait_s: float) -> list[LeaseKeepAliveResponse]:
        """Wait up to `wait_s` for responses. Raises the error of a stream after dropping it."""
        for route in self.routes.copy():
            if route.home != self.channel.io.home():
                continue
            try:
                if route.stream.ready(wait_s if route is self.routes[-1] else 0.0):
                    responses = self._responses(route)
                    self._drop([other for other in self.routes if other is not route])
                    return responses
            except e.ClientError as error:
                if error.message in e.STALE_TOKEN:
                    self.channel.distrust_token(route.logins)
                else:
                    self.channel.stream_failed(route.stream.connection, error)
                self._drop([route])
                raise
        return []

    def _responses(self, route: _Route) -> list[LeaseKeepAliveResponse]:
        responses, now = [], self._now()
        while (message := route.stream.take()) is not None:
            try:
                response = LeaseKeepAliveResponse.decode(message)
            except DecodeError as error:
                raise e.Internal(f"malformed response: {error}") from None
            responses.append(response)
            if sent := route.sent.pop(response.ID, None):
                if sent[1:]:
                    route.sent[response.ID] = sent[1:]
                self._quiet_since, self._round_trip_s = now, now - sent[0]
                session = self.sessions.get(response.ID)
                if session is not None and now < session.deadline:  # A lost lease stays lost.
                    session.received(response, sent[0])
        if not responses and route.stream.ended():
            raise e.Unavailable("the server ended the keepalive stream")
        self.lifecycle.running()
        return responses


def renew(
    channel: Channel, lease_id: int, *, persistent: bool = False
) -> Iterator[LeaseKeepAliveResponse]:
    """Keep a lease alive and yield each keepalive response.

    Stop when the lease is lost. Unless `persistent` is true, also stop when the connected member
    has no leader.
    """
    renewer = Renewer(channel, persistent=persistent)
    session = renewer.add(lease_id, channel.dial_timeout_s + FIRST_RESPONSE_EXTRA_S)
    try:
        while session.alive and channel.io.lease_time() < session.deadline:
            for response in renewer.step():
                if response.TTL > 0:
                    yield response
    except e.Unavailable:
        return
    finally:
        renewer.sessions.clear()
        renewer.close()


def renew_once(
    channel: Channel, lease_id: int, until: float | None = None, *, persistent: bool = True
) -> LeaseKeepAliveResponse:
    """Renew a lease once. Raises NotFound if the lease does not exist, or another ClientError.

    With `persistent`, retry after a broken connection or a rejected token until the deadline
    `until` (None: forever).
    """
    request = LeaseKeepAliveRequest(ID=lease_id).encode()
    io, backoff, last = channel.io, Backoff(channel.io), NEVER if until is None else until
    while True:
        stream = channel.stream(methods.LEASE_KEEP_ALIVE, until=until, shares_token=persistent)
        logins = channel.logins
        try:
            stream.send(request, last=True)
            began = io.now()
            check = channel.check_of(stream.connection, last - began) if persistent else None
            while check and io.now() + CHECK_S < last and not stream.ready(CHECK_S):
                check(io.now() - began)
            message = stream.receive(None if until is None else until - channel.io.now())
        except e.ClientError as error:
            if logins and error.message in e.STALE_TOKEN:
                channel.distrust_token(logins)
            elif isinstance(error, e.Unavailable | e.Internal):
                channel.leave(stream.connection, error.message)
            else:
                raise
            if not persistent:
                raise
            channel.sleep_until(min(io.now() + backoff.pause_s(until), last))
            continue
        except BaseException:
            channel.interrupted(stream.connection)
            raise
        finally:
            stream.cancel()
        response = LeaseKeepAliveResponse.decode(message or b"")
        if response.TTL <= 0:
            raise e.NotFound(e.LEASE_NOT_FOUND)
        return response
