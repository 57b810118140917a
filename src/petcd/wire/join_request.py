"""The MemberAdd request of a member that was started with `--join`.

It is etcd's request plus fields of petcd's own. etcd and older petcd members ignore those fields:
they add a plain learner, or reject the request because the peer URLs are in use. They never remove
a member because of this request.
"""

from petcd.wire.codec import BOOL, REPEATED, STRING, UINT64, Message, field


class JoinRequest(Message):
    """etcd's MemberAddRequest, plus three fields of petcd's own.

    `name` is the new member's name, and is empty in the request of any other client. `replaces` is
    the ID that the member had before it lost its data, or 0. `wants_vote` says that the member will
    request its own promotion.
    """

    peerURLs: list[str] = field(1, STRING, REPEATED)
    isLearner: bool = field(2, BOOL)
    name: str = field(100, STRING)
    replaces: int = field(101, UINT64)
    wants_vote: bool = field(102, BOOL)
