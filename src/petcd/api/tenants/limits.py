"""Decides whether a tenant's request is within its limits, and paces the rejections.

Rates are token buckets that hold one second of requests. A client that retries immediately would
keep the member busy with rejections, so only a few rejections per second are sent immediately. The
others are delayed, which slows such a client down.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from petcd.api.large_responses import Clock
from petcd.api.service_host import Host
from petcd.api.tenants.usage import PrefixUsage, Totals, Usage, stored_bytes
from petcd.base.errors import Overloaded

ANY_USER: Final = "*"
USAGE_INTERVAL_S: Final = 0.1
# About what a key's revisions, version and framing add to the size of its key and value.
METADATA_BYTES: Final = 20
PROMPT_REJECTIONS_PER_S: Final = 20
REJECTION_DELAY_S: Final = 0.5
# Each delayed rejection holds a call. Further rejections are sent immediately.
DELAYED_MAX: Final = 20_000
RATE, BYTES, KEYS = "rate", "bytes", "keys"


@dataclass(frozen=True, slots=True)
class TenantSettings:
    """The configured limits: requests per second by user, and bytes and keys by prefix."""

    rates: Mapping[str, int]
    bytes_max: Mapping[bytes, int]
    keys_max: Mapping[bytes, int]


class LimitExceeded(Overloaded):
    """A tenant, which is a user or a prefix, has exceeded the limit RATE, BYTES or KEYS."""

    def __init__(self, text: str, *, tenant: str, limit: str) -> None:
        super().__init__(text)
        self.tenant = tenant
        self.limit = limit


class _Bucket:
    """A token bucket."""

    __slots__ = ("_filled_s", "_tokens", "per_s")

    def __init__(self, per_s: int, now_s: float) -> None:
        self.per_s = per_s
        self._tokens = float(per_s)
        self._filled_s = now_s

    def take(self, now_s: float) -> bool:
        self._tokens = min(self.per_s, self._tokens + (now_s - self._filled_s) * self.per_s)
        self._filled_s = now_s
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


class TenantLimits:
    """The limits of one member. `rejected_total` counts the rejections by (limit, tenant)."""

    def __init__(self, settings: TenantSettings, host: Host, loop: Clock) -> None:
        self.settings = settings
        self.usage = Usage(host.member.store, {*settings.bytes_max, *settings.keys_max})
        self.rejected_total: Counter[tuple[str, str]] = Counter()
        self._store = host.member.store
        self._users = host.member.applier.users
        self._loop = loop
        self._requests: dict[str, _Bucket] = {}
        self._rejections: dict[tuple[str, str], _Bucket] = {}
        self._delayed_count = 0
        self._measuring = host.scheduler.job("tenant usage", self.usage.step)
        if self.usage.prefixes:
            self._measure()

    def _measure(self) -> None:
        self._measuring.start()
        self._loop.call_later(USAGE_INTERVAL_S, self._measure)

    def is_exempt(self, user: str) -> bool:
        """Whether no limit applies to `user`, which is empty for an anonymous request."""
        return bool(user) and self._users.is_root(user)

    def count_request(self, user: str) -> LimitExceeded | None:
        """Count one request of `user`. Return the error if the request exceeds the user's rate."""
        bucket, now_s = self._requests.get(user), self._loop.time()
        if bucket is None:
            rates = self.settings.rates
            per_s = rates.get(user) or rates.get(ANY_USER)
            if not user or not per_s:
                return None
            bucket = self._requests[user] = _Bucket(per_s, now_s)
        if bucket.take(now_s):
            return None
        text = f'petcd: user "{user}" exceeded the limit of {bucket.per_s} requests per second'
        return LimitExceeded(f"{text}; retry later", tenant=user, limit=RATE)

    def add_growth(self, growth: dict[PrefixUsage, Totals], key: bytes, value_bytes: int) -> None:
        """Add to `growth` how much a put would add to each limited prefix of its key."""
        usages = self.usage.containing(key)
        if not usages:
            return
        old = self._store.get(key)
        size_bytes = len(key) + value_bytes + METADATA_BYTES - stored_bytes(old)
        if old is not None and size_bytes <= METADATA_BYTES:
            return  # within the error of the estimate, so a full prefix can still update its keys
        for usage in usages:
            growth.setdefault(usage, Totals()).add(old is None, size_bytes)

    def admit_growth(self, growth: dict[PrefixUsage, Totals]) -> LimitExceeded | None:
        """Count a write's `growth`, or return the error if the write would exceed a limit."""
        rejection = self._excess(growth)
        if rejection is not None and self.usage.is_behind:
            self.usage.step()  # the client may have just deleted keys
            rejection = self._excess(growth)
        if rejection is None:
            for usage, added in growth.items():
                usage.admitted.add(added.keys, added.size_bytes)
        return rejection

    def admit_put(self, key: bytes, value_bytes: int) -> LimitExceeded | None:
        """Count a put, or return the error if the put would exceed a prefix's limit."""
        growth: dict[PrefixUsage, Totals] = {}
        self.add_growth(growth, key, value_bytes)
        return self.admit_growth(growth) if growth else None

    def _excess(self, growth: dict[PrefixUsage, Totals]) -> LimitExceeded | None:
        for usage, added in growth.items():
            stored, admitted = usage.stored, usage.admitted
            for limit, limits, used, more in (
                (KEYS, self.settings.keys_max, stored.keys + admitted.keys, added.keys),
                (
                    BYTES,
                    self.settings.bytes_max,
                    stored.size_bytes + admitted.size_bytes,
                    added.size_bytes,
                ),
            ):
                most = limits.get(usage.prefix)
                if most is not None and more and used + more > most:
                    prefix = usage.prefix.decode("utf-8", "replace")
                    text = f'petcd: prefix "{prefix}" would exceed its limit of {most} {limit}'
                    text += "; delete keys or raise the limit"
                    return LimitExceeded(text, tenant=prefix, limit=limit)
        return None

    def reject(self, rejection: LimitExceeded, send: Callable[[Exception], None]) -> None:
        """Count a rejection, and call `send(rejection)` immediately or after a delay."""
        name, now_s = (rejection.limit, rejection.tenant), self._loop.time()
        self.rejected_total[name] += 1
        bucket = self._rejections.get(name)
        if bucket is None:
            bucket = self._rejections[name] = _Bucket(PROMPT_REJECTIONS_PER_S, now_s)
        if bucket.take(now_s) or self._delayed_count >= DELAYED_MAX:
            send(rejection)
            return

        def send_delayed() -> None:
            self._delayed_count -= 1
            send(rejection)

        self._delayed_count += 1
        self._loop.call_later(REJECTION_DELAY_S, send_delayed)
