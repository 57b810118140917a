"""The messages that the client returns, and those that hold constants, under python-etcd3's names.

The module `messages` gives them protobuf's methods.
"""

import sys

from petcd.compat.etcd3.messages import Enum, Message, Repeated
from petcd.wire import cluster, header, kv, lease, maintenance, watch


class ResponseHeader(Message, wire=header.ResponseHeader):
    """The responding cluster and member, with the store's revision and the Raft term."""

    cluster_id: int
    member_id: int
    revision: int
    raft_term: int


class KeyValue(Message, wire=kv.KeyValue):
    """A key and its value at one revision."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int


class Event(Message, wire=kv.Event):
    """A change to a key."""

    class EventType(Enum, kv.EventType):
        """The kind of a change."""

    type: int
    kv: KeyValue
    prev_kv: KeyValue


class RangeResponse(Message, wire=kv.RangeResponse):
    """The result of a read. `count` includes the keys that a limit has omitted."""

    header: ResponseHeader
    kvs: Repeated[KeyValue]
    more: bool
    count: int


class PutResponse(Message, wire=kv.PutResponse):
    """The result of a put. `prev_kv` is present only if it was requested and the key existed."""

    header: ResponseHeader
    prev_kv: KeyValue


class DeleteRangeResponse(Message, wire=kv.DeleteRangeResponse):
    """The number of deleted keys and, if requested, their key-value pairs."""

    header: ResponseHeader
    deleted: int
    prev_kvs: Repeated[KeyValue]


class ResponseOp(Message, wire=kv.ResponseOp):
    """The result of one operation of a transaction, in the oneof `response`."""

    response_range: RangeResponse
    response_put: PutResponse
    response_delete_range: DeleteRangeResponse
    response_txn: TxnResponse


class TxnResponse(Message, wire=kv.TxnResponse):
    """The result of a transaction."""

    header: ResponseHeader
    succeeded: bool
    responses: Repeated[ResponseOp]


class WatchResponse(Message, wire=watch.WatchResponse):
    """A message of a watch stream."""

    header: ResponseHeader
    watch_id: int
    created: bool
    canceled: bool
    compact_revision: int
    cancel_reason: str
    fragment: bool
    events: Repeated[Event]


class LeaseKeepAliveResponse(Message, wire=lease.LeaseKeepAliveResponse):
    """The result of a renewal. `TTL` is 0 if the lease has expired."""

    header: ResponseHeader
    ID: int
    TTL: int


class LeaseTimeToLiveResponse(Message, wire=lease.LeaseTimeToLiveResponse):
    """The state of a lease. `TTL` is -1 if the lease has expired."""

    header: ResponseHeader
    ID: int
    TTL: int
    grantedTTL: int
    keys: list[bytes]


class Member(Message, wire=cluster.Member):
    """A member of the cluster."""

    ID: int
    name: str
    peerURLs: list[str]
    clientURLs: list[str]
    isLearner: bool


class MemberListResponse(Message, wire=cluster.MemberListResponse):
    """The members of the cluster."""

    header: ResponseHeader
    members: Repeated[Member]


class Compare(Message, wire=kv.Compare):
    """A comparison of a transaction."""

    class CompareResult(Enum, kv.CompareResult):
        """The operator of a comparison."""

    class CompareTarget(Enum, kv.CompareTarget):
        """The attribute of the key that is compared."""


class RangeRequest(Message, wire=kv.RangeRequest):
    """A read of a range of keys."""

    class SortOrder(Enum, kv.SortOrder):
        """The order of the keys in the response."""

    class SortTarget(Enum, kv.SortTarget):
        """The attribute by which the keys are sorted."""


class WatchCreateRequest(Message, wire=watch.WatchCreateRequest):
    """The request for a new watch."""

    class FilterType(Enum, watch.FilterType):
        """The events that a watch omits."""


class AlarmRequest(Message, wire=maintenance.AlarmRequest):
    """A request to list, raise or clear alarms."""

    class AlarmAction(Enum, maintenance.AlarmAction):
        """The action of an alarm request."""


class AlarmType(Enum, maintenance.AlarmType):
    """The kind of an alarm."""


FilterType = WatchCreateRequest.FilterType
NONE = AlarmType.NONE
NOSPACE = AlarmType.NOSPACE
CORRUPT = AlarmType.CORRUPT

# python-etcd3 defines the messages in these two generated submodules.
kv_pb2 = rpc_pb2 = sys.modules[__name__]

__all__ = [
    "CORRUPT",
    "NONE",
    "NOSPACE",
    "AlarmRequest",
    "AlarmType",
    "Compare",
    "DeleteRangeResponse",
    "Event",
    "FilterType",
    "KeyValue",
    "LeaseKeepAliveResponse",
    "LeaseTimeToLiveResponse",
    "Member",
    "MemberListResponse",
    "PutResponse",
    "RangeRequest",
    "RangeResponse",
    "ResponseHeader",
    "ResponseOp",
    "TxnResponse",
    "WatchCreateRequest",
    "WatchResponse",
]
