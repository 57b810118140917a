"""Decides when a lease must be renewed and when it is lost. No I/O: the caller passes in the time.

```
  successful request sent        TTL/3 later: next renewal due            TTL later: lost
  |------------------------------|----------------------------------------|
```

The server restarts the TTL when it reads a keepalive request. This module counts from the earlier
moment when the request was sent, so it never overestimates the lease's lifetime. The schedule is
otherwise modeled on the lessor in etcd's client/v3, which counts from when the response arrives.
"""

from __future__ import annotations

from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

NEVER = float("inf")
RESPONSE_TIMEOUT_FRACTION = 1 / 6
"""How long to wait for a keepalive response before failing over to another member, as a fraction of
the lease's TTL."""


class RenewalSession:
    """The renewal state of one lease. `due` is the time of the next renewal. `deadline` is the time
    after which the lease counts as lost unless a renewal has succeeded."""

    __slots__ = ("__weakref__", "alive", "deadline", "due", "lease_id", "sent_at", "ttl_s")

    def __init__(self, *, lease_id: int, now: float, ttl_s: float) -> None:
        """Start tracking a lease. The first renewal is due immediately. Unless a renewal succeeds,
        the lease counts as lost at the time `now + ttl_s`."""
        self.lease_id = lease_id
        self.ttl_s = ttl_s
        self.due = now
        self.deadline = now + ttl_s
        self.sent_at: float | None = None
        """When the pending request was sent, or None if no request is pending."""
        self.alive = True

    @property
    def response_due(self) -> float:
        """The time at which to stop waiting for the pending request's response, or `NEVER`."""
        return (
            NEVER if self.sent_at is None else self.sent_at + self.ttl_s * RESPONSE_TIMEOUT_FRACTION
        )

    def request(self, now: float) -> bytes:
        """Return the encoded keepalive request, and mark it as pending."""
        self.due, self.sent_at = NEVER, now
        return LeaseKeepAliveRequest(ID=self.lease_id).encode()

    def unanswered(self, now: float) -> None:
        """Give up on the pending request, and make a new renewal due immediately."""
        if self.sent_at is not None:
            self.due, self.sent_at = now, None

    def received(self, response: LeaseKeepAliveResponse) -> None:
        """Apply a keepalive response for this lease."""
        sent_at, self.sent_at = self.sent_at, None
        if response.TTL <= 0:
            self.alive = False
        elif sent_at is not None:
            self.renewed(float(response.TTL), sent_at)

    def renewed(self, ttl_s: float, sent_at: float) -> None:
        """Record that the request sent at `sent_at` renewed the lease for `ttl_s` seconds."""
        self.ttl_s = ttl_s
        self.due = sent_at + ttl_s / 3
        self.deadline = sent_at + ttl_s
