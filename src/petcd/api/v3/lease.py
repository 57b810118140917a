"""etcdserverpb.Lease: grants, revokes, renews and lists leases.

Grants and revocations go through the Raft log. Renewals and TimeToLive requests are served by the
leader. Grants, revocations and renewals are frequent, so they use callbacks.
"""

from typing import cast

from petcd.api.errors import status_of
from petcd.api.service_host import Host, read_barrier
from petcd.api.service_host import LeaseStatus as TtlAndKeys
from petcd.api.tasks import Promise
from petcd.api.v3.header import header_message
from petcd.api.v3.keep_alive import Renewals
from petcd.api.v3.proposing import fail_write, propose_body
from petcd.api.v3.unary import Building, Response, encode_in_steps, serve_unary
from petcd.base.steps import StepBudget
from petcd.core.lease import LeaseExists, LeaseNotFound
from petcd.core.member.apply import LEASE_GRANT, LEASE_REVOKE, Outcome
from petcd.core.member.errors import NoSpace
from petcd.core.member.quota import LEASE_OVERHEAD_BYTES
from petcd.transport.http2.call import Call
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.codec import DecodeError
from petcd.wire.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseLeasesRequest,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseRevokeResponse,
    LeaseStatus,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)

# The cost of checking the permissions for one key or lease, in `StepBudget` items.
_CHECK_ITEMS = 6


class LeaseService:
    """Handlers of the Lease service."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._lessor = host.member.lessor
        self._users = host.member.applier.users
        self._rules = host.member.applier.access

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        router.serve(rpcs.LEASE, LeaseGrant=self.grant, LeaseRevoke=self.revoke)
        serve_unary(
            router,
            self._host.tasks,
            rpcs.LEASE,
            LeaseTimeToLive=self.time_to_live,
            LeaseLeases=self.leases,
        )
        router.serve(rpcs.LEASE, LeaseKeepAlive=self.keep_alive)

    def grant(self, call: Call, body: bytes) -> None:
        """Handle LeaseGrant. If the ID is 0, the server chooses a positive ID."""
        host = self._host
        try:
            request = LeaseGrantRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        if host.headroom_bytes <= LEASE_OVERHEAD_BYTES:
            host.raise_nospace()
            fail_write(call, NoSpace())
            return
        request.TTL = max(request.TTL, self._lessor.ttl_s_min)  # the leader's minimum may be lower
        if request.ID:
            propose_body(host, call, LEASE_GRANT, request.encode(), self._respond_grant, call)
        else:
            self._grant_new_id(call, request)

    def _grant_new_id(self, call: Call, request: LeaseGrantRequest) -> None:
        request.ID, context = self._host.next_lease_id(), (call, request)
        propose_body(self._host, call, LEASE_GRANT, request.encode(), self._new_id_applied, context)

    def _new_id_applied(self, context: tuple[Call, LeaseGrantRequest], outcome: Outcome) -> None:
        if isinstance(outcome, LeaseExists):  # Another client or member has chosen the same ID.
            self._grant_new_id(*context)
        else:
            self._respond_grant(context[0], outcome)

    def _respond_grant(self, call: Call, outcome: Outcome) -> None:
        if isinstance(outcome, Exception):
            fail_write(call, outcome)
            return
        lease_id, ttl_s, revision = cast(tuple[int, int, int], outcome)
        header = header_message(self._host, revision)
        call.reply(LeaseGrantResponse(header=header, ID=lease_id, TTL=ttl_s).encode())

    def revoke(self, call: Call, body: bytes) -> None:
        """Handle LeaseRevoke. The lease's keys are deleted in a single revision."""
        try:
            request = LeaseRevokeRequest.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        body = request.encode()
        callers = self._host.callers
        if callers.are_checked:
            callers.admit(
                call,
                lambda who: self._rules.check_lease(who, request.ID),
                lambda: self._propose_revoke(call, body),
                lambda rejection: call.fail(*status_of(rejection)),
            )
        else:
            self._propose_revoke(call, body)

    def _propose_revoke(self, call: Call, body: bytes) -> None:
        propose_body(self._host, call, LEASE_REVOKE, body, self._respond_revoke, (call, body))

    def _respond_revoke(self, context: tuple[Call, bytes], outcome: Outcome) -> None:
        call, body = context
        if self._host.callers.should_retry(call, outcome):
            self.revoke(call, body)
            return
        if isinstance(outcome, Exception):
            call.fail(*status_of(outcome))
            return
        assert isinstance(outcome, int), outcome
        header = header_message(self._host, outcome)
        call.reply(LeaseRevokeResponse(header=header).encode())

    def keep_alive(self, call: Call) -> None:
        """Handle LeaseKeepAlive. Each request gets one response, with TTL 0 for unknown leases."""
        Renewals(self._host, call)

    async def time_to_live(self, call: Call, request: LeaseTimeToLiveRequest) -> Response:
        """Handle LeaseTimeToLive. An unknown lease returns TTL -1 instead of an error."""
        host, response = self._host, LeaseTimeToLiveResponse(ID=request.ID)
        found: Promise[TtlAndKeys] = Promise()
        host.leases.time_to_live(request.ID, request.keys, Promise.resolve, found)
        try:
            (response.TTL, response.grantedTTL), response.keys = await found
        except LeaseNotFound:
            response.TTL = -1
        response.header = header_message(host, host.member.store.revision)
        if not response.keys:
            return response
        # The leader supplied the lease's keys, and this member may lag behind the leader. Wait for
        # a linearizable read, so that the keys are checked against up-to-date permissions.
        await read_barrier(host)
        return await encode_in_steps(
            call, self._check_keys_steps(call, response), "LeaseTimeToLive"
        )

    def _check_keys_steps(self, call: Call, response: LeaseTimeToLiveResponse) -> Building:
        """Return `response`. Raises AuthError unless the caller may read all of its keys."""
        budget = StepBudget()
        for key in response.keys:
            if not self._must_check(call):
                break
            self._rules.check_range(self._host.callers.who(call), key)
            if budget.spend(_CHECK_ITEMS):
                yield
        return response

    def _must_check(self, call: Call) -> bool:
        """Return whether the caller needs read permission for each key. Raises AuthError."""
        users = self._users
        return users.enabled and not users.is_root(self._host.callers.who(call).user)

    async def leases(self, call: Call, request: LeaseLeasesRequest) -> Response:
        """Handle LeaseLeases. Returns all lease IDs, ordered by expiry time."""
        return await encode_in_steps(call, self._list_steps(call), "LeaseLeases")

    def _list_steps(self, call: Call) -> Building:
        """List all leases. Raises AuthError unless the caller may read every leased key."""
        response, budget = LeaseLeasesResponse(), StepBudget()
        for lease_id in (yield from self._lessor.leases_steps()):
            if self._must_check(call):
                self._rules.check_lease(self._host.callers.who(call), lease_id, read=True)
            response.leases.append(LeaseStatus(ID=lease_id))
            if budget.spend(_CHECK_ITEMS):
                yield
        response.header = header_message(self._host, self._host.member.store.revision)
        return response
