"""Namespacing (`--namespace`): stores the keys of a proxy's clients under a prefix in the cluster.

    client  get k  --> get nsk    member
    client  k = v  <-- nsk = v    member

The proxy rewrites every message that contains keys: the requests and responses of KV, Watch, Lock,
Election, Claims and History. LeaseTimeToLive lists only the keys inside the namespace. An empty key
is left unchanged, so that the member rejects it with its usual error.

As in etcd, the methods that are GLOBAL in `wire.rpcs` apply to the whole cluster. The
proxy rejects all other methods, because they could return keys from outside the namespace.
"""

from collections.abc import Sequence

from petcd.proxy.grpc.rewriting import Rewriting, unchanged
from petcd.wire.election import (
    CampaignRequest,
    CampaignResponse,
    LeaderKey,
    LeaderRequest,
    LeaderResponse,
    ProclaimRequest,
    ResignRequest,
)
from petcd.wire.history import ChangesRequest, ChangesResponse
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    KeyValue,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
    RangeStreamResponse,
    RequestOp,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lease import LeaseTimeToLiveResponse
from petcd.wire.lock import LockRequest, LockResponse, UnlockRequest
from petcd.wire.ranges import prefix_end
from petcd.wire.rpcs import GLOBAL, REJECTED, RPCS
from petcd.wire.take import Signal, TakeRequest, TakeResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

EVERYTHING = b"\0"
"""As a range end, this value means "no upper bound". As a key, it is the smallest possible key."""
NAMESPACE_REJECTION = (
    "grpcproxy: this method cannot be restricted to the proxy's namespace; call it on a member"
)


