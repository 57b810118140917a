"""Checks that a member's history continues the history that a timeline already contains.

The timeline ID does not change when a data directory is cloned or copied back, or when etcd
restores the cluster. The member then gives old revisions to new writes. Such a history belongs in a
timeline of its own. It shows in a sample that contradicts the backup's sample, or in a member that
is up to date and still has not reached the backup's last state.
"""

import zlib

from petcd.core.auth.store import AUTH, REVISION
from petcd.core.mvcc.revision import KEY_BUCKET
from petcd.server.backup.batches import Base, Batch
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.records import Mark
from petcd.storage.backup.samples import Sample, read_sample

_AUTH_BUCKETS = (b"authRoles", b"authUsers")


class Diverged(Exception):
    """The member's history is not the history in the timeline."""


class Continuity:
    """Compares the stream that begins with `base` with `end`, the last state of `branch`.

    The constructor raises OSError and ViewClosed. The checks raise Diverged.
    """

    def __init__(self, branch: Timeline, end: Mark, base: Base, keys: Keys | None) -> None:
        self.end = end
        self._listed_ms = now_ms()
        self._stored = read_sample(branch, branch.files, end.position, keys)
        self._own = sample_of(base, end.revision)

    @property
    def is_confirmed(self) -> bool:
        """Whether the member has the backup's last revision, as far as the backup has rows."""
        return not self._stored.rows or self._stored.ends_in(self._own)

    def check(self, mark: Mark) -> None:
        """Check the rows so far, and the state at `mark`."""
        self._own.marks = {mark}
        if reason := self._own.contradiction(self._stored):
            raise Diverged(f"{reason} from the backup")

    def check_batch(self, batch: Batch, *, before: Mark, after: Mark) -> None:
        """Check the batch between two marks. No check is needed once `end` has been reached."""
        moment = batch.moment
        if (
            after.index < self.end.index
            and self._listed_ms < moment.current_ms <= moment.applied_ms
        ):
            raise Diverged(f"the cluster is at revision {moment.revision}, before the backup's end")
        for flat in batch.flat_rows():
            self._own.add_rows(list(zip(flat[::2], flat[1::2], strict=True)))
        self._own.add_complete(after=before.revision, last=after.revision)
        self.check(after)


def sample_of(base: Base, revision: int) -> Sample:
    """Sample the member's history at `revision`. Raises ViewClosed."""
    sample = Sample(revision)
    for rows in base.view.scan_chunks(KEY_BUCKET, *sample.bounds):
        sample.add_rows(rows)
    sample.add_complete(after=base.compact_revision, last=base.moment.revision)
    return sample


class AuthChecksum:
    """Computes `Mark.auth` for a stream. The constructor raises ViewClosed."""

    def __init__(self, base: Base) -> None:
        self._revision = int.from_bytes(base.view.get(AUTH, REVISION) or b"") or 1
        self._rows: dict[bytes, int] = {}
        self._checksum = 0
        for bucket in _AUTH_BUCKETS:
            for rows in base.view.scan_chunks(bucket, b"", None):
                for key, value in rows:
                    self._set(bucket + key, value)

    @property
    def value(self) -> int:
        """The value after the batches so far."""
        return self._revision << 32 | self._checksum

    def add(self, batch: Batch) -> None:
        """Take the next batch into account."""
        for bucket, key, value in batch.writes.others:
            if bucket in _AUTH_BUCKETS:
                self._set(bucket + key, value)
            elif bucket == AUTH and key == REVISION:
                self._revision = int.from_bytes(value or b"") or 1

    def _set(self, key: bytes, value: bytes | None) -> None:
        self._checksum ^= self._rows.pop(key, 0)
        if value is not None:
            self._rows[key] = zlib.crc32(key + value)
            self._checksum ^= self._rows[key]
