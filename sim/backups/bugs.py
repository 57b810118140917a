"""Seeded bugs, each of which removes one safeguard of the backup code."""

from __future__ import annotations

from petcd.server.backup.continuity import AuthChecksum
from petcd.storage.backup import ancestry
from petcd.storage.backup.catalog import Timeline
from petcd.storage.backup.clock import WallClock
from petcd.storage.backup.writing import TimelineWriter
from sim.bugs.switch import Patch


def _newer(child: Timeline, parent: Timeline) -> bool:
    return bool(child.end and parent.end and child.end.time_ms > parent.end.time_ms)


BUGS = {
    "the newest timeline wins": Patch(ancestry, "_replaces", _newer),
    "all runs of a timeline are trusted": Patch(
        ancestry._Runs, "_belongs", lambda self, files, link, taken: True
    ),
    "clock steps are ignored": Patch(WallClock, "has_stepped", lambda self, run: False),
    "a stopped backup counts as idle": Patch(
        Timeline, "known_until_ms", lambda self, files: 1 << 62
    ),
    "an idle backup counts as stopped": Patch(
        TimelineWriter, "mark_alive", lambda self, mark: None
    ),
    "changes of users are overlooked": Patch(AuthChecksum, "value", property(lambda self: 0)),
}
