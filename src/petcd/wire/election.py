"""Messages of the Election service (v3electionpb). Each candidate is a leased key under a prefix.

Source: etcd's v3election.proto.
"""

from petcd.wire.codec import BYTES, INT64, Message, field
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue


class CampaignRequest(Message):
    """Wait to become the leader of the election ``name``."""

    name: bytes = field(1, BYTES)
    lease: int = field(2, INT64)
    value: bytes = field(3, BYTES)


class LeaderKey(Message):
    """Identifies the key that an election's leader holds. The leader passes it to Proclaim and
    Resign as proof of leadership."""

    name: bytes = field(1, BYTES)
    key: bytes = field(2, BYTES)
    rev: int = field(3, INT64)  # create revision of the key
    lease: int = field(4, INT64)


class CampaignResponse(Message):
    """Confirms that the caller is now the leader."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    leader: LeaderKey | None = field(2, LeaderKey)


class LeaderRequest(Message):
    """Get the current leader (Leader), or stream leader changes (Observe)."""

    name: bytes = field(1, BYTES)


class LeaderResponse(Message):
    """The leader's key and value."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    kv: KeyValue | None = field(2, KeyValue)


class ResignRequest(Message):
    """Give up leadership."""

    leader: LeaderKey | None = field(1, LeaderKey)


class ResignResponse(Message):
    """Confirms the resignation."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class ProclaimRequest(Message):
    """Change the leader's value."""

    leader: LeaderKey | None = field(1, LeaderKey)
    value: bytes = field(2, BYTES)


class ProclaimResponse(Message):
    """Confirms that the leader's value was changed."""

    header: ResponseHeader | None = field(1, ResponseHeader)
