"""When a lease is renewed, and when it is lost: no socket, times are passed in.

```
  answered            a third of the TTL later: due          a TTL after the answered request: lost
  |------------------------------|-------------------------------------------|
```

The server counts from when it has read the request, so counting from when it was sent is never too
long.  Source: the behaviour of etcd's client/v3 lessor, which counts from the answer.
"""

from __future__ import annotations

from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

NEVER = float("inf")
RESPONSE_TIMEOUT_FRACTION = 1 / 6
"""The part of a TTL that a member has to answer in, before another is asked."""


class RenewalSession:
    """One lease.  It is to be renewed at `due`, and is lost once `deadline` has passed."""

    __slots__ = ("alive", "deadline", "due", "lease_id", "sent_at", "ttl_s")

    def __init__(self, *, lease_id: int, now: float, ttl_s: float) -> None:
        """`ttl_s` is how long it lives without an answer."""
        self.lease_id = lease_id
        self.ttl_s = ttl_s
        self.due = now
        self.deadline = now + ttl_s
        self.sent_at: float | None = None
        """When the request was sent that has no answer yet."""
        self.alive = True

    @property
    def response_due(self) -> float:
        """When an answer is missed."""
        return (
            NEVER if self.sent_at is None else self.sent_at + self.ttl_s * RESPONSE_TIMEOUT_FRACTION
        )

    def request(self, now: float) -> bytes:
        """The message to send at `due`."""
        self.due, self.sent_at = NEVER, now
        return LeaseKeepAliveRequest(ID=self.lease_id).encode()

    def unanswered(self, now: float) -> None:
        """No answer will come: ask again."""
        if self.sent_at is not None:
            self.due, self.sent_at = now, None

    def received(self, response: LeaseKeepAliveResponse) -> None:
        """Take an answer for this lease."""
        sent_at, self.sent_at = self.sent_at, None
        if response.TTL <= 0:
            self.alive = False
        elif sent_at is not None:
            self.renewed(float(response.TTL), sent_at)

    def renewed(self, ttl_s: float, sent_at: float) -> None:
        """A request that was sent at that time has got it another TTL."""
        self.ttl_s = ttl_s
        self.due = sent_at + ttl_s / 3
        self.deadline = sent_at + ttl_s
