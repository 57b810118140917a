"""Response messages and enums, under the names that python-etcd3's `etcdrpc` module uses."""

from petcd.wire.cluster import Member, MemberListResponse
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    DeleteRangeResponse,
    KeyValue,
    PutResponse,
    RangeResponse,
    ResponseOp,
    TxnResponse,
)
from petcd.wire.lease import LeaseKeepAliveResponse, LeaseTimeToLiveResponse
from petcd.wire.maintenance import AlarmType
from petcd.wire.watch import FilterType

NONE = AlarmType.NONE
NOSPACE = AlarmType.NOSPACE
CORRUPT = AlarmType.CORRUPT

__all__ = [
    "CORRUPT",
    "NONE",
    "NOSPACE",
    "DeleteRangeResponse",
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
]
