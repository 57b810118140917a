"""Response messages and enums, under the names that python-etcd3's `etcdrpc` module uses."""

import sys

from petcd.wire.cluster import Member, MemberListResponse
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    DeleteRangeResponse,
    Event,
    KeyValue,
    PutResponse,
    RangeResponse,
    ResponseOp,
    TxnResponse,
)
from petcd.wire.lease import LeaseKeepAliveResponse, LeaseTimeToLiveResponse
from petcd.wire.maintenance import AlarmType
from petcd.wire.watch import FilterType, WatchResponse

NONE = AlarmType.NONE
NOSPACE = AlarmType.NOSPACE
CORRUPT = AlarmType.CORRUPT

# python-etcd3 defines the messages in these two generated submodules.
kv_pb2 = rpc_pb2 = sys.modules[__name__]

__all__ = [
    "CORRUPT",
    "NONE",
    "NOSPACE",
    "DeleteRangeResponse",
    "Event",
    "FilterType",
    "KeyValue",
    "LeaseKeepAliveResponse",
    "LeaseTimeToLiveResponse",
    "Member",
    "MemberListResponse",
    "PutResponse",
    "RangeResponse",
    "ResponseHeader",
    "ResponseOp",
    "TxnResponse",
    "WatchResponse",
]
