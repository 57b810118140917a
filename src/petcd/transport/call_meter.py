"""Samples the requests that a member serves, for `petcd top`.

The transports report each finished call and each stream message here. Most reports only decrement
a counter. A request counts as one unit plus one unit per KiB, and is sampled with a probability of
its units divided by `Sampler.interval`. A sample's weight is the inverse of that probability, so
sums of weights estimate the real figures, and a rare large request is never missed.

The interval starts at 1 in each second, and doubles after every `SAMPLES_PER_INTERVAL` samples. A
quiet member therefore records every request, and a busy member a few hundred per second. Memory
does not depend on the number of clients, users or keys. `petcd.api.usage.traffic` groups the
samples.
"""

from collections import deque
from collections.abc import Callable
from random import random
from time import monotonic
from typing import Any, Final

SAMPLES_PER_INTERVAL: Final = 64
# More than the samples of the busiest five seconds.
SAMPLES_MAX: Final = 8192
SLOW_REQUESTS_MAX: Final = 200
# A call keeps this much of its request, which contains the beginning of the key.
HEAD_BYTES: Final = 300

# Returns the key in the head of a request, and whether the request is a write.
Describe = Callable[[bytes], tuple[bytes, bool]]


def head_of(request: bytes) -> bytes:
    """Return the part of a request that its call keeps for the meter."""
    return request if len(request) <= HEAD_BYTES else request[:HEAD_BYTES]


class Sample:
    """One request, or the messages of a stream. `requests` is 0 for messages to the client."""

    def __init__(self, call: Any, method: str, key: bytes, is_write: bool) -> None:
        identity = call.identity
        self.at_s: float = monotonic()
        self.client: str = call.peer
        self.user: str = "" if identity is None else identity.user
        self.method = method
        self.key = key
        self.is_write = is_write
        self.weight = 0.0
        self.requests = 0
        self.received_bytes = 0
        self.sent_bytes = 0
        self.took_s = 0.0


class Sampler:
    """Holds a member's recent samples, and every request that took longer than `slow_s`."""

    def __init__(self, slow_s: float) -> None:
        self.slow_s = slow_s
        self.samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        self.slow: deque[Sample] = deque(maxlen=SLOW_REQUESTS_MAX)
        self.interval = 1
        self._taken = 0
        self._units_left = 1

    def restart(self) -> None:
        """Sample every request again. Call this once per second."""
        self.interval, self._taken, self._units_left = 1, 0, 1

    def weigh(self, size_bytes: int) -> float:
        """Return the weight of a request of this size, or 0 if the request is not sampled."""
        units, interval = 1 + (size_bytes >> 10), self.interval
        weight = 1.0
        if units < interval:
            self._units_left -= units
            if self._units_left > 0:
                return 0.0
            hits = 0
            while self._units_left <= 0:
                self._units_left += self._gap()
                hits += 1
            weight = hits * interval / units
        self._taken += 1
        if self._taken == SAMPLES_PER_INTERVAL:
            self.interval, self._taken = 2 * interval, 0
            self._units_left = self._gap()
        return weight

    def _gap(self) -> int:
        """Return a random gap whose mean is the interval, so that no pattern of requests hides."""
        return 1 + int(random() * (2 * self.interval - 1))


class CallMeter:
    """Reports the calls of one method to a sampler.

    A `call` needs the attributes `peer` and `identity`. If `may_wait` is true, the method blocks
    by design, and its calls never count as slow.
    """

    def __init__(self, sampler: Sampler, name: str, describe: Describe, may_wait: bool) -> None:
        self._sampler = sampler
        self._name = name
        self._describe = describe
        self._may_wait = may_wait

    def note(
        self, call: Any, head: bytes, requests: int, received: int, sent: int, took_s: float
    ) -> None:
        """Report a finished call or a stream's messages. `received` and `sent` are in bytes."""
        sampler = self._sampler
        weight = sampler.weigh(received + sent)
        is_slow = took_s > sampler.slow_s and not self._may_wait
        if weight == 0.0 and not is_slow:
            return
        key, is_write = self._describe(head)
        sample = Sample(call, self._name, key, is_write)
        sample.weight, sample.requests, sample.took_s = weight, requests, took_s
        sample.received_bytes, sample.sent_bytes = received, sent
        if weight > 0.0:
            sampler.samples.append(sample)
        if is_slow:
            sampler.slow.append(sample)


class MeteredRequest:
    """An HTTP request whose responder reports to a meter. `request` is an `HttpRequest`."""

    def __init__(self, meter: CallMeter, request: Any, head: bytes, size_bytes: int) -> None:
        self._meter = meter
        self._request = request
        self._head = head
        self._size_bytes = size_bytes
        self._started_s: float = monotonic()

    def responded(self, sent_bytes: int) -> None:
        """Report that the response has begun, with this many bytes of its body."""
        took_s = monotonic() - self._started_s
        self._meter.note(self._request, self._head, 1, self._size_bytes, sent_bytes, took_s)

    def streamed(self, sent_bytes: int) -> None:
        """Report a later part of the response's body."""
        self._meter.note(self._request, self._head, 0, 0, sent_bytes, 0.0)
