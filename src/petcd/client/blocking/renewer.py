# Generated from petcd/client/aio/renewer.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Renews leases over one keepalive stream, which is reopened whenever it breaks.

```
renewer = Renewer(channel)
renewer.add(lease_id, ttl_s=10.0)
while renewer.sessions:
    for response in renewer.step(): ...
```
"""

from __future__ import annotations

from collections.abc import Iterator

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.renewal_session import NEVER, RenewalSession
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

FIRST_RESPONSE_EXTRA_S = 1.0
"""If the client does not yet know a lease's TTL, it waits for the first keepalive response for the
dial timeout plus this many seconds."""
RETRY_FIRST_S = 0.02
RETRY_GROWTH = 2.0
RETRY_MAX_S = 0.5
"""Maximum backoff before reopening a broken stream. etcd's Go client always waits this long."""
POLL_INTERVAL_S = 0.1
"""While it waits for a keepalive response, `Renewer.step` returns after at most this many seconds,
so that its next call can renew leases that were added in the meantime."""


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
        self._stream: Stream | None = None
        self._home: object = None
        """The process and event loop that own the stream."""
        self._woken = channel.io.event()
        self._pause_s = RETRY_FIRST_S
        self._logins = 0
        """The channel's number of logins when the stream was opened, which identifies its token."""
        self.fault: e.ClientError | None = None
        """The error of the last failed attempt to renew, or None if a response has come since."""

    def add(self, lease_id: int, ttl_s: float, asked_at: float | None = None) -> RenewalSession:
        """Start renewing a lease.

        The lease is lost if no response arrives within `ttl_s` of `asked_at`, the time when the
        grant request was sent (default: now).
        """
        now = self.channel.io.now() if asked_at is None else asked_at
        session = RenewalSession(lease_id=lease_id, now=now, ttl_s=ttl_s)
        self.sessions[lease_id] = session
        self.wake()
        return session

    def wake(self) -> None:
        """Wake `step` if it is waiting for the next renewal. Call this when the leases change."""
        self._woken.set()

    def interrupt(self) -> None:
        """Make `step` return, even if it is waiting for a response."""
        self.wake()
        stream = self._stream
        if stream is not None and self._home == self.channel.io.home():
            stream.interrupt()

    def close(self) -> None:
        """Close the stream."""
        stream, self._stream = self._stream, None
        if stream is not None and self._home == self.channel.io.home():
            stream.cancel()

    def step(self) -> list[LeaseKeepAliveResponse]:
        """Send the renewals that are due, then wait for responses or for the next renewal.

        Returns the keepalive responses that arrived. Each lease's `RenewalSession` has already been
        updated with its response. Raises ClientError if the client is closed, or if there is no
        leader and the renewer was created with `persistent=False`. Any other error is not raised,
        and the next call uses another member.
        """
        self._woken.clear()
        sessions = list(self.sessions.copy().values())
        now = self.channel.io.now()
        lost = min([each.deadline for each in sessions], default=NEVER)
        try:
            if any(each.due <= now for each in sessions):
                stream = self._opened(lost)
                for each in sessions:
                    if each.due <= now:
                        stream.send(each.request(now))
            if self._stream is None or all(each.sent_at is None for each in sessions):
                self._woken.wait(min(lost, min([each.due for each in sessions], default=now)))
                return []
            return self._responses(self._stream, sessions, lost)
        except e.ClientClosed:
            raise
        except e.ClientError as error:
            if error.message == e.NO_LEADER and not self._persistent:
                raise
            self._broken(error, lost)
            return []

    def _opened(self, until: float) -> Stream:
        home = self.channel.io.home()
        # A stream inherited through a fork belongs to the parent.
        if self._stream is None or self._home != home:
            self._stream, self._home = None, home
            self._stream = self.channel.stream(
                methods.LEASE_KEEP_ALIVE,
                methods.REQUIRE_LEADER,
                until,
                shares_token=self._persistent,
                wanted=lambda: bool(self.sessions),
            )
            self._logins = self.channel.logins
        return self._stream

    def _responses(
        self, stream: Stream, sessions: list[RenewalSession], lost: float
    ) -> list[LeaseKeepAliveResponse]:
        """Wait up to `POLL_INTERVAL_S` for responses, and return all that have arrived, if any.

        `lost` is the earliest time at which one of the leases counts as lost. The wait never
        extends past that time.
        """
        io = self.channel.io
        missed = min(each.response_due for each in sessions)
        due = min(each.due for each in sessions)
        wait_s = min(missed, due, lost) - io.now()
        if not stream.ready(min(max(wait_s, 0.0), POLL_INTERVAL_S)):
            if io.now() >= missed:
                raise e.Unavailable("the server does not respond")
            return []
        responses = []
        while (message := stream.take()) is not None:
            responses.append(self._received(message))
        if not responses and stream.ended():
            raise e.Unavailable("the server ended the keepalive stream")
        return responses

    def _received(self, message: bytes) -> LeaseKeepAliveResponse:
        self._pause_s, self.fault = RETRY_FIRST_S, None
        try:
            response = LeaseKeepAliveResponse.decode(message)
        except DecodeError as error:
            raise e.Internal(f"malformed response: {error}") from None
        session = self.sessions.get(response.ID)
        if session is not None:
            session.received(response)
        return response

    def _broken(self, error: e.ClientError, lost: float) -> None:
        """Handle a broken stream: replace the token or fail over, back off, and schedule the
        unanswered renewals to be sent again.

        `lost` is the earliest time at which one of the leases counts as lost. The backoff never
        extends past that time.
        """
        io = self.channel.io
        self.fault = error
        if self._stream is not None and error.message in e.STALE_TOKEN:
            self.channel.distrust_token(self._logins)
            self.close()
        elif self._stream is not None and self._home == io.home():
            stream, self._stream = self._stream, None
            self.channel.leave(stream.connection, error.message)
            stream.cancel()
        if self.sessions:
            io.sleep(min(self._pause_s, lost - io.now()))
        self._pause_s = min(self._pause_s * RETRY_GROWTH, RETRY_MAX_S)
        for session in self.sessions.copy().values():
            session.unanswered(io.now())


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
        while session.alive and channel.io.now() < session.deadline:
            for response in renewer.step():
                if response.TTL > 0:
                    yield response
    except e.Unavailable:
        return
    finally:
        renewer.close()


def renew_once(
    channel: Channel, lease_id: int, until: float | None = None, *, persistent: bool = True
) -> LeaseKeepAliveResponse:
    """Renew a lease once. Raises NotFound if the lease does not exist, or another ClientError.

    With `persistent`, retry after a broken connection or a rejected token until the deadline
    `until` (None: forever).
    """
    request = LeaseKeepAliveRequest(ID=lease_id).encode()
    while True:
        stream = channel.stream(methods.LEASE_KEEP_ALIVE, until=until, shares_token=persistent)
        logins = channel.logins
        try:
            stream.send(request, last=True)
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
            channel.io.sleep(RETRY_FIRST_S)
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
