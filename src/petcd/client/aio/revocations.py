"""Revokes the leases that a client gave up while the cluster was unavailable.

Such a lease does not expire on time, because each new leader restarts every TTL. Its keys would
block their former owner, and everybody else, for a whole TTL after the outage.

A lease that is only lost is not revoked: its holder may still be inside a critical section.

`petcd.client.blocking.revocations` is generated from this file.
"""

from contextlib import suppress

from petcd.client import errors as e
from petcd.client.aio.calls import Calls
from petcd.client.aio.lifecycle import Lifecycle
from petcd.client.forks import Owner
from petcd.client.requests import leases


class Revocations:
    """The outstanding revocations of one process, which one background job retries."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._io = calls.channel.io
        self._owner = Owner()
        self._retrying = self._io.lock()
        self._deadlines: dict[int, float] = {}
        """When each lease expires without an outage. No lease is granted during an outage, so the
        dict does not keep growing."""

    def add(self, lease_id: int, deadline: float) -> None:
        """Revoke a lease as soon as the cluster allows it."""
        self._deadlines[lease_id] = deadline
        self._io.spawn(self._retry)

    async def flush(self, until: float) -> e.ClientError | None:
        """Try each revocation once. Return the last rejection, and raise any other ClientError."""
        rejection = None
        for lease_id, deadline in self._outstanding().items():
            try:
                with suppress(e.NotFound):
                    await self._calls.attempt(leases.revoke(lease_id), until)
            except (*e.TRANSIENT, e.ClientClosed):
                raise
            except e.ClientError as error:
                if self._io.lease_time() < deadline:
                    rejection = error
                    continue
            self._deadlines.pop(lease_id, None)
        return rejection

    def _outstanding(self) -> dict[int, float]:
        return {} if self._owner.is_inherited else self._deadlines.copy()

    async def _retry(self) -> None:
        lifecycle = Lifecycle(self._io)
        lifecycle.running()
        while self._outstanding() and await self._retrying.acquire(self._io.now()):
            try:
                if rejection := await self.flush(self._calls.deadline(None)):
                    raise rejection
            except e.ClientClosed:
                return
            except e.ClientError as error:
                await lifecycle.recover(error)
            finally:
                self._retrying.release()
