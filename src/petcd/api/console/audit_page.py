"""Serves a member's audit log to users with the root role.

Access is restricted because the log reveals which keys each client accesses, and the clients'
addresses. While authentication is disabled, any client may read the log, because any client can
then read all keys and list all users anyway.
"""

from collections.abc import Callable

from petcd.api.errors import CallError
from petcd.api.service_host import Host
from petcd.api.tasks import Promise
from petcd.api.v3.header import header_message
from petcd.transport.grpc_status import UNAVAILABLE
from petcd.transport.http2.call import CancellableCall
from petcd.wire.console import AuditLogRequest, AuditLogResponse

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

    async def show(self, call: CancellableCall, request: AuditLogRequest) -> AuditLogResponse:
        """Respond with one page of audit records."""
        page = Promise[AuditLogResponse]()
        if self._read is None:
            page.resolve(AuditLogResponse(place="off"))
        else:
            self._read(request, page.resolve)
        try:
            response = await page
        except OSError as error:
            why = error.strerror or error
            raise CallError(UNAVAILABLE, f"cannot read the audit log: {why}") from None
        response.header = header_message(self._host, self._host.member.store.revision)
        return response
