"""The Raft request with which a petcd member publishes its name and client URLs to the cluster.

It is etcd's request plus the field `petcd_version`. etcd ignores that field and never writes it, so
the field shows which members run petcd. This matters because petcd keeps v2 and v3 data in one
store, whereas etcd keeps them separate.
"""

from petcd.wire.codec import BOOL, STRING, UINT64, Message, field
from petcd.wire.membership import Attributes


class PublishRequest(Message):
    """etcd's membershippb.ClusterMemberAttrSetRequest, plus three fields of petcd's own.

    `petcd_version` is "" for etcd members. `petcd.core.cluster.kinds` describes its format.
    `wants_others` requests that all other petcd members publish their attributes again.
    `petcd.core.member.directory_ids` describes `directory_id`.
    """

    member_ID: int = field(1, UINT64)
    member_attributes: Attributes | None = field(2, Attributes)
    petcd_version: str = field(100, STRING)
    wants_others: bool = field(101, BOOL)
    directory_id: int = field(102, UINT64)
