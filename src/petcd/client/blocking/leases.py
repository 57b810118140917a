# Generated from petcd/client/aio/leases.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Client-side leases, kept alive in the background.

```
leases = Leases(channel)
lease = leases.grant(10, on_lost=lambda lease: ...)
lease.remaining(), lease.lost
lease.stop()          # stop renewing; the lease expires after its TTL
lease.revoke()        # revoke immediately
leases.close()        # after closing the channel
```

All leases of a client share one keepalive stream and one background task (a thread in the blocking
client), which runs only while there are leases. A lease is lost when the server reports that it has
expired, or when its TTL passes without a keepalive response. `lost` and `remaining()` compare the
lease's deadline with the current time on every call. They are therefore correct right after a
suspended process resumes or the machine wakes, even before the background task has run.

A lease belongs to the process that granted it: a forked child neither renews nor revokes it. The
code that the application's thread runs here takes no lock, because a signal handler can raise an
exception at any point.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from types import TracebackType
from typing import Self
from weakref import ref

from petcd.client import errors as e
from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Job
from petcd.client.blocking.items import call_back, check_callback, guard_block, guarded_exit
from petcd.client.blocking.lifecycle import Stateful
from petcd.client.blocking.renewer import Renewer, renew_once
from petcd.client.blocking.revocations import Revocations
from petcd.client.durations import Duration, to_seconds
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER
from petcd.client.renewal_session import RenewalSession
from petcd.client.requests import leases as requests
lazy from petcd.client.blocking.lifecycle import Status

SLOW_GRANT_SHARE = 0.1
"""A grant is slow if it takes more than this fraction of the TTL."""


