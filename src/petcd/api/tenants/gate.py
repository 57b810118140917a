"""Applies the request rates to the gRPC methods, by wrapping their handlers.

Without configured limits nothing is wrapped, so the limits cost nothing. `wire.rpcs` says which
methods are exempt. A transaction that only deletes keys is exempt too. It may also read the single
keys that it deletes, as a compare-and-delete does.
"""

from collections.abc import Callable, Generator
from contextlib import suppress
from functools import partial
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.tenants.admission import operations
from petcd.api.tenants.limits import LimitExceeded, TenantLimits
from petcd.base.steps import StepBudget
from petcd.core.auth import AuthError
from petcd.transport.router import UNARY, Method
from petcd.wire.kv import TxnRequest
from petcd.wire.rpcs import EXEMPT, RPCS
from petcd.wire.stepwise import decode_steps, release_steps

Handler = Callable[..., Any]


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

    def _count(self, call: Any) -> LimitExceeded | None:
        """Count a call towards its user's rate. The handler rejects an unknown caller."""
        if self._host.callers.are_checked:
            with suppress(AuthError):
                return self._limits.count_request(self._host.callers.who(call).user)
        return None

    def _reject(self, end: Callable[[int, str], None], rejection: LimitExceeded) -> None:
        self._limits.reject(rejection, lambda error: end(*status_of(error)))

    def _unary(self, handler: Handler, call: Any, body: bytes) -> None:
        if rejection := self._count(call):
            self._reject(call.fail, rejection)
        else:
            handler(call, body)

    def _stream(self, handler: Handler, call: Any) -> None:
        if rejection := self._count(call):
            self._reject(call.finish, rejection)
        else:
            handler(call)

    def _txn(self, handler: Handler, call: Any, body: bytes) -> None:
        def checked(rejection: LimitExceeded, only_deletes: bool | Exception) -> None:
            if only_deletes is True:
                handler(call, body)
            else:
                self._reject(call.fail, rejection)

        if rejection := self._count(call):
            steps = self._only_deletes(body)
            self._host.scheduler.run(steps, checked, rejection, name="Txn limits", caller=call)
        else:
            handler(call, body)

    def _only_deletes(self, body: bytes) -> Generator[None, None, bool]:
        request = yield from decode_steps(TxnRequest, body, self._host.max_txn_ops)
        budget, deleted, read, does_more = StepBudget(), set(), set(), False
        for op in operations(request):
            if op.request_delete_range is not None:
                deleted.add(op.request_delete_range.key)
            elif op.request_range is not None and not op.request_range.range_end:
                read.add(op.request_range.key)
            elif op.request_txn is None:
                does_more = True
            if budget.spend():
                yield
        yield from release_steps(request)
        return bool(deleted) and read <= deleted and not does_more
