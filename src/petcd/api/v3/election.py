"""v3electionpb.Election: leader election built on the waiter queue of the `lock_queue` module.

The leader is the first waiter in the queue for an election name. The leader's key holds the value
that the leader has proclaimed.
"""

from typing import Final

from petcd.api.errors import UNKNOWN, CallError
from petcd.api.v3.inner_calls import error_status, inner_call
from petcd.api.v3.lock_queue import Queues, Waiter
from petcd.api.v3.observation import Observations
from petcd.api.v3.unary import serve_unary
from petcd.transport.http2.call import CancellableCall
from petcd.transport.router import Router
from petcd.wire import election as e
from petcd.wire import rpcs
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RangeResponse, RequestOp, TxnRequest
from petcd.wire.lock_queue import created_at, first_waiter

_NOT_LEADER: Final = "election: not leader"
_NO_LEADER: Final = "election: no leader"
_MISSING_LEADER: Final = '"leader" field must be provided'


class ElectionService:
    """Handlers of the Election service."""

    def __init__(self, queues: Queues, observations: Observations) -> None:
        self._queues = queues
        self._observations = observations

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        serve_unary(
            router,
            self._queues.host.tasks,
            rpcs.ELECTION,
            status=error_status,
            Campaign=self._campaign,
            Proclaim=self._proclaim,
            Leader=self._leader,
            Resign=self._resign,
        )
        router.serve(rpcs.ELECTION, Observe=self._observations.begin)

    async def _campaign(
        self, call: CancellableCall, request: e.CampaignRequest
    ) -> e.CampaignResponse:
        """Handle Campaign. Responds once the caller has won the election."""
        waiter = Waiter(self._queues, call, request.name, request.lease)
        await waiter.take(request.value, _NOT_LEADER)
        leader = e.LeaderKey(
            name=request.name, key=waiter.key, rev=waiter.revision, lease=waiter.lease_id
        )
        return e.CampaignResponse(header=waiter.joined, leader=leader)

    async def _proclaim(
        self, call: CancellableCall, request: e.ProclaimRequest
    ) -> e.ProclaimResponse:
        """Handle Proclaim, which sets the value of the election leader's key.

        As in etcd, if the request names no lease, the server grants a new lease and attaches the
        key to it.
        """
        leader = _given(request.leader)
        lease_id = await self._queues.lease_or_new(call, leader.lease)
        put = PutRequest(key=leader.key, value=request.value, lease=lease_id)
        header = await self._queues.update_waiter(call, leader.rev, put)
        if header is None:
            raise CallError(UNKNOWN, _NOT_LEADER)
        return e.ProclaimResponse(header=header)

    async def _leader(self, call: CancellableCall, request: e.LeaderRequest) -> e.LeaderResponse:
        found = RangeResponse.decode(
            await inner_call(call, self._queues.kv.range, first_waiter(request.name))
        )
        if not found.kvs:
            raise CallError(UNKNOWN, _NO_LEADER)
        return e.LeaderResponse(header=found.header, kv=found.kvs[0])

    async def _resign(self, call: CancellableCall, request: e.ResignRequest) -> e.ResignResponse:
        """Handle Resign. The request also succeeds if the caller is no longer the leader."""
        leader = _given(request.leader)
        delete = DeleteRangeRequest(key=leader.key)
        resign = TxnRequest(
            compare=[created_at(leader.key, leader.rev)],
            success=[RequestOp(request_delete_range=delete)],
        )
        return e.ResignResponse(header=(await self._queues.txn(call, resign)).header)


def _given(leader: e.LeaderKey | None) -> e.LeaderKey:
    if leader is None:
        raise CallError(UNKNOWN, _MISSING_LEADER)
    return leader
