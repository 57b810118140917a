"""Renews leases over one stream, which is opened again whenever it breaks.

```
renewer = Renewer(channel)
renewer.add(lease_id, ttl_s=10.0)
while renewer.sessions:
    for answer in await renewer.turn(): ...
```

`petcd.client.blocking.renewer` is generated from this file.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.aio.channel import Channel
from petcd.client.aio.connection import Stream
from petcd.client.renewal_session import NEVER, RenewalSession
from petcd.wire.codec import DecodeError
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

FIRST_RESPONSE_EXTRA_S = 1.0
"""The first answer for a lease of unknown length may take the dial timeout and this."""
RETRY_FIRST_S = 0.02
RETRY_GROWTH = 2.0
RETRY_MAX_S = 0.5
"""Pauses before a broken stream is opened again; etcd's client always waits the longest."""
POLL_INTERVAL_S = 0.1
"""While an answer is late, so often a turn ends for leases that have come meanwhile."""


class Renewer:
    """Some leases of a channel.  One task or thread takes turns; others may `wake` it.

    A `persistent` one goes on while there is no leader: another member may know one.
    """

    def __init__(self, channel: Channel, *, persistent: bool = False) -> None:
        self.channel = channel
        self._persistent = persistent
        self.sessions: dict[int, RenewalSession] = {}
        self._stream: Stream | None = None
        self._home: object = None
        """Where the stream can be used."""
        self._woken = channel.io.event()
        self._pause_s = RETRY_FIRST_S

    def add(self, lease_id: int, ttl_s: float, asked_at: float | None = None) -> RenewalSession:
        """Renew a lease from now on.  It is lost when no answer comes for `ttl_s`, at first, since
        it was asked for."""
        now = self.channel.io.now() if asked_at is None else asked_at
        session = RenewalSession(lease_id=lease_id, now=now, ttl_s=ttl_s)
        self.sessions[lease_id] = session
        self.wake()
        return session

    def wake(self) -> None:
        """End a turn that waits: there is something new."""
        self._woken.set()

    def interrupt(self) -> None:
        """End a turn, also one that waits for an answer."""
        self.wake()
        if self._stream is not None:
            self._stream.interrupt()

    def close(self) -> None:
        """Give the stream up."""
        stream, self._stream = self._stream, None
        if stream is not None and self._home == self.channel.io.home():
            stream.cancel()

    async def step(self) -> list[LeaseKeepAliveResponse]:
        """Send what is due, then wait for answers or for what is due next.  What has come is
        counted already.  Raises ClientError when the cluster has no leader or the client is closed;
        after any other the next turn asks another member."""
        self._woken.clear()
        sessions = list(self.sessions.copy().values())
        now = self.channel.io.now()
        lost = min([each.deadline for each in sessions], default=NEVER)
        try:
            if any(each.due <= now for each in sessions):
                stream = await self._opened(lost)
                for each in sessions:
                    if each.due <= now:
                        stream.send(each.request(now))
            if self._stream is None or all(each.sent_at is None for each in sessions):
                await self._woken.wait(min([each.due for each in sessions], default=now))
                return []
            return await self._responses(self._stream, sessions, lost)
        except e.ClientClosed:
            raise
        except e.ClientError as error:
            if error.message == e.NO_LEADER and not self._persistent:
                raise
            await self._broken(lost)
            return []

    async def _opened(self, until: float) -> Stream:
        home = self.channel.io.home()
        if self._stream is None or self._home != home:  # a parent's before a fork is not ours
            self._stream, self._home = None, home
            self._stream = await self.channel.stream(
                methods.LEASE_KEEP_ALIVE, methods.REQUIRE_LEADER, until
            )
        return self._stream

    async def _responses(
        self, stream: Stream, sessions: list[RenewalSession], lost: float
    ) -> list[LeaseKeepAliveResponse]:
        """Answers that have come when the first has; none when others are due before."""
        io = self.channel.io
        missed = min(each.response_due for each in sessions)
        due = min(each.due for each in sessions)
        wait_s = min(missed, due, lost) - io.now()
        if not await stream.ready(min(max(wait_s, 0.0), POLL_INTERVAL_S)):
            if io.now() >= missed:
                raise e.Unavailable("the server does not answer")
            return []
        responses = []
        while (message := stream.take()) is not None:
            responses.append(self._received(message))
        if not responses and stream.ended():
            raise e.Unavailable("the server ended the keepalive stream")
        return responses

    def _received(self, message: bytes) -> LeaseKeepAliveResponse:
        self._pause_s = RETRY_FIRST_S
        try:
            response = LeaseKeepAliveResponse.decode(message)
        except DecodeError as error:
            raise e.Internal(f"malformed answer: {error}") from None
        session = self.sessions.get(response.ID)
        if session is not None:
            session.received(response)
        return response

    async def _broken(self, lost: float) -> None:
        """Ask another member soon."""
        io = self.channel.io
        if self._stream is not None:
            left = self._stream.connection
            self.close()
            self.channel.leave(left)
        await io.sleep(min(self._pause_s, lost - io.now()))
        self._pause_s = min(self._pause_s * RETRY_GROWTH, RETRY_MAX_S)
        for session in self.sessions.copy().values():
            session.unanswered(io.now())


async def renew(
    channel: Channel, lease_id: int, *, persistent: bool = False
) -> AsyncIterator[LeaseKeepAliveResponse]:
    """Keep a lease alive: one answer for each renewal, until the lease or the leader is gone.
    `persistent`: until the lease is."""
    renewer = Renewer(channel, persistent=persistent)
    session = renewer.add(lease_id, channel.dial_timeout_s + FIRST_RESPONSE_EXTRA_S)
    try:
        while session.alive and channel.io.now() < session.deadline:
            for response in await renewer.step():
                if response.TTL > 0:
                    yield response
    except e.Unavailable:
        return
    finally:
        renewer.close()


async def renew_once(
    channel: Channel, lease_id: int, until: float | None = None, *, persistent: bool = True
) -> LeaseKeepAliveResponse:
    """Renew a lease once.  Raises NotFound when there is none, ClientError otherwise; a broken
    connection is tried again until a time of the clock, None for ever, if `persistent`."""
    request = LeaseKeepAliveRequest(ID=lease_id).encode()
    while True:
        stream = await channel.stream(methods.LEASE_KEEP_ALIVE, until=until)
        stream.send(request, last=True)
        try:
            message = await stream.receive(None if until is None else until - channel.io.now())
        except (e.Unavailable, e.Internal):
            channel.leave(stream.connection)
            if not persistent:
                raise
            await channel.io.sleep(RETRY_FIRST_S)
            continue
        finally:
            stream.cancel()
        response = LeaseKeepAliveResponse.decode(message or b"")
        if response.TTL <= 0:
            raise e.NotFound(e.LEASE_NOT_FOUND)
        return response
