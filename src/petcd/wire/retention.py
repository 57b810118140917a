"""How a backup holds back automatic compaction (see `server.retention`)."""

from typing import Final

from petcd.wire.codec import INT64, Message, field

# With this gRPC metadata on a Status call, a client's backup reports the revision from which it
# needs the history: "NAME REVISION". etcd and older petcd members ignore it.
BACKUP_HEADER: Final = b"petcd-backup"


class BackupHold(Message):
    """A backup needs the history from ``revision`` on, and counts as running for ``running_ms``."""

    revision: int = field(1, INT64)
    running_ms: int = field(2, INT64)
