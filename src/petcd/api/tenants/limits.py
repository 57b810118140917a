"""Decides whether a tenant's request is within its limits, and paces the rejections.

Rates are token buckets that hold one second of requests. A client that retries immediately would
keep the member busy with rejections, so only a few rejections per second are sent immediately. The
others are delayed, which slows such a client down.

A client that sends a smaller write after a rejection, as a queue's worker does, must not be slowed
down. Each admitted write therefore earns its connection one immediate rejection by a storage limit.
A loop that only retries a rejected write earns nothing, and is still slowed down.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from petcd.api.errors import PREFIX_LIMIT
from petcd.api.large_responses import Clock
from petcd.api.service_host import Applied, Host, Propose
from petcd.api.tenants.admission import Admission
from petcd.api.tenants.usage import BYTES, KEYS, Usage
from petcd.base.errors import Overloaded
from petcd.base.frozen import Frozen
from petcd.base.memory_budget import holder_of
from petcd.core.member.apply import PUT, TXN, V2, Outcome
from petcd.core.member.errors import Stopped, TimedOut
from petcd.wire.fast.hot import parse_put, parse_signed

ANY_USER: Final = "*"
USAGE_INTERVAL_S: Final = 0.1
READ_RETRY_S: Final = 1.0
PROMPT_REJECTIONS_PER_S: Final = 20
REJECTION_DELAY_S: Final = 0.5
# Each delayed rejection holds a call. Further rejections are sent immediately.
DELAYED_MAX: Final = 20_000
# A connection saves enough rejections for its concurrent writes, but not for a long retry loop.
CREDIT_MAX: Final = 256
CREDITED_CONNECTIONS_MAX: Final = 10_000
RATE: Final = "rate"


class TenantSettings(Frozen):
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


class _Credits:
    """The immediate rejections that the most recently writing connections have earned."""

    def __init__(self) -> None:
        # The keys are IDs, so that no closed connection stays in memory. A new connection can
        # inherit an ID, but each credit is still spent only once.
        self._counts: OrderedDict[int, int] = OrderedDict()

    def earn(self, caller: object) -> None:
        key = id(holder_of(caller))
        self._counts[key] = min(self._counts.pop(key, 0) + 1, CREDIT_MAX)
        if len(self._counts) > CREDITED_CONNECTIONS_MAX:
            self._counts.popitem(last=False)

    def spend(self, caller: object) -> bool:
        key = id(holder_of(caller))
        if not self._counts.get(key):
            return False
        self._counts[key] -= 1
        return True


class TenantLimits:
    """The limits of one member. `rejected_total` counts the rejections by (limit, tenant)."""

    def __init__(self, settings: TenantSettings, host: Host, loop: Clock) -> None:
        self.settings = settings
        self.usage = Usage(host.member.store, {*settings.bytes_max, *settings.keys_max})
        self.rejected_total: Counter[tuple[str, str]] = Counter()
        self._host = host
        self._storage = {BYTES: settings.bytes_max, KEYS: settings.keys_max}
        self._claimed: set[bytes] = set()
        self._users = host.member.applier.users
        self._loop = loop
        self._requests: dict[str, _Bucket] = {}
        self._rejections: dict[tuple[str, str], _Bucket] = {}
        self._credits = _Credits()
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

    def rate_of(self, user: str) -> int:
        """Return how many requests per second `user` may send, or 0 if there is no limit."""
        rates = self.settings.rates
        if not user or self.is_exempt(user):
            return 0
        return rates.get(user) or rates.get(ANY_USER, 0)

    def count_request(self, user: str) -> LimitExceeded | None:
        """Count one request of `user`. Return the error if the request exceeds the user's rate."""
        per_s = self.rate_of(user)
        if not per_s:
            return None
        bucket, now_s = self._requests.get(user), self._loop.time()
        if bucket is None:
            bucket = self._requests[user] = _Bucket(per_s, now_s)
        if bucket.take(now_s):
            return None
        text = f'petcd: user "{user}" exceeded the limit of {bucket.per_s} requests per second'
        return LimitExceeded(f"{text}; retry later", tenant=user, limit=RATE)

    def propose(
        self,
        propose: Propose,
        request_id: int,
        data: bytes,
        finish: Applied[Any],
        context: Any,
        caller: object,
    ) -> None:
        """Pass a client's proposal on to `propose`, unless it would exceed a storage limit."""
        _, kind, body, user, _ = parse_signed(data)
        may_grow = self.usage.containing(parse_put(body)[0]) if kind == PUT else kind in (TXN, V2)
        if not may_grow or self.is_exempt(user):
            propose(request_id, data, finish, context, caller)
            return
        host = self._host
        admission = Admission(host.member.applier.v2, self.usage, self._claimed)

        def ended(context: Any, outcome: Outcome) -> None:
            self._release(admission, outcome if isinstance(outcome, TimedOut) else None)
            finish(context, outcome)

        def checked(context: Any, outcome: tuple[str, bytes] | Exception | None) -> None:
            if outcome is None:
                self._credits.earn(caller)
                propose(request_id, data, ended, context, caller)
            elif isinstance(outcome, Exception):
                ended(context, outcome)
            else:
                self._release(admission, None)
                is_earned = self._credits.spend(caller)
                self.reject(self._exceeded(*outcome), partial(finish, context), is_earned=is_earned)

        steps = admission.check(kind, body, self._storage, host.max_txn_ops)
        host.scheduler.run(steps, checked, context, name="tenant limits", caller=caller)

    def _release(self, admission: Admission, failure: Exception | None) -> None:
        """Release a write's reservations.

        A write that timed out may still be applied, so it waits until a linearizable read succeeds.
        """
        if failure is None:
            steps = admission.release()
            if next(steps, True) is None:  # the first step must precede the client's next write
                self._host.scheduler.run(steps, lambda *_: None, None, name="tenant limits")
        elif not isinstance(failure, Stopped):
            self._loop.call_later(READ_RETRY_S, partial(self._host.read, self._release, admission))

    def _exceeded(self, limit: str, prefix: bytes) -> LimitExceeded:
        name, most = prefix.decode("utf-8", "replace"), self._storage[limit][prefix]
        text = f'{PREFIX_LIMIT}"{name}" would exceed its limit of {most} {limit}'
        return LimitExceeded(f"{text}; delete keys or raise the limit", tenant=name, limit=limit)

    def reject(
        self,
        rejection: LimitExceeded,
        send: Callable[[Exception], None],
        *,
        is_earned: bool = False,
    ) -> None:
        """Count a rejection, and call `send(rejection)` immediately or after a delay.

        An earned rejection is sent immediately, and delays no other rejection of the tenant.
        """
        name, now_s = (rejection.limit, rejection.tenant), self._loop.time()
        self.rejected_total[name] += 1
        bucket = self._rejections.get(name)
        if bucket is None:
            bucket = self._rejections[name] = _Bucket(PROMPT_REJECTIONS_PER_S, now_s)
        if is_earned or bucket.take(now_s) or self._delayed_count >= DELAYED_MAX:
            send(rejection)
            return

        def send_delayed() -> None:
            self._delayed_count -= 1
            send(rejection)

        self._delayed_count += 1
        self._loop.call_later(REJECTION_DELAY_S, send_delayed)
