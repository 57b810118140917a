# Generated from petcd/client/aio/leases.py. Do not edit.
# Edit that file, then run: ./dev exec python -m tools.generate_blocking
"""Leases of a program, renewed in the background until it stops them.

```
leases = Leases(channel)
lease = leases.grant(10, on_lost=lambda lease: ...)
lease.remaining(), lease.lost
lease.stop()          # no more renewals: it ends by itself
lease.revoke()        # it ends now
leases.close()        # after the channel
```

All leases share one stream and one background task (a thread for the blocking client), which is
there only while there are leases.  A lease is lost when the server says so, or when its time has
passed without an answer.  `lost` and `remaining()` look at the clock, so they are right as soon as
a process goes on that was paused.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from math import inf
from types import TracebackType
from typing import Self

from petcd.client import errors as e
from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Job
from petcd.client.blocking.renewer import Renewer, renew_once
from petcd.client.renewal_session import RenewalSession
from petcd.client.requests import leases as requests


class Lease:
    """A lease of `client.lease`: keys that are put with it go when it ends.

    `id` is its number in the cluster. Used with `with`, it is revoked behind it.
    """

    def __init__(
        self,
        leases: Leases,
        session: RenewalSession,
        on_lost: Callable[[Lease], object] | None,
    ) -> None:
        self.id = session.lease_id
        self._leases = leases
        self._session = session
        self._on_lost = on_lost
        self._is_stopped = False

    @property
    def ttl(self) -> float:
        """Seconds that it lives after a renewal."""
        return self._session.ttl_s

    @property
    def lost(self) -> bool:
        """Whether it is gone, with its keys, as far as anybody can tell from here."""
        return self.remaining() <= 0

    def remaining(self) -> float:
        """Seconds that it lives for certain."""
        if not self._session.alive:
            return 0.0
        return max(self._session.deadline - self._leases.now(), 0.0)

    def renew(self, *, timeout: float | None = None) -> None:
        """Start its time afresh, which happens by itself unless `renew=False`. Raises NotFound when
        it has ended."""
        calls, sent_at = self._leases.calls, self._leases.now()
        timeout_s = calls.timeout_s if timeout is None else timeout
        until = None if timeout_s == inf else sent_at + timeout_s
        try:
            response = renew_once(calls.channel, self.id, until)
        except e.ClientError as error:
            self._session.alive = self._session.alive and not isinstance(error, e.NotFound)
            error.during(f"renew lease {self.id}")
            raise
        self._session.renewed(float(response.TTL), sent_at)

    def revoke(self, *, timeout: float | None = None) -> None:
        """End it now, and delete its keys. It is no error when it has ended already."""
        self.stop()
        with suppress(e.NotFound):
            self._leases.calls.send(requests.revoke(self.id), timeout)
        self._session.alive = False

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        with suppress(e.ClientError):  # it ends by itself when nobody can be told
            self.revoke()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id}, remaining={self.remaining():.1f})"

    def stop(self) -> None:
        """Renew it no more: it ends when its time is over. `on_lost` is not called any more."""
        self._is_stopped = True
        self._leases.forget(self)

    def tell(self) -> None:
        """Call `on_lost`."""
        if self._on_lost is not None and not self._is_stopped:
            self._on_lost(self)


class Leases:
    """The leases of one client."""

    def __init__(self, channel: Channel, timeout_s: float = inf) -> None:
        self.calls = Calls(channel, timeout_s)
        self._io = channel.io
        self._process = os.getpid()
        self._renewer = Renewer(channel, persistent=True)
        self._leases: dict[int, Lease] = {}
        self._changing = channel.io.lock()
        """Held while leases come and go, which decides whether there is a job."""
        self._job: Job | None = None
        self.expiry_leases: dict[int, tuple[int, float]] = {}
        """What the recipes of this client put keys with that are to go at an age: the lease for
        each, and until when it is good."""

    def now(self) -> float:
        """The time by which leases end."""
        return self._io.now()

    def grant(
        self,
        ttl: int,
        on_lost: Callable[[Lease], object] | None = None,
        renew: bool = True,
        timeout: float | None = None,
    ) -> Lease:
        """A new lease.  Raises ClientError."""
        asked_at = self.now()
        lease_id, granted = self.calls.send(requests.grant(ttl), timeout)
        ttl_s = float(granted)
        if renew:
            return self.keep(lease_id, ttl_s, on_lost, asked_at)
        return Lease(self, RenewalSession(lease_id=lease_id, now=asked_at, ttl_s=ttl_s), None)

    def keep(
        self,
        lease_id: int,
        ttl: float,
        on_lost: Callable[[Lease], object] | None = None,
        asked_at: float | None = None,
    ) -> Lease:
        """Renew a lease that has just been granted for `ttl` seconds, or was asked for at a time.

        `on_lost` is called once, soon after it is lost: where the client is async on its loop, else
        in a thread of its own.
        """
        self._changing.acquire()
        try:
            self._reset_after_fork()
            lease = Lease(self, self._renewer.add(lease_id, ttl, asked_at), on_lost)
            self._leases[lease_id] = lease
            if self._job is None or not self._job.is_running():
                self._job = self._io.spawn(self._renew)
        finally:
            self._changing.release()
        return lease

    def forget(self, lease: Lease) -> None:
        """Renew a lease no more."""
        self._changing.acquire()
        try:
            if self._leases.get(lease.id) is lease:
                self._remove(lease)
        finally:
            self._changing.release()
        self._renewer.wake()

    def _reset_after_fork(self) -> None:
        """Begin anew in a child process: who had leases before the fork renews them."""
        if self._process != os.getpid():
            self._process, self._leases, self._job = os.getpid(), {}, None
            self._renewer = Renewer(self.calls.channel, persistent=True)

    def _remove(self, lease: Lease) -> None:
        del self._leases[lease.id]
        del self._renewer.sessions[lease.id]

    def close(self) -> None:
        """Renew no lease any more, and wait until nothing runs."""
        self._reset_after_fork()
        for lease in list(self._leases.values()):
            lease.stop()
        self._renewer.interrupt()
        job = self._job
        if job is not None:
            job.join()

    # -- in the background -------------------------------------------------------------------------

    def _renew(self) -> None:
        try:
            while self._drop_lost():
                self._renewer.step()
        except e.ClientClosed:
            self._leases.clear()
            self._drop_lost()

    def _drop_lost(self) -> bool:
        """Let go of leases that are lost; whether there are others."""
        self._changing.acquire()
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
