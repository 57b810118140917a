"""Applies the request rates to the gRPC methods, by wrapping their handlers.

Without configured limits nothing is wrapped, so the limits cost nothing. `wire.rpcs` says which
methods are exempt. A transaction that only deletes keys is exempt too, so that a user over the rate
can still release locks and space.

A compare-and-delete also reads: its response shows the result of the comparison, and may contain
the single keys that it would delete. Only the response shows which branch ran, so such a
transaction is counted afterwards if it deleted nothing. Over the rate, a rejection then replaces
the response. The rejection is truthful, because the transaction changed nothing.
"""

from collections.abc import Callable, Generator
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.tenants.admission import operations
from petcd.api.tenants.limits import TenantLimits
from petcd.base.steps import StepBudget
from petcd.core.auth import AuthError
from petcd.transport.router import UNARY, Method
from petcd.wire.kv import TxnRequest
from petcd.wire.outlines import deleted_keys
from petcd.wire.rpcs import EXEMPT, RPCS
from petcd.wire.stepwise import decode_steps, release_steps

Handler = Callable[..., Any]


class _Charge(Enum):
    """When a transaction counts towards its user's rate."""

    ALWAYS = auto()
    UNLESS_IT_DELETED = auto()
    NEVER = auto()


class _ConditionalDelete:
    """Wraps a Txn call. If no key was deleted, passes the sending of the response to `charge`."""

    def __init__(self, call: Any, charge: Callable[[Callable[[], None]], None]) -> None:
        vars(self).update(_call=call, _charge=charge)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._call, name, value)

    def reply(self, body: bytes) -> None:
        self._finish([body], partial(self._call.reply, body))

    def reply_parts(self, parts: list[bytes]) -> None:
        self._finish(parts, partial(self._call.reply_parts, parts))

    def _finish(self, parts: list[bytes], send: Callable[[], None]) -> None:
        if deleted_keys(parts):
            send()
        else:
            self._charge(send)


class TenantGate:
    """Checks each call against the tenant limits before its handler runs."""

    def __init__(self, host: Host, limits: TenantLimits) -> None:
        self._host = host
        self._limits = limits

    def intercept(self, method: Method) -> Method:
        """Return a method that checks the limits before it calls `method`."""
        if RPCS[method.path].rate_limit is EXEMPT or not self._limits.settings.rates:
            return method
        if method.kind != UNARY:
            return method.with_handler(partial(self._stream, method.handler))
        if method.name == "Txn":
            return method.with_handler(partial(self._txn, method.handler))
        return method.with_handler(partial(self._unary, method.handler))

    def _user(self, call: Any) -> str:
        """Return the user of a call, or "". The handler rejects an unknown caller."""
        if self._host.callers.are_checked:
            with suppress(AuthError):
                return self._host.callers.who(call).user
        return ""

    def _charge(
        self, user: str, end: Callable[[int, str], None], proceed: Callable[[], None]
    ) -> None:
        """Count a request. Call `proceed` within the user's rate, and `end` over the rate."""
        if rejection := self._limits.count_request(user):
            self._limits.reject(rejection, lambda error: end(*status_of(error)))
        else:
            proceed()

    def _unary(self, handler: Handler, call: Any, body: bytes) -> None:
        self._charge(self._user(call), call.fail, partial(handler, call, body))

    def _stream(self, handler: Handler, call: Any) -> None:
        self._charge(self._user(call), call.finish, partial(handler, call))

    def _txn(self, handler: Handler, call: Any, body: bytes) -> None:
        def classified(user: str, when: _Charge | Exception) -> None:
            charge = partial(self._charge, user, call.fail)
            if when is _Charge.NEVER:
                handler(call, body)
            elif when is _Charge.UNLESS_IT_DELETED:
                handler(_ConditionalDelete(call, charge), body)
            else:
                charge(partial(handler, call, body))

        user = self._user(call)
        if self._limits.rate_of(user):
            steps = self._classify(body)
            self._host.scheduler.run(steps, classified, user, name="Txn limits", caller=call)
        else:
            handler(call, body)

    def _classify(self, body: bytes) -> Generator[None, None, _Charge]:
        request = yield from decode_steps(TxnRequest, body, self._host.max_txn_ops)
        budget, deleted, read = StepBudget(), set(), set()
        compares, does_more = bool(request.compare), False
        for op in operations(request):
            if op.request_delete_range is not None:
                deleted.add(op.request_delete_range.key)
            elif op.request_range is not None and not op.request_range.range_end:
                read.add(op.request_range.key)
            elif op.request_txn is not None:
                compares = compares or bool(op.request_txn.compare)
            else:
                does_more = True
            if budget.spend():
                yield
        yield from release_steps(request)
        if does_more or not deleted or not read <= deleted:
            return _Charge.ALWAYS
        return _Charge.UNLESS_IT_DELETED if compares or read else _Charge.NEVER
