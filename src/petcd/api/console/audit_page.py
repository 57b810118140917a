"""Serves a member's audit log to users with the root role.

Access is restricted because the log reveals which keys each client accesses, and the clients'
addresses. While authentication is disabled, any client may read the log, because any client can
then read all keys and list all users anyway.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.core.auth import Identity
from petcd.transport.grpc_status import UNAVAILABLE
from petcd.transport.http2.call import CancellableCall
from petcd.transport.router import UNARY, Method, Router
from petcd.wire.codec import DecodeError
from petcd.wire.console import AuditLogRequest, AuditLogResponse

AUDIT_LOG: Final = b"/petcd.Console/AuditLog"

ReadBack = Callable[[AuditLogRequest, Callable[[AuditLogResponse | OSError], None]], None]
"""A function that takes a request and a callback. It reads the requested audit records outside the
event loop, and then calls the callback on the event loop with the response or an OSError."""


class AuditPage:
    """Handles the console's AuditLog method, which returns one page of audit records.

    The constructor's `read` argument is the function that reads those records, or None if the
    member has no audit log.
    """

    def __init__(self, host: Host, read: ReadBack | None) -> None:
        self._host = host
        self._read = read

    def register(self, router: Router) -> None:
        """Add the method to the router."""
        router.add(Method(AUDIT_LOG, UNARY, self.show))

    def show(self, call: CancellableCall, body: bytes) -> None:
        """Respond with one page of audit records."""
        try:
            wanted = AuditLogRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return

        def response(found: AuditLogResponse | OSError) -> None:
            if isinstance(found, OSError):
                why = found.strerror or found
                call.fail(UNAVAILABLE, f"cannot read the audit log: {why}")
                return
            found.header = header_message(self._host, self._host.member.store.revision)
            call.reply(found.encode())

        def read() -> None:
            if self._read is None:
                response(AuditLogResponse(place="off"))
            else:
                self._read(wanted, response)

        if self._host.callers.are_checked:
            self._host.callers.admit(
                call, self._check, read, lambda rejection: call.fail(*status_of(rejection))
            )
        else:
            read()

    def _check(self, who: Identity) -> None:
        self._host.member.applier.access.check_root(who)
