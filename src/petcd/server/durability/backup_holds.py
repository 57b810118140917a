"""The history that backups have not stored yet, which an early compaction must spare.

A running backup keeps its history even if the cluster must then reject writes. Any other backup may
occupy free space, but never costs a write: it gets a gap instead. A backup stops running when:

* it is behind and has stored nothing for `STALLED_S_MAX`, as when its directory is unavailable; or
* it has not reported for `SILENT_S_MAX`, because it has exited, moved to another member, or its
  member is down. History of that age is kept anyway, so such a backup costs nothing.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from petcd.server.durability.auto_compaction import URGENT_FLOOR_S
from petcd.wire.retention import BackupHold

STALLED_S_MAX: Final = 900.0
SILENT_S_MAX: Final = URGENT_FLOOR_S
# Bounds the memory and the reports. The backup that has been silent longest is forgotten first.
BACKUPS_MAX: Final = 16


class _Backup(NamedTuple):
    revision: int
    progress_s: float
    reported_s: float


class BackupHolds:
    """The backups that read from one member. Each `now_s` is on the same monotonic clock."""

    def __init__(self) -> None:
        self._by_name: dict[bytes, _Backup] = {}

    def note(self, name: bytes, revision: int, now_s: float, *, is_current: bool) -> None:
        """Record that the backup `name` needs the history from `revision` on."""
        known = self._by_name.pop(name, None)
        if known is None or known.revision != revision or is_current:
            known = _Backup(revision, now_s, now_s)
        self._by_name[name] = known._replace(reported_s=now_s)
        if len(self._by_name) > BACKUPS_MAX:
            del self._by_name[next(iter(self._by_name))]

    def report(self, now_s: float) -> Iterator[BackupHold]:
        """Yield what each backup needs, and for how long it runs without another report."""
        for revision, progress_s, reported_s in self._by_name.values():
            until_s = min(progress_s + STALLED_S_MAX, reported_s + SILENT_S_MAX)
            yield BackupHold(revision=revision, running_ms=int(max(0.0, until_s - now_s) * 1000))
