"""LeaseKeepAlive: renews leases and responds in request order.

The renewals of a stream run concurrently, so that the leader can confirm its leadership for a whole
batch of renewals with one quorum round trip. Once `PENDING_MAX` renewals are pending, the server
stops reading from the stream until half of them have completed.
"""

from collections import deque

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.credentials import TokenHold
from petcd.api.v3.header import header_message
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.header import ResponseHeader
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

PENDING_MAX = 1_000


class _Renewal:
    """A pending renewal. `outcome` is None until the result is known."""

    __slots__ = ("header", "lease_id", "outcome")

    def __init__(self, lease_id: int, header: ResponseHeader) -> None:
        self.lease_id = lease_id
        self.header = header
        self.outcome: int | Exception | None = None


class Renewals:
    """Serves one LeaseKeepAlive stream.

    The stream ends once the client has closed its sending side and every renewal request has been
    responded to.
    """

    def __init__(self, host: Host, call: Call) -> None:
        self._host = host
        self._call = call
        self._pending: deque[_Renewal] = deque()
        self._half_closed = False
        self._token = TokenHold(host, call)
        call.on_cancel = self._token.release
        call.on_message = self._receive
        call.on_half_close = self._ended

    def _receive(self, body: bytes) -> None:
        host = self._host
        try:
            request = LeaseKeepAliveRequest.decode(body)
        except DecodeError as error:
            self._finish(*status_of(error))
            return
        # Build the header before renewing. The lease may be revoked right after the renewal, and a
        # header built later could report a successful renewal at a revision after the revocation.
        renewal = _Renewal(request.ID, header_message(host, host.member.store.revision))
        self._pending.append(renewal)
        if len(self._pending) == PENDING_MAX:
            self._call.pause_reading()
        if host.callers.are_checked:
            self._renew_if_allowed(renewal)
        else:
            host.leases.renew(request.ID, self._renewed, renewal, self._call)

    def _renew_if_allowed(self, renewal: _Renewal) -> None:
        """Renew the lease if the user has write permission for every key attached to it."""
        host, lease_id = self._host, renewal.lease_id
        # Clear the cached user, so that the client's auth token is validated again.
        self._call.identity = None
        host.callers.admit(
            self._call,
            lambda who: host.member.applier.access.check_lease(who, lease_id),
            lambda: host.leases.renew(lease_id, self._renewed, renewal, self._call),
            lambda rejection: self._renewed(renewal, rejection),
        )

    def _finish(self, code: int = 0, message: str = "") -> None:
        self._token.release()
        self._call.finish(code, message)

    def _ended(self) -> None:
        self._half_closed = True
        if not self._pending:
            self._finish()

    def _renewed(self, renewal: _Renewal, outcome: int | Exception) -> None:
        renewal.outcome = outcome
        pending = self._pending
        while pending and pending[0].outcome is not None:
            self._respond(pending.popleft())
            if len(pending) == PENDING_MAX // 2 and self._call.read_paused:
                self._call.resume_reading()
        if self._half_closed and not pending:
            self._finish()

    def _respond(self, renewal: _Renewal) -> None:
        outcome = renewal.outcome
        if isinstance(outcome, Exception):
            self._finish(*status_of(outcome))
            return
        assert isinstance(outcome, int), outcome
        response = LeaseKeepAliveResponse(header=renewal.header, ID=renewal.lease_id, TTL=outcome)
        self._call.send(response.encode())
