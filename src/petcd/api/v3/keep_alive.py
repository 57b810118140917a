"""LeaseKeepAlive: the renewals of one stream, answered in the order in which they were asked for.

They go on side by side, so that those that a leader gets together share one confirmation. Of a
client that asks for more than `UNANSWERED_MAX` nothing is read until it has answers.
"""

from __future__ import annotations

from collections import deque

from petcd.api.errors import status_of
from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.transport.http2.call import Call
from petcd.wire.codec import DecodeError
from petcd.wire.header import ResponseHeader
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse

UNANSWERED_MAX = 1_000


class _Renewal:
    """One of them; `outcome` is None until it is known."""

    __slots__ = ("header", "lease_id", "outcome")

    def __init__(self, lease_id: int, header: ResponseHeader) -> None:
        self.lease_id = lease_id
        self.header = header
        self.outcome: object = None


class Renewals:
    """Those of one call, until the client will ask for no more and has every answer."""

    def __init__(self, host: Host, call: Call) -> None:
        self._host = host
        self._call = call
        self._unanswered: deque[_Renewal] = deque()
        self._half_closed = False
        call.on_message = self._ask
        call.on_half_close = self._ended

    def _ask(self, body: bytes) -> None:
        host = self._host
        try:
            request = LeaseKeepAliveRequest.decode(body)
        except DecodeError as error:
            self._call.finish(*status_of(error))
            return
        # The header is taken before the renewal, so that its revision is never above the one at
        # which a lease that expires now is revoked.
        renewal = _Renewal(request.ID, header_message(host, host.member.store.revision))
        self._unanswered.append(renewal)
        if len(self._unanswered) == UNANSWERED_MAX:
            self._call.pause_reading()
        if host.callers.are_checked:
            self._renew_if_allowed(renewal)
        else:
            host.leases.renew(request.ID, self._renewed, renewal)

    def _renew_if_allowed(self, renewal: _Renewal) -> None:
        """Those who may write all keys of a lease may keep it."""
        host, lease_id = self._host, renewal.lease_id
        self._call.identity = None  # streams outlive tokens, whose time begins anew with each use
        host.callers.admit(
            self._call,
            lambda who: host.member.applier.access.check_lease(who, lease_id),
            lambda: host.leases.renew(lease_id, self._renewed, renewal),
            lambda refusal: self._renewed(renewal, refusal),
        )

    def _ended(self) -> None:
        self._half_closed = True
        if not self._unanswered:
            self._call.finish()

    def _renewed(self, renewal: _Renewal, outcome: object) -> None:
        renewal.outcome = outcome
        unanswered = self._unanswered
        while unanswered and unanswered[0].outcome is not None:
            self._answer(unanswered.popleft())
            if len(unanswered) == UNANSWERED_MAX // 2 and self._call.read_paused:
                self._call.resume_reading()
        if self._half_closed and not unanswered:
            self._call.finish()

    def _answer(self, renewal: _Renewal) -> None:
        outcome = renewal.outcome
        if isinstance(outcome, Exception):
            self._call.finish(*status_of(outcome))
            return
        assert isinstance(outcome, int), outcome
        response = LeaseKeepAliveResponse(header=renewal.header, ID=renewal.lease_id, TTL=outcome)
        self._call.send(response.encode())
