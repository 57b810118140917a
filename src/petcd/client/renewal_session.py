"""Decides when a lease must be renewed and when it is lost. No I/O: the caller passes in the time.

```
  successful request sent        TTL/3 later: next renewal due            TTL later: lost
  |------------------------------|----------------------------------------|
```

The server restarts the TTL when it reads a keepalive request. This module counts from the earlier
moment when the request was sent, so it never overestimates the lease's lifetime. The schedule is
otherwise modeled on the lessor in etcd's client/v3, which counts from when the response arrives.

A renewal is sent every TTL/3 even if earlier responses are outstanding, so a lease survives any
round-trip time below two thirds of its TTL.
"""

from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

NEVER = float("inf")


class RenewalSession:
    """The renewal state of one lease. `due` is the time of the next renewal. `deadline` is the time
    after which the lease counts as lost unless a renewal has succeeded."""

    __slots__ = (
        "__weakref__",
        "alive",
        "deadline",
        "due",
        "lease_id",
        "renewed_at",
        "sent_at",
        "ttl_s",
    )

    def __init__(self, *, lease_id: int, now: float, ttl_s: float) -> None:
        """Start tracking a lease. The first renewal is due immediately. Unless a renewal succeeds,
        the lease counts as lost at the time `now + ttl_s`."""
        self.lease_id = lease_id
        self.ttl_s = ttl_s
        self.due = now
        self.deadline = now + ttl_s
        self.sent_at = self.renewed_at = -NEVER
        """When the last request was sent, and when the last confirmed request was sent."""
        self.alive = True

    def request(self, now: float) -> bytes:
        """Return the encoded keepalive request, and schedule the next renewal."""
        self.due, self.sent_at = now + self.ttl_s / 3, now
        return LeaseKeepAliveRequest(ID=self.lease_id).encode()

    def repeat(self, now: float) -> None:
        """Make a renewal due immediately if the last request is unconfirmed."""
        if self.sent_at > self.renewed_at:
            self.due = now

    def received(self, response: LeaseKeepAliveResponse, sent_at: float) -> None:
        """Apply the response to the keepalive request that was sent at `sent_at`."""
        if response.TTL <= 0:
            self.alive = False
        else:
            self.renewed(float(response.TTL), sent_at)

    def renewed(self, ttl_s: float, sent_at: float) -> None:
        """Record that the request sent at `sent_at` renewed the lease for `ttl_s` seconds."""
        if sent_at >= self.renewed_at:
            self.ttl_s, self.renewed_at = ttl_s, sent_at
            self.due = max(self.sent_at, sent_at) + ttl_s / 3
            self.deadline = sent_at + ttl_s
