"""Decides whether a replay ends with the users and roles that the cluster had at that revision.

Keys are known for every revision, but users are not:

* A member that fills a gap knows the users only before and after the gap.
* `petcd backup run` knows that the users have changed between two marks, but not where. Its marks
  have an `auth` of 0 in between. Before 0.8.0, all of its marks have that value.
"""

from typing import Final

from petcd.core.auth.store import AUTH, ENABLED, ROLES, USERS
from petcd.storage.backup.names import WATCH_WRITER, BackupFile
from petcd.storage.backup.records import Changes, Mark, Position, Record, Rows

AUTH_BUCKETS: Final = (AUTH, ROLES, USERS)


class ExactUsers:
    """Follows the records of a replay whose result is `revision`.

    Attributes:
        nearest: None if the users are exact, and otherwise a nearby state with exact users.
    """

    def __init__(self, revision: int) -> None:
        self.nearest: Position | None = None
        self._revision = revision
        self._is_enabled = False  # A member's `Mark.auth` does not change with `auth enable`.
        self._auth = 0, False  # at the last mark
        self._reached = self._exact = Position(0, 0)

    def add(self, file: BackupFile, record: Record) -> None:
        """Take the next record into account, even if it belongs to a later revision."""
        if isinstance(record, Rows) and record.bucket == AUTH:
            self._is_enabled |= (ENABLED, b"\1") in record.rows
        elif isinstance(record, Changes):
            for _, bucket, key, value in record.changes:
                if bucket == AUTH and key in (ENABLED, b""):
                    self._is_enabled = value == b"\1"
        elif isinstance(record, Mark):
            self._add_mark(file, record)

    def _add_mark(self, file: BackupFile, mark: Mark) -> None:
        auth, reached = (mark.auth, self._is_enabled), self._reached
        if file.fills_gap and reached.revision < self._revision < mark.revision:
            self.nearest = None if auth == self._auth else mark.position
        elif file.writer == WATCH_WRITER and mark.index > reached.index:
            if mark.auth or file.is_snapshot:
                self._exact = mark.position
            if reached.revision < self._revision or mark.revision == self._revision:
                self.nearest = None if self._exact == mark.position else self._exact
        self._auth, self._reached = auth, max(reached, mark.position)
