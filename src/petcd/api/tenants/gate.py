"""Applies the tenant limits to the gRPC methods, by wrapping their handlers.

Without configured limits nothing is wrapped, so the limits cost nothing. DeleteRange, LeaseRevoke,
LeaseKeepAlive, Unlock and Resign are never wrapped. A transaction that can delete keys but cannot
put keys is exempt too. Watch is not limited, because etcd's clients do not reopen a rejected watch
stream.

A malformed request is passed on, so that its handler reports the error.
"""

from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.tenants.limits import LimitExceeded, TenantLimits
from petcd.api.tenants.usage import PrefixUsage, Totals
from petcd.core.auth import AuthError
from petcd.transport.router import Router
from petcd.wire.codec import DecodeError
from petcd.wire.election import CampaignRequest, ProclaimRequest
from petcd.wire.fast.hot import parse_put
from petcd.wire.kv import TxnRequest
from petcd.wire.lock import LockRequest
from petcd.wire.stepwise import Pace, decode_steps, release_steps

Handler = Callable[..., Any]
# Returns the key that a request puts, and the length of the value.
PutOf = Callable[[bytes], tuple[bytes, int]]

_RATE_LIMITED: Final = frozenset(
    (
        *("Range", "Put", "LeaseGrant", "LeaseTimeToLive", "LeaseLeases", "MemberList", "Status"),
        *("Lock", "Campaign", "Proclaim", "Leader", "UserGet", "RoleGet"),
    )
)
# The cost of looking up the current size of one key, in the units of `Pace`.
_PUT_ITEMS: Final = 8


def _put(body: bytes) -> tuple[bytes, int]:
    key, value, *_ = parse_put(body)
    return key, len(value)


def _lock(body: bytes) -> tuple[bytes, int]:
    request = LockRequest.decode(body)
    return b"%b/%x" % (request.name, request.lease), 0


def _campaign(body: bytes) -> tuple[bytes, int]:
    request = CampaignRequest.decode(body)
    return b"%b/%x" % (request.name, request.lease), len(request.value)


def _proclaim(body: bytes) -> tuple[bytes, int]:
    request = ProclaimRequest.decode(body)
    return b"" if request.leader is None else request.leader.key, len(request.value)


_PUTS: Final[dict[str, PutOf]] = {
    "Put": _put,
    "Lock": _lock,
    "Campaign": _campaign,
    "Proclaim": _proclaim,
}


class TenantGate:
    """Checks each call against the tenant limits before its handler runs."""

    def __init__(self, host: Host, limits: TenantLimits) -> None:
        self._host = host
        self._limits = limits

    def guard(self, router: Router) -> None:
        """Wrap the handlers of the router's limited methods."""
        for method in router.methods():
            if method.name == "Txn":
                method.handler = partial(self._txn, method.handler)
            elif method.name == "RangeStream":
                method.handler = partial(self._stream, method.handler)
            elif method.name in _RATE_LIMITED:
                put_of = _PUTS.get(method.name) if self._limits.usage.prefixes else None
                method.handler = partial(self._unary, method.handler, put_of)

    def _user_of(self, call: Any) -> str:
        """Return the caller's name, or "" if the caller is unknown. The handler authenticates."""
        callers = self._host.callers
        if callers.are_checked:
            with suppress(AuthError):
                return callers.who(call).user
        return ""

    def _reject(self, call: Any, rejection: LimitExceeded) -> None:
        self._limits.reject(rejection, lambda error: call.fail(*status_of(error)))

    def _unary(self, handler: Handler, put_of: PutOf | None, call: Any, body: bytes) -> None:
        limits, user = self._limits, self._user_of(call)
        if not limits.is_exempt(user):
            rejection = limits.count_request(user)
            if rejection is None and put_of is not None:
                with suppress(DecodeError):
                    rejection = self._admit_put(call, *put_of(body))
            if rejection is not None:
                self._reject(call, rejection)
                return
        handler(call, body)

    def _admit_put(self, call: Any, key: bytes, value_bytes: int) -> LimitExceeded | None:
        return self._limits.admit_put(key, value_bytes) if self._may_put(call, key) else None

    def _may_put(self, call: Any, key: bytes) -> bool:
        """Whether the caller may write `key`. A denied write must not use up another's limit."""
        callers, rules = self._host.callers, self._host.member.applier.access
        return not callers.are_checked or not callers.denial(call, rules.check_put, key, 0, False)

    def _stream(self, handler: Handler, call: Any) -> None:
        user = self._user_of(call)
        rejection = None if self._limits.is_exempt(user) else self._limits.count_request(user)
        if rejection is None:
            handler(call)
        else:
            self._limits.reject(rejection, lambda error: call.finish(*status_of(error)))

    def _txn(self, handler: Handler, call: Any, body: bytes) -> None:
        limits, user = self._limits, self._user_of(call)
        if limits.is_exempt(user):
            handler(call, body)
            return
        over_rate = limits.count_request(user)
        if over_rate is None and not limits.usage.prefixes:
            handler(call, body)
            return
        steps, context = self._check_txn(call, body, over_rate), (handler, call, body)
        self._host.scheduler.run(steps, self._txn_checked, context, name="Txn limits", caller=call)

    def _txn_checked(self, context: tuple[Handler, Any, bytes], outcome: object) -> None:
        handler, call, body = context
        if isinstance(outcome, LimitExceeded):
            self._reject(call, outcome)
        elif isinstance(outcome, Exception) and not isinstance(outcome, DecodeError):
            call.fail(*status_of(outcome))
        else:
            handler(call, body)

    def _check_txn(
        self, call: Any, body: bytes, over_rate: LimitExceeded | None
    ) -> Generator[None, None, LimitExceeded | None]:
        """Return the rejection of a transaction, if any. The puts of all branches count."""
        request = yield from decode_steps(TxnRequest, body, self._host.max_txn_ops)
        growth: dict[PrefixUsage, Totals] = {}
        put_keys: set[bytes] = set()
        pace, pending, deletes = Pace(), [request], False
        while pending:
            txn = pending.pop()
            for op in (*txn.success, *txn.failure):
                put = op.request_put
                deletes = deletes or op.request_delete_range is not None
                if op.request_txn is not None:
                    pending.append(op.request_txn)
                elif put is not None and put.key not in put_keys:
                    put_keys.add(put.key)
                    if over_rate is None and self._may_put(call, put.key):
                        self._limits.add_growth(growth, put.key, len(put.value))
                if pace.is_due(_PUT_ITEMS):
                    yield
        yield from release_steps(request)
        if deletes and not put_keys:
            return None
        return over_rate or self._limits.admit_growth(growth)
