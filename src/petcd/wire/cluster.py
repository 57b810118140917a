"""Messages of the Cluster service, which is the clients' view of the members.

Members are stored and replicated in a different format, defined in the ``membership`` module.

Source: etcd's rpc.proto.
"""

from petcd.wire.codec import BOOL, REPEATED, STRING, UINT64, Message, field
from petcd.wire.header import ResponseHeader


class Member(Message):
    """A member; ``name`` and ``clientURLs`` are empty until it has started."""

    ID: int = field(1, UINT64)
    name: str = field(2, STRING)
    peerURLs: list[str] = field(3, STRING, REPEATED)
    clientURLs: list[str] = field(4, STRING, REPEATED)
    isLearner: bool = field(5, BOOL)


class MemberAddRequest(Message):
    """Add a voter or a learner."""

    peerURLs: list[str] = field(1, STRING, REPEATED)
    isLearner: bool = field(2, BOOL)


class MemberAddResponse(Message):
    """The new member and the updated member list."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    member: Member | None = field(2, Member)
    members: list[Member] = field(3, Member, REPEATED)


class MemberRemoveRequest(Message):
    """Remove a member."""

    ID: int = field(1, UINT64)


class MemberRemoveResponse(Message):
    """The remaining members."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    members: list[Member] = field(2, Member, REPEATED)


class MemberUpdateRequest(Message):
    """Change a member's peer URLs."""

    ID: int = field(1, UINT64)
    peerURLs: list[str] = field(2, STRING, REPEATED)


class MemberUpdateResponse(Message):
    """The member list after the update."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    members: list[Member] = field(2, Member, REPEATED)


class MemberListRequest(Message):
    """List the members. With ``linearizable``, the list is confirmed with a quorum."""

    linearizable: bool = field(1, BOOL)


class MemberListResponse(Message):
    """The member list."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    members: list[Member] = field(2, Member, REPEATED)


class MemberPromoteRequest(Message):
    """Promote a learner to a voter."""

    ID: int = field(1, UINT64)


class MemberPromoteResponse(Message):
    """The member list after the promotion."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    members: list[Member] = field(2, Member, REPEATED)
