"""The writes that a backend has received, in order, for continuous backup.

The write buffer (`pending_writes`) keeps only the latest value of each row, so a lease that is
granted and revoked between two commits leaves no trace there. A journal keeps every write. It holds
references to the rows in the write buffer, and copies nothing.

A journal omits the writes that a restore does not need: the rows that a compaction deletes, the
member list, the alarms and the member's position in the Raft log.
"""

from typing import Final

from petcd.base.buckets import RowRun
from petcd.core.mvcc.authors import AUTHORS

_KEY: Final = b"key"
_META: Final = b"meta"
_V2: Final = b"v2"
_COMPACT_REVISION: Final = b"scheduledCompactRev"
_CLUSTER: Final = b"cluster"
_CLUSTER_VERSION: Final = b"clusterVersion"
# The buckets whose puts and deletes are all recorded.
STATE_BUCKETS: Final = (b"auth", b"authRoles", b"authUsers", b"lease")
# The memory that a recorded write uses in addition to its value, and that a row of a run uses.
_WRITE_BYTES: Final = 150
_RUN_ROW_BYTES: Final = 8


class Journal:
    """Recorded writes. `PendingWrites` appends to the journal that is attached to it.

    Attributes:
        rows: The puts into the `key` bucket, as alternating row keys and values.
        runs: Each run of rows in the `key` bucket, with the length of `rows` before the run.
        others: (bucket, key, value) of each write to another bucket. None stands for a delete.
        size_bytes: An estimate of the memory that the journal keeps in use.
        is_broken: Whether the backend's contents were replaced, so that writes are missing.
    """

    __slots__ = ("is_broken", "others", "rows", "runs", "size_bytes")

    def __init__(self) -> None:
        self.rows: list[bytes] = []
        self.runs: list[tuple[int, RowRun]] = []
        self.others: list[tuple[bytes, bytes, bytes | None]] = []
        self.size_bytes = 0
        self.is_broken = False

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        """Record a put."""
        if bucket == _KEY:
            self.rows.append(key)
            self.rows.append(value)
        elif _is_recorded(bucket, key):
            self.others.append((bucket, key, value))
        else:
            return
        self.size_bytes += len(value) + _WRITE_BYTES

    def put_run(self, run: RowRun) -> None:
        """Record a run of rows in the `key` bucket, without building the rows."""
        self.runs.append((len(self.rows), run))
        self.size_bytes += len(run) * _RUN_ROW_BYTES

    def delete(self, bucket: bytes, key: bytes) -> None:
        """Record a delete."""
        if bucket != _KEY and bucket in STATE_BUCKETS:
            self.others.append((bucket, key, None))
            self.size_bytes += _WRITE_BYTES

    def take(self, *, rows: int, runs: int, others: int) -> Journal:
        """Move the given number of oldest items of each list to a new journal.

        The new journal is charged with the size of the writes that remain too.
        """
        taken = Journal()
        taken.rows, self.rows = self.rows[:rows], self.rows[rows:]
        taken.others, self.others = self.others[:others], self.others[others:]
        taken.runs = self.runs[:runs]
        self.runs = [(position - rows, run) for position, run in self.runs[runs:]]
        taken.size_bytes, self.size_bytes = self.size_bytes, 0
        return taken


def _is_recorded(bucket: bytes, key: bytes) -> bool:
    if bucket == _META:
        return key == _COMPACT_REVISION or key.startswith(AUTHORS)
    if bucket == _CLUSTER:
        return key == _CLUSTER_VERSION
    return bucket == _V2 or bucket in STATE_BUCKETS