class Namespace:
    """Adds a non-empty prefix to the keys in requests and removes it from the keys in responses."""

    def __init__(self, prefix: bytes) -> None:
        assert prefix
        self._prefix = prefix
        self._end = prefix_end(prefix)
        prefixed = {
            "Range": Rewriting(self._range, self._range_response),
            "RangeStream": Rewriting(self._range, self._range_stream_response),
            "Put": Rewriting(self._put, self._put_response),
            "DeleteRange": Rewriting(self._delete, self._delete_response),
            "Txn": Rewriting(self._txn, self._txn_response),
            "Watch": Rewriting(self._watch, self._watch_response),
            "LeaseTimeToLive": Rewriting(unchanged, self._lease_response),
            "Lock": Rewriting(self._lock, self._lock_response),
            "Unlock": Rewriting(self._unlock, unchanged),
            "Campaign": Rewriting(self._campaign, self._campaign_response),
            "Leader": Rewriting(self._leader, self._leader_response),
            "Observe": Rewriting(self._leader, self._leader_response),
            "Proclaim": Rewriting(self._proclaim, unchanged),
            "Resign": Rewriting(self._resign, unchanged),
            "Take": Rewriting(self._take, self._take_response),
            "Changes": Rewriting(self._changes, self._changes_response),
        }
        as_is = Rewriting(unchanged, unchanged)
        self.methods = {
            path: as_is if rpc.namespacing is GLOBAL else prefixed[rpc.name]
            for path, rpc in RPCS.items()
            if rpc.namespacing is not REJECTED
        }
        """The rewriters by method path. Other methods must be rejected."""

    # -- keys ------------------------------------------------------------------------------------

    def inner(self, key: bytes) -> bytes:
        """Add the prefix to a client's key, unless the key is empty."""
        return self._prefix + key if key else key

    def outer(self, key: bytes) -> bytes:
        """Remove the prefix from a member's key."""
        return key[len(self._prefix) :]

    def _enclose(
        self, request: RangeRequest | DeleteRangeRequest | Compare | WatchCreateRequest | Signal
    ) -> None:
        request.key = self.inner(request.key)
        request.range_end = self._inner_end(request.range_end)

    def _inner_end(self, range_end: bytes) -> bytes:
        return self._end if range_end == EVERYTHING else self.inner(range_end)

    def _strip(self, pairs: Sequence[KeyValue | None]) -> None:
        for pair in pairs:
            if pair is not None:
                pair.key = self.outer(pair.key)

    # -- KV --------------------------------------------------------------------------------------

    def _range(self, message: bytes) -> bytes:
        request = RangeRequest.decode(message)
        self._enclose(request)
        return request.encode()

    def _put(self, message: bytes) -> bytes:
        request = PutRequest.decode(message)
        request.key = self.inner(request.key)
        return request.encode()

    def _delete(self, message: bytes) -> bytes:
        request = DeleteRangeRequest.decode(message)
        self._enclose(request)
        return request.encode()

    def _txn(self, message: bytes) -> bytes:
        request = TxnRequest.decode(message)
        self._enclose_txn(request)
        return request.encode()

    def _enclose_txn(self, request: TxnRequest | TakeRequest) -> None:
        for compare in request.compare:
            self._enclose(compare)
        for op in (*request.success, *request.failure):
            self._enclose_op(op)

    def _enclose_op(self, op: RequestOp) -> None:
        ranged = op.request_range or op.request_delete_range
        if ranged is not None:
            self._enclose(ranged)
        elif op.request_put is not None:
            op.request_put.key = self.inner(op.request_put.key)
        elif op.request_txn is not None:
            self._enclose_txn(op.request_txn)

    def _range_response(self, message: bytes) -> bytes:
        response = RangeResponse.decode(message)
        self._strip(response.kvs)
        return response.encode()

    def _range_stream_response(self, message: bytes) -> bytes:
        response = RangeStreamResponse.decode(message)
        if response.range_response is not None:
            self._strip(response.range_response.kvs)
        return response.encode()

    def _put_response(self, message: bytes) -> bytes:
        response = PutResponse.decode(message)
        self._strip([response.prev_kv])
        return response.encode()

    def _delete_response(self, message: bytes) -> bytes:
        response = DeleteRangeResponse.decode(message)
        self._strip(response.prev_kvs)
        return response.encode()

    def _txn_response(self, message: bytes) -> bytes:
        response = TxnResponse.decode(message)
        self._strip_txn(response)
        return response.encode()

    def _strip_txn(self, response: TxnResponse | TakeResponse) -> None:
        for result in response.responses:
            self._strip_op(result)

    def _strip_op(self, response: ResponseOp) -> None:
        if response.response_range is not None:
            self._strip(response.response_range.kvs)
        elif response.response_put is not None:
            self._strip([response.response_put.prev_kv])
        elif response.response_delete_range is not None:
            self._strip(response.response_delete_range.prev_kvs)
        elif response.response_txn is not None:
            self._strip_txn(response.response_txn)

    def _take(self, message: bytes) -> bytes:
        request = TakeRequest.decode(message)
        request.source_prefix = self.inner(request.source_prefix)
        request.source_end = self._inner_end(request.source_end)
        request.claim_prefix = self.inner(request.claim_prefix)
        for signal in request.signals:
            self._enclose(signal)
        self._enclose_txn(request)
        return request.encode()

    def _take_response(self, message: bytes) -> bytes:
        response = TakeResponse.decode(message)
        self._strip([response.kv])
        self._strip_txn(response)
        return response.encode()

    def _changes(self, message: bytes) -> bytes:
        request = ChangesRequest.decode(message)
        request.key, request.range_end = self.inner(request.key), self._inner_end(request.range_end)
        return request.encode()

    def _changes_response(self, message: bytes) -> bytes:
        response = ChangesResponse.decode(message)
        self._strip([kv for change in response.changes for kv in (change.kv, change.prev_kv)])
        return response.encode()

    # -- watches and leases ----------------------------------------------------------------------

    def _watch(self, message: bytes) -> bytes:
        request = WatchRequest.decode(message)
        if request.create_request is not None:
            request.create_request.key = request.create_request.key or EVERYTHING
            self._enclose(request.create_request)
        return request.encode()

    def _watch_response(self, message: bytes) -> bytes:
        response = WatchResponse.decode(message)
        for event in response.events:
            self._strip([event.kv, event.prev_kv])
        return response.encode()

    def _lease_response(self, message: bytes) -> bytes:
        response = LeaseTimeToLiveResponse.decode(message)
        response.keys = [self.outer(key) for key in response.keys if key.startswith(self._prefix)]
        return response.encode()

    # -- locks and elections ---------------------------------------------------------------------

    def _lock(self, message: bytes) -> bytes:
        request = LockRequest.decode(message)
        request.name = self._prefix + request.name
        return request.encode()

    def _lock_response(self, message: bytes) -> bytes:
        response = LockResponse.decode(message)
        response.key = self.outer(response.key)
        return response.encode()

    def _unlock(self, message: bytes) -> bytes:
        request = UnlockRequest.decode(message)
        request.key = self.inner(request.key)
        return request.encode()

    def _campaign(self, message: bytes) -> bytes:
        request = CampaignRequest.decode(message)
        request.name = self._prefix + request.name
        return request.encode()

    def _campaign_response(self, message: bytes) -> bytes:
        response = CampaignResponse.decode(message)
        if response.leader is not None:
            response.leader.name = self.outer(response.leader.name)
            response.leader.key = self.outer(response.leader.key)
        return response.encode()

    def _leader(self, message: bytes) -> bytes:
        request = LeaderRequest.decode(message)
        request.name = self._prefix + request.name
        return request.encode()

    def _leader_response(self, message: bytes) -> bytes:
        response = LeaderResponse.decode(message)
        self._strip([response.kv])
        return response.encode()

    def _enclose_leader(self, leader: LeaderKey | None) -> None:
        if leader is not None:
            leader.name = self._prefix + leader.name
            leader.key = self.inner(leader.key)

    def _proclaim(self, message: bytes) -> bytes:
        request = ProclaimRequest.decode(message)
        self._enclose_leader(request.leader)
        return request.encode()

    def _resign(self, message: bytes) -> bytes:
        request = ResignRequest.decode(message)
        self._enclose_leader(request.leader)
        return request.encode()
