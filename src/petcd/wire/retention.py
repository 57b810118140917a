"""What a member stores, and tells its peers, for automatic compaction (see `server.retention`)."""

from typing import Final

from petcd.wire.codec import BOOL, INT64, PACKED, REPEATED, UINT64, Message, field

# With this gRPC metadata on a Status call, a client's backup reports the revision from which it
# needs the history: "NAME REVISION". etcd and older petcd members ignore it.
BACKUP_HEADER: Final = b"petcd-backup"


class BackupHold(Message):
    """A backup needs the history from ``revision`` on, and counts as running for ``running_ms``."""

    revision: int = field(1, INT64)
    running_ms: int = field(2, INT64)


class HistoryReport(Message):
    """One member's knowledge of its history. ``revisions[n]`` is at least ``ages_ms[n]`` old.

    ``v2_bytes`` estimates the history after ``compact_revision`` that v2 requests wrote.
    ``has_retention`` is true if an operator has set the member's retention. ``disk_quota_bytes``
    is the size of the data that fills the member's disk.
    """

    member_id: int = field(1, UINT64)
    timeline_id: int = field(2, UINT64)
    revisions: list[int] = field(3, UINT64, PACKED)
    ages_ms: list[int] = field(4, UINT64, PACKED)
    compact_revision: int = field(5, INT64)
    v2_bytes: int = field(6, INT64)
    settled_bytes: int = field(7, INT64)
    quota_bytes: int = field(8, INT64)
    has_retention: bool = field(9, BOOL)
    holds: list[BackupHold] = field(10, BackupHold, REPEATED)
    configured_quota_bytes: int = field(11, INT64)
    disk_quota_bytes: int = field(12, INT64)
