"""Namespacing (`--namespace`): stores the keys of a proxy's clients under a prefix in the cluster.

    client  get k  --> get nsk    member
    client  k = v  <-- nsk = v    member

The proxy rewrites every message that contains keys: the requests and responses of KV, Watch, Lock,
Election, Claims and History. LeaseTimeToLive lists only the keys inside the namespace. An empty key
is left unchanged, so that the member rejects it with its usual error. Responses can have any number
of keys, so they are not decoded (see `wire.splicing`).

As in etcd, the methods that are GLOBAL in `wire.rpcs` apply to the whole cluster. The
proxy rejects all other methods, because they could return keys from outside the namespace.
"""

from functools import partial

from petcd.proxy.grpc.rewriting import Rewriter, Rewriting, unchanged
from petcd.wire.election import (
    CampaignRequest,
    LeaderKey,
    LeaderRequest,
    ProclaimRequest,
    ResignRequest,
)
from petcd.wire.history import ChangesRequest
from petcd.wire.kv import (
    Compare,
    DeleteRangeRequest,
    KeyValue,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from petcd.wire.lease import LeaseTimeToLiveResponse
from petcd.wire.lock import LockRequest, LockResponse, UnlockRequest
from petcd.wire.ranges import prefix_end
from petcd.wire.rpcs import GLOBAL, REJECTED, RPCS, Rpc
from petcd.wire.splicing import KeyFields, cut_keys, key_paths
from petcd.wire.take import Signal, TakeRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest

RESPONSE_KEYS: KeyFields = {KeyValue: ("key",), LockResponse: ("key",), LeaderKey: ("name", "key")}
"""The fields that lose the prefix, wherever they are in a response."""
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
        self._requests: dict[str, Rewriter] = {
            "Range": self._range,
            "RangeStream": self._range,
            "Put": self._put,
            "DeleteRange": self._delete,
            "Txn": self._txn,
            "Watch": self._watch,
            "Lock": self._lock,
            "Unlock": self._unlock,
            "Campaign": self._campaign,
            "Leader": self._leader,
            "Observe": self._leader,
            "Proclaim": self._proclaim,
            "Resign": self._resign,
            "Take": self._take,
            "Changes": self._changes,
        }
        self.methods = {
            path: self._rewriting(rpc)
            for path, rpc in RPCS.items()
            if rpc.namespacing is not REJECTED
        }
        """The rewriters by method path. Other methods must be rejected."""

    def _rewriting(self, rpc: Rpc) -> Rewriting:
        if rpc.namespacing is GLOBAL:
            return Rewriting(unchanged, unchanged)
        if rpc.response is LeaseTimeToLiveResponse:
            return Rewriting(unchanged, self._lease_response)
        response = partial(cut_keys, key_paths(rpc.response, RESPONSE_KEYS), len(self._prefix))
        return Rewriting(self._requests[rpc.name], response)

    # -- keys ------------------------------------------------------------------------------------

    def inner(self, key: bytes) -> bytes:
        """Add the prefix to a client's key, unless the key is empty."""
        return self._prefix + key if key else key

    def _enclose(
        self, request: RangeRequest | DeleteRangeRequest | Compare | WatchCreateRequest | Signal
    ) -> None:
        request.key = self.inner(request.key)
        request.range_end = self._inner_end(request.range_end)

    def _inner_end(self, range_end: bytes) -> bytes:
        return self._end if range_end == EVERYTHING else self.inner(range_end)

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

    def _take(self, message: bytes) -> bytes:
        request = TakeRequest.decode(message)
        request.source_prefix = self.inner(request.source_prefix)
        request.source_end = self._inner_end(request.source_end)
        request.claim_prefix = self.inner(request.claim_prefix)
        for signal in request.signals:
            self._enclose(signal)
        self._enclose_txn(request)
        return request.encode()

    def _changes(self, message: bytes) -> bytes:
        request = ChangesRequest.decode(message)
        request.key, request.range_end = self.inner(request.key), self._inner_end(request.range_end)
        return request.encode()

    # -- watches and leases ----------------------------------------------------------------------

    def _watch(self, message: bytes) -> bytes:
        request = WatchRequest.decode(message)
        if request.create_request is not None:
            request.create_request.key = request.create_request.key or EVERYTHING
            self._enclose(request.create_request)
        return request.encode()

    def _lease_response(self, message: bytes) -> bytes:
        response = LeaseTimeToLiveResponse.decode(message)
        prefix = self._prefix
        response.keys = [key[len(prefix) :] for key in response.keys if key.startswith(prefix)]
        return response.encode()

    # -- locks and elections ---------------------------------------------------------------------

    def _lock(self, message: bytes) -> bytes:
        request = LockRequest.decode(message)
        request.name = self._prefix + request.name
        return request.encode()

    def _unlock(self, message: bytes) -> bytes:
        request = UnlockRequest.decode(message)
        request.key = self.inner(request.key)
        return request.encode()

    def _campaign(self, message: bytes) -> bytes:
        request = CampaignRequest.decode(message)
        request.name = self._prefix + request.name
        return request.encode()

    def _leader(self, message: bytes) -> bytes:
        request = LeaderRequest.decode(message)
        request.name = self._prefix + request.name
        return request.encode()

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
