"""Enforces the access levels of `wire.rpcs` on unary calls while authentication is enabled."""

from collections.abc import Callable
from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.callers import allow_all
from petcd.transport.http2.call import Call
from petcd.transport.router import Method
from petcd.wire.rpcs import BY_EFFECT, BY_KEY, OPEN, OPEN_3_7, RPCS, USER

Handler = Callable[[Call, bytes], Any]


class AccessGate:
    """Wraps the handlers of unary methods with permission checks."""

    def __init__(self, host: Host) -> None:
        self._callers = host.callers
        self._membership = host.member.membership
        self._check_root = host.member.applier.access.check_root

    @property
    def checks_auth(self) -> bool:
        """Whether authentication is enabled, so that callers must be checked."""
        return self._callers.are_checked

    def guard(self, method: Method, handler: Handler) -> Handler:
        """Return the handler to use for `method` while authentication is enabled."""
        rpc = RPCS[method.path]
        need = rpc.access
        if need in (OPEN, BY_KEY):
            return handler
        admit = self._callers.admit

        def guarded(call: Call, body: bytes) -> None:
            if need is OPEN_3_7 and self._membership.etcd_version >= (3, 7):
                handler(call, body)
                return
            is_for_users = need is USER or (need is BY_EFFECT and not rpc.writes(body))
            admit(
                call,
                allow_all if is_for_users else self._check_root,
                lambda: handler(call, body),
                lambda rejection: call.fail(*status_of(rejection)),
            )

        return guarded
