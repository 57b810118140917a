"""The message with which a petcd member publishes its attributes: etcd's, plus one field.

etcd ignores the extra field and never writes it. Members can thus tell which of their peers store
v2 and v3 data together.
"""

from __future__ import annotations

from petcd.wire.codec import STRING, UINT64, Message, field
from petcd.wire.membership import Attributes


class PublishRequest(Message):
    """membershippb.ClusterMemberAttrSetRequest plus `petcd_version` (`cluster.kinds`).

    `petcd_version` is "" for etcd members.
    """

    member_ID: int = field(1, UINT64)
    member_attributes: Attributes | None = field(2, Attributes)
    petcd_version: str = field(100, STRING)
