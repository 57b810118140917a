"""The history that backups have not stored yet, which an early compaction must spare.

A backup counts as running while it is up to date or makes progress, however slowly, and for
`STALLED_S_MAX` afterwards. A running backup keeps its history even if the cluster must then reject
writes. Any other backup may occupy free space, but never costs a write: it gets a gap instead.
"""

from collections.abc import Iterator
from typing import Final

from petcd.wire.retention import BackupHold

STALLED_S_MAX: Final = 900.0
# Bounds the memory and the reports. The backup that has been stalled longest is forgotten first.
BACKUPS_MAX: Final = 16


class BackupHolds:
    """The backups that read from one member. Each `now_s` is on the same monotonic clock."""

    def __init__(self) -> None:
        self._by_name: dict[str, tuple[int, float]] = {}  # the revision, and the time of progress

    def note(self, name: str, revision: int, now_s: float, *, is_current: bool) -> None:
        """Record that the backup `name` needs the history from `revision` on."""
        known = self._by_name.get(name)
        if known is None or known[0] != revision or is_current:
            self._by_name.pop(name, None)
            self._by_name[name] = revision, now_s
        if len(self._by_name) > BACKUPS_MAX:
            del self._by_name[next(iter(self._by_name))]

    def report(self, now_s: float) -> Iterator[BackupHold]:
        """Yield what each backup needs."""
        for revision, progress_s in self._by_name.values():
            running_s = max(0.0, progress_s + STALLED_S_MAX - now_s)
            yield BackupHold(revision=revision, running_ms=int(running_s * 1000))
