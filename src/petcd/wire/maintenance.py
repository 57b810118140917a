"""Messages of the Maintenance service: alarms, status, defrag, hashes, snapshots and more.

Fields added in etcd 3.6 are marked [3.6]. etcd 3.5 ignores these fields when it decodes a message.

Source: etcd's rpc.proto.
"""

from petcd.wire.codec import (
    BOOL,
    BYTES,
    INT64,
    REPEATED,
    STRING,
    UINT32,
    UINT64,
    EnumType,
    Message,
    field,
)
from petcd.wire.header import ResponseHeader


class AlarmType(EnumType):
    """The type of an alarm. In a request, NONE means all types."""

    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


class AlarmAction(EnumType):
    """What to do with an alarm."""

    GET = 0
    ACTIVATE = 1
    DEACTIVATE = 2


class DowngradeAction(EnumType):
    """The downgrade operation to perform."""

    VALIDATE = 0
    ENABLE = 1
    CANCEL = 2


class AlarmRequest(Message):
    """Read, raise or clear alarms; memberID 0 means all members."""

    action: int = field(1, AlarmAction)
    memberID: int = field(2, UINT64)
    alarm: int = field(3, AlarmType)


class AlarmMember(Message):
    """An alarm raised for a member. The alarm bucket stores alarms in this format too."""

    memberID: int = field(1, UINT64)
    alarm: int = field(2, AlarmType)


class AlarmResponse(Message):
    """The alarms that the request listed, raised or cleared."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    alarms: list[AlarmMember] = field(2, AlarmMember, REPEATED)


class DowngradeRequest(Message):
    """Validate, start or cancel a downgrade to ``version``."""

    action: int = field(1, DowngradeAction)
    version: str = field(2, STRING)


class DowngradeResponse(Message):
    """The cluster's version."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    version: str = field(2, STRING)


class DowngradeVersionTestRequest(Message):
    """A log entry of etcd 3.6 that tests whether all members support a version."""

    ver: str = field(1, STRING)


class DowngradeInfo(Message):
    """Whether a downgrade is in progress, and its target version [3.6]."""

    enabled: bool = field(1, BOOL)
    targetVersion: str = field(2, STRING)


class StatusRequest(Message):
    """Get a member's status."""


class StatusResponse(Message):
    """A member's version, database sizes in bytes, Raft state and current errors."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    version: str = field(2, STRING)
    dbSize: int = field(3, INT64)  # including free pages
    leader: int = field(4, UINT64)
    raftIndex: int = field(5, UINT64)
    raftTerm: int = field(6, UINT64)
    raftAppliedIndex: int = field(7, UINT64)
    errors: list[str] = field(8, STRING, REPEATED)
    dbSizeInUse: int = field(9, INT64)  # bytes of live data
    isLearner: bool = field(10, BOOL)
    storageVersion: str = field(11, STRING)  # [3.6]
    dbSizeQuota: int = field(12, INT64)  # [3.6]
    downgradeInfo: DowngradeInfo | None = field(13, DowngradeInfo)  # [3.6]


class DefragmentRequest(Message):
    """Defragment the member's database by rewriting its file."""


class DefragmentResponse(Message):
    """Confirms that defragmentation has finished."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class MoveLeaderRequest(Message):
    """Transfer leadership to a member."""

    targetID: int = field(1, UINT64)


class MoveLeaderResponse(Message):
    """Confirms the leadership transfer."""

    header: ResponseHeader | None = field(1, ResponseHeader)


class HashRequest(Message):
    """Hash the member's whole database. The result can differ between healthy members, so use
    HashKVRequest to compare members."""


class HashResponse(Message):
    """CRC-32C of all buckets."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    hash: int = field(2, UINT32)


class HashKVRequest(Message):
    """Hash the key history up to a revision. The result is the same on all members."""

    revision: int = field(1, INT64)


class HashKVResponse(Message):
    """The CRC-32C of the key history from ``compact_revision`` up to ``hash_revision``."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    hash: int = field(2, UINT32)
    compact_revision: int = field(3, INT64)
    hash_revision: int = field(4, INT64)  # [3.6]


class SnapshotRequest(Message):
    """Stream a snapshot of the database."""


class SnapshotResponse(Message):
    """One chunk of the database snapshot."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    remaining_bytes: int = field(2, UINT64)
    blob: bytes = field(3, BYTES)
    version: str = field(4, STRING)  # [3.6]
