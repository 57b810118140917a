"""Membership messages in the Raft log (membershippb): attributes, cluster version and downgrade.

The member lists that clients see are defined in the ``cluster`` module.

Source: etcd's membership.proto.
"""

from petcd.wire.codec import BOOL, REPEATED, STRING, UINT64, Message, field


class RaftAttributes(Message):
    """The member attributes that Raft needs: the peer URLs, and whether the member is a learner."""

    peer_urls: list[str] = field(1, STRING, REPEATED)
    is_learner: bool = field(2, BOOL)


class Attributes(Message):
    """The attributes that a member announces to the cluster after it starts: its name and client
    URLs."""

    name: str = field(1, STRING)
    client_urls: list[str] = field(2, STRING, REPEATED)


class Member(Message):
    """A cluster member: its ID, the attributes that Raft needs (`RaftAttributes`), and its name and
    client URLs (`Attributes`)."""

    ID: int = field(1, UINT64)
    raft_attributes: RaftAttributes | None = field(2, RaftAttributes)
    member_attributes: Attributes | None = field(3, Attributes)


class ClusterVersionSetRequest(Message):
    """Set the cluster version to ``ver``."""

    ver: str = field(1, STRING)


class ClusterMemberAttrSetRequest(Message):
    """A member publishes its attributes."""

    member_ID: int = field(1, UINT64)
    member_attributes: Attributes | None = field(2, Attributes)


class DowngradeInfoSetRequest(Message):
    """Start or cancel a downgrade to ``ver``."""

    enabled: bool = field(1, BOOL)
    ver: str = field(2, STRING)
