"""Client-side leases, kept alive in the background.

```
leases = Leases(channel)
lease = await leases.grant(10, on_lost=lambda lease: ...)
lease.remaining(), lease.lost
await lease.stop()          # stop renewing; the lease expires after its TTL
await lease.revoke()        # revoke immediately
await leases.close()        # after closing the channel
```

All leases of a client share one keepalive stream and one background task (a thread in the blocking
client), which runs only while there are leases. A lease is lost when the server reports that it has
expired, or when its TTL passes without a keepalive response. `lost` and `remaining()` compare the
lease's deadline with the current time on every call. They are therefore correct right after a
suspended process resumes, even before the background task has run.

`petcd.client.blocking.leases` is generated from this file.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Self

from petcd.client import errors as e
from petcd.client.aio.calls import Calls
from petcd.client.aio.channel import Channel
from petcd.client.aio.io import Job
from petcd.client.aio.renewer import Renewer, renew_once
from petcd.client.renewal_session import RenewalSession
from petcd.client.requests import leases as requests


class AsyncLease:
    """A lease returned by `client.lease`.

    Keys attached to the lease are deleted when it expires or is revoked. Used as a context manager,
    the lease is revoked when the block exits.

    Attributes:
        id (int): The lease ID.
    """

    def __init__(
        self,
        leases: Leases,
        session: RenewalSession,
        on_lost: Callable[[AsyncLease], object] | None,
    ) -> None:
        self.id = session.lease_id
        self._leases = leases
        self._session = session
        self._on_lost = on_lost
        self._is_stopped = False

    @property
    def ttl(self) -> float:
        """The time to live that the server granted, in seconds."""
        return self._session.ttl_s

    @property
    def lost(self) -> bool:
        """Whether the lease has been revoked or may have expired. This makes no request."""
        return self.remaining() <= 0

    def remaining(self) -> float:
        """Return the number of seconds before the lease can expire, or 0 if it is lost.

        The time is counted from when the last successful renewal was sent, so it never
        overestimates. This makes no request.
        """
        if not self._session.alive:
            return 0.0
        return max(self._session.deadline - self._leases.now(), 0.0)

    async def renew(self, *, timeout: float | None = None) -> None:
        """Renew the lease once, resetting its TTL. Only needed with `renew=False`.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            NotFound: The lease has expired or was revoked.
        """
        calls, sent_at = self._leases.calls, self._leases.now()
        timeout_s = calls.timeout_s if timeout is None else timeout
        until = None if timeout_s == inf else sent_at + timeout_s
        try:
            response = await renew_once(calls.channel, self.id, until)
        except e.ClientError as error:
            self._session.alive = self._session.alive and not isinstance(error, e.NotFound)
            error.during(f"renew lease {self.id}")
            raise
        self._session.renewed(float(response.TTL), sent_at)

    async def revoke(self, *, timeout: float | None = None) -> None:
        """Revoke the lease and delete its keys. Revoking an expired lease is not an error.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.
        """
        await self.stop()
        with suppress(e.NotFound):
            await self._leases.calls.send(requests.revoke(self.id), timeout)
        self._session.alive = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        with suppress(e.ClientError):  # If the revocation fails, the lease expires after its TTL.
            await self.revoke()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id}, remaining={self.remaining():.1f})"

    async def stop(self) -> None:
        """Stop renewing the lease, so that it expires after its TTL. `on_lost` is not called."""
        self._is_stopped = True
        await self._leases.forget(self)

    async def tell(self) -> None:
        """Call the `on_lost` callback, unless renewal was stopped on purpose with `stop`. For
        internal use."""
        if self._on_lost is not None and not self._is_stopped:
            self._on_lost(self)


class Leases:
    """Grants a client's leases and keeps them alive."""

    def __init__(self, channel: Channel, timeout_s: float = inf) -> None:
        self.calls = Calls(channel, timeout_s)
        self._io = channel.io
        self._process = os.getpid()
        self._renewer = Renewer(channel, persistent=True)
        self._leases: dict[int, AsyncLease] = {}
        self._changing = channel.io.lock()
        """A lock that is held while `_leases` changes. It also covers starting the renewal task for
        the first lease, and ending that task after the last lease is gone."""
        self._job: Job | None = None
        self.expiry_leases: dict[int, tuple[int, float]] = {}
        """Shared leases that recipes, such as queues, attach to keys so that the keys are deleted
        after a maximum age. The dict maps a maximum age in seconds to `(lease ID, deadline)`. New
        keys with that maximum age reuse the lease until the deadline."""

    def now(self) -> float:
        """Return the current time on the clock that is used for lease deadlines."""
        return self._io.now()

    async def grant(
        self,
        ttl: int,
        on_lost: Callable[[AsyncLease], object] | None = None,
        renew: bool = True,
        timeout: float | None = None,
    ) -> AsyncLease:
        """Grant a lease, and keep it alive if `renew` is set. Raises ClientError."""
        asked_at = self.now()
        lease_id, granted = await self.calls.send(requests.grant(ttl), timeout)
        ttl_s = float(granted)
        if renew:
            return await self.keep(lease_id, ttl_s, on_lost, asked_at)
        return AsyncLease(self, RenewalSession(lease_id=lease_id, now=asked_at, ttl_s=ttl_s), None)

    async def keep(
        self,
        lease_id: int,
        ttl: float,
        on_lost: Callable[[AsyncLease], object] | None = None,
        asked_at: float | None = None,
    ) -> AsyncLease:
        """Keep alive a lease that was granted for `ttl` seconds.

        `asked_at` is when the grant request was sent; the default is now. `on_lost` is called once,
        soon after the lease is lost: on the event loop in the asyncio client, and in a separate
        thread in the blocking client.
        """
        await self._changing.acquire()
        try:
            self._reset_after_fork()
            lease = AsyncLease(self, self._renewer.add(lease_id, ttl, asked_at), on_lost)
            self._leases[lease_id] = lease
            if self._job is None or not self._job.is_running():
                self._job = self._io.spawn(self._renew)
        finally:
            self._changing.release()
        return lease

    async def forget(self, lease: AsyncLease) -> None:
        """Stop renewing a lease."""
        await self._changing.acquire()
        try:
            if self._leases.get(lease.id) is lease:
                self._remove(lease)
        finally:
            self._changing.release()
        self._renewer.wake()

    def _reset_after_fork(self) -> None:
        """In a forked child, forget the inherited leases: the parent process renews them."""
        if self._process != os.getpid():
            self._process, self._leases, self._job = os.getpid(), {}, None
            self._renewer = Renewer(self.calls.channel, persistent=True)

    def _remove(self, lease: AsyncLease) -> None:
        del self._leases[lease.id]
        del self._renewer.sessions[lease.id]

    async def close(self) -> None:
        """Stop renewing all leases, and wait for the background job to finish."""
        self._reset_after_fork()
        for lease in list(self._leases.values()):
            await lease.stop()
        self._renewer.interrupt()
        job = self._job
        if job is not None:
            await job.join()

    # -- in the background -------------------------------------------------------------------------

    async def _renew(self) -> None:
        try:
            while await self._drop_lost():
                await self._renewer.step()
        except e.ClientClosed:
            self._leases.clear()
            await self._drop_lost()

    async def _drop_lost(self) -> bool:
        """Remove the lost leases and schedule their callbacks. Return whether any leases remain."""
        await self._changing.acquire()
        try:
            for lease in [each for each in self._leases.values() if each.lost]:
                self._remove(lease)
                self._io.spawn(lease.tell)
            if not self._leases:
                self._renewer.close()
                self._job = None
            return bool(self._leases)
        finally:
            self._changing.release()