class Lease(Stateful):
    """A lease returned by `client.lease`.

    Keys attached to the lease are deleted when it expires or is revoked. Used as a context manager,
    the lease is revoked when the block exits.

    A lease belongs to the process that granted it. In a forked child, `revoke`, `stop` and leaving
    the `with` block do nothing, and a lease that the parent renews automatically counts as lost.
    """

    def __init__(self, leases: Leases, session: RenewalSession) -> None:
        self._leases = leases
        self._session = session
        leases.sessions.add(ref(session, leases.sessions.discard))
        self._owner = Owner()
        self._renewal: _Renewal | None = None
        """The record of the automatic renewal, or None for a lease granted with `renew=False`."""

    @property
    def id(self) -> int:
        """The lease ID."""
        if self._renewal is not None:
            self._renewal.in_use = self
        return self._session.lease_id

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child of the process that owns the lease."""
        return self._owner.is_inherited

    @property
    def ttl(self) -> float:
        """The time to live that the server granted, in seconds."""
        return self._session.ttl_s

    @property
    def lost(self) -> bool:
        """Whether the lease has been revoked or may have expired. This makes no request."""
        return self.remaining() <= 0

    def _status(self) -> Status:
        if self.lost:
            if self._renewal is None or self._renewal.is_stopped or self.is_inherited:
                return "closed", None
            loss = e.NotFound("lost: it was revoked, or not renewed within its TTL")
            return "closed", loss.during(f"lease {self._session.lease_id}")
        if self._renewal is None:
            return "running", None
        if self._renewal.is_stopped:
            return "draining", None
        return self._leases._renewer.lifecycle.status()

    def remaining(self) -> float:
        """Return the number of seconds before the lease can expire, or 0 if it is lost.

        The time is counted from when the last successful renewal was sent, so it never
        overestimates. This makes no request.
        """
        if not self._session.alive or (self._renewal is not None and self.is_inherited):
            return 0.0
        return max(self._session.deadline - self._leases.now(), 0.0)

    def renew(self, *, timeout: Duration | None = None) -> None:
        """Renew the lease once, resetting its TTL. Only needed with `renew=False`.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            NotFound: The lease has expired or was revoked.
        """
        if self._renewal is not None and self.is_inherited:
            return
        calls, sent_at = self._leases.calls, self._leases.now()
        timeout_s = calls.timeout_s if timeout is None else to_seconds(timeout)
        until = None if timeout_s == inf else calls.deadline(timeout_s)
        try:
            response = renew_once(calls.channel, self.id, until)
        except e.ClientError as error:
            self._session.alive = self._session.alive and not isinstance(error, e.NotFound)
            error.during(f"renew lease {self.id}")
            raise
        self._session.renewed(float(response.TTL), sent_at)

    def revoke(self, *, timeout: Duration | None = None) -> None:
        """Revoke the lease and delete its keys. Revoking an expired lease is not an error.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.
        """
        if not self.is_inherited:
            self._stop()
            until = self._leases.calls.deadline(timeout)
            self._leases.io.finish(partial(self._revoke, until))

    def _revoke(self, until: float) -> None:
        self._stop()
        with suppress(e.NotFound):
            self._leases.calls.retry(requests.revoke(self._session.lease_id), until)
        self._session.alive = False

    def end(self, wait_s: Duration | None = None) -> None:
        """Revoke the lease without raising an error, as leaving its `with` block does.

        If the cluster is unreachable, the client keeps trying in the background until it is
        closed. The revocation completes even if the caller is cancelled or interrupted.

        Args:
            wait_s: How long to wait for the cluster, in seconds. `None` uses the client's timeout.
        """
        if not self.is_inherited:
            self._stop()
            self._leases.io.finish(partial(self._end, wait_s))

    def abandon(self) -> None:
        """Stop renewing the lease, and revoke it in the background. Returns immediately."""
        if not self.is_inherited:
            self._stop()
            self._leases.io.finish_later(partial(self._end, None))

    def _end(self, wait_s: Duration | None) -> None:
        self._session.alive = False
        try:
            self._revoke(self._leases.calls.deadline(wait_s))
        except e.ClientError as error:
            LOGGER.warning("a lease is left to expire: %s", error)
            if not isinstance(error, e.ClientClosed):
                self._revoke_later()

    def _revoke_later(self) -> None:
        if not self.is_inherited:
            self._leases.revocations().add(self._session.lease_id, self._session.deadline)

    def __enter__(self) -> Self:
        guard_block(self, self._leases.io, self.end)
        return self

    @guarded_exit
    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.end()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.id}, remaining={self.remaining():.1f})"

    def stop(self) -> None:
        """Stop renewing the lease, so that it expires after its TTL. `on_lost` is not called."""
        self._stop()

    def _stop(self) -> None:
        if self._renewal is not None and not self.is_inherited:
            self._renewal.is_stopped = True
            self._leases.forget(self._renewal)


class _Renewal:
    """The record of a lease that is renewed automatically.

    Until the application reads the lease's ID, no key can be attached to the lease. If the lease
    object is garbage collected before then, and has no `on_lost` callback, renewal stops. This
    happens when an interrupt or a cancellation keeps the new lease from reaching its owner.
    """

    __slots__ = ("in_use", "is_stopped", "lease", "on_lost", "session")

    def __init__(
        self,
        lease: Lease,
        session: RenewalSession,
        on_lost: Callable[[Lease], object] | None,
    ) -> None:
        self.lease = ref(lease)
        self.in_use = None if on_lost is None else lease
        """A strong reference, which keeps the lease renewed even if the application drops it."""
        self.session = session
        self.on_lost = on_lost
        self.is_stopped = False

    def report_loss(self) -> None:
        """Call the `on_lost` callback, unless renewal was stopped on purpose."""
        if self.on_lost is not None and not self.is_stopped:
            call_back(self.on_lost, self.in_use)


class Leases:
    """Grants a client's leases and keeps them alive."""

    def __init__(self, channel: Channel, timeout_s: float = inf) -> None:
        self.calls = Calls(channel, timeout_s)
        self.io = channel.io
        self.sessions: set[ref[RenewalSession]] = set()
        """The state of every lease object that exists, whether or not the lease is renewed. The
        Python callback of a `WeakSet` would swallow the exception of a signal handler."""
        self._start_empty()
        self.expiry_leases: dict[float, tuple[int, float]] = {}
        """Shared leases that recipes, such as queues, attach to keys so that the keys are deleted
        after a maximum age. The dict maps a maximum age in seconds to `(lease ID, deadline)`. New
        keys with that maximum age reuse the lease until the deadline."""

    def _start_empty(self) -> None:
        self._renewer = Renewer(self.calls.channel, persistent=True)
        self._leases: dict[int, _Renewal] = {}
        self._revocations = Revocations(self.calls)
        self._jobs: set[Job] = set()
        self._renewing = self.io.lock()
        """Held by the one background job that renews. Any other job ends immediately."""
        self._renewing_at: object = None
        """The process and event loop of the job that renews, or None if there is no such job."""
        self._owner = Owner()

    def revocations(self) -> Revocations:
        """Return the outstanding revocations of this process."""
        self._reset_after_fork()
        return self._revocations

    def now(self) -> float:
        """Return the current time on the clock that is used for lease deadlines."""
        return self.io.lease_time()

    def skip(self, seconds: float) -> None:
        """Take `seconds` off the remaining time of every lease. May be called from any thread."""
        for reference in self.sessions.copy():
            if (session := reference()) is not None:
                session.deadline -= seconds
        self.expiry_leases.clear()
        self.io.call_at_home(self._renewing_at, self._renewer.wake)

    def grant(
        self,
        ttl: Duration,
        on_lost: Callable[[Lease], object] | None = None,
        renew: bool = True,
        timeout: Duration | None = None,
        store: Callable[[Lease], object] | None = None,
    ) -> Lease:
        """Grant a lease, and pass it to `keep` if `renew` is set. Raises ClientError."""
        check_callback("on_lost", on_lost)
        call, until = requests.grant(ttl), self.calls.deadline(timeout)

        def attempt(until: float) -> tuple[float, tuple[int, int]]:
            self.calls.prepare(call, until)  # This time must not count against the lease.
            return self.now(), self.calls.attempt(call, until)

        asked_at, (lease_id, granted) = self.calls.repeat(attempt, until)
        ttl_s = float(granted)
        if renew:
            return self.keep(lease_id, ttl_s, on_lost, asked_at, store)
        return Lease(self, RenewalSession(lease_id=lease_id, now=asked_at, ttl_s=ttl_s))

    def grant_for_key(self, ttl: Duration, until: float) -> int:
        """Grant a lease that is never renewed, and return its ID. Raises ClientError.

        A grant without a response is repeated, because an unused lease only expires.
        """
        try:
            return (self.calls.retry(requests.grant(ttl), until))[0]
        except e.OutcomeUnknown as error:  # The key itself has certainly not been written.
            failure = e.out_of_time(e.CONTEXT_DEADLINE, unprocessed=True)
            raise failure.during(error.call, error.endpoint) from error

    def keep(
        self,
        lease_id: int,
        ttl: float,
        on_lost: Callable[[Lease], object] | None = None,
        asked_at: float | None = None,
        store: Callable[[Lease], object] | None = None,
    ) -> Lease:
        """Keep alive a lease that was granted for `ttl` seconds.

        `asked_at` is when the grant request was sent. Without it, the lease is renewed at once.
        `on_lost` is called once, soon after the lease is lost: in a new task in the asyncio client,
        and in a new thread in the blocking client. `store` gets the lease before renewal starts,
        so that its owner can end the lease even if an interrupt discards the result.
        """
        self._reset_after_fork()
        session = RenewalSession(lease_id=lease_id, now=self.now(), ttl_s=ttl)
        if asked_at is not None:
            session.renewed(ttl, asked_at)
        lease = Lease(self, session)
        renewal = lease._renewal = _Renewal(lease, session, on_lost)
        if asked_at is None:  # The caller knows the ID, so keys may already be attached.
            renewal.in_use = lease
        try:
            if store is not None:
                store(lease)
            self._leases[lease_id] = renewal
            self._renewer.sessions[lease_id] = session
            is_slow = asked_at is not None and self.now() > asked_at + ttl * SLOW_GRANT_SHARE
            if is_slow and not self._renewer.routes:
                # There may be no time to connect again, so take over the grant's connection.
                with suppress(e.ClientError):
                    self._renewer.open(self.now())
            self._renewer.wake()
            if self._renewing_at != self.io.home():
                self._jobs = {job for job in self._jobs.copy() if job.is_running()}
                self._jobs.add(self.io.spawn(self._renew))
        except BaseException:
            lease.abandon()
            raise
        return lease

    def forget(self, renewal: _Renewal) -> None:
        """Stop renewing a lease."""
        lease_id = renewal.session.lease_id
        if self._leases.get(lease_id) is renewal:
            self._renewer.sessions.pop(lease_id, None)
            self._leases.pop(lease_id, None)
        self._renewer.wake()

    def _reset_after_fork(self) -> None:
        """In a forked child, forget the inherited leases: the parent process renews them."""
        if self._owner.is_inherited:
            self._start_empty()

    def close(self) -> None:
        """Stop renewing all leases, and wait for the background job to finish."""
        self._reset_after_fork()
        for renewal in self._leases.copy().values():
            renewal.is_stopped = True
            self.forget(renewal)
        self._renewer.interrupt()
        for job in self._jobs.copy():
            job.join()

    # -- in the background -------------------------------------------------------------------------

    def _renew(self) -> None:
        """Renew until no lease is left, unless another job is already doing so.

        `keep` adds its lease before it reads `_renewing_at`, and this job looks for leases again
        after it has cleared `_renewing_at`. Either way, a new lease always gets a job.
        """
        owner, renewer, renewing = self._owner, self._renewer, self._renewing
        while self._leases and renewing.acquire(self.now()):
            try:
                self._renewing_at = self.io.home()
                # gevent's greenlets survive a fork, so this job must notice the fork itself.
                while not owner.is_inherited and self._drop_lost():
                    renewer.step()
            except e.ClientClosed:
                self._leases.clear()
            finally:
                renewer.close()
                if not owner.is_inherited:
                    self._renewing_at = None
                renewing.release()
            if owner.is_inherited:
                return

    def _drop_lost(self) -> bool:
        """Remove the lost leases and schedule their callbacks. Return whether any leases remain."""
        now = self.now()
        for renewal in self._leases.copy().values():
            session = renewal.session
            if renewal.is_stopped or renewal.lease() is None:
                self.forget(renewal)
            elif not session.alive or now >= session.deadline:
                cause = self._renewer.lifecycle.error or "no renewal was confirmed within its TTL"
                why = cause if session.alive else "it has expired or was revoked"
                LOGGER.warning("lease %d is lost: %s", session.lease_id, why)
                session.alive = False
                self.forget(renewal)
                if renewal.on_lost is not None:
                    self.io.spawn(renewal.report_loss)
        return bool(self._leases)
