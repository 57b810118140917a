"""Seeded bugs, each of which removes one safeguard of the backup code."""

from __future__ import annotations

from petcd.server.backup.continuity import AuthChecksum
from petcd.storage.backup import ancestry, moments, writing
from petcd.storage.backup.catalog import Timeline, read_catalog
from petcd.storage.backup.clock import WallClock
from petcd.storage.backup.housekeeping import Housekeeper
from petcd.storage.backup.retention import expire
from petcd.storage.backup.writing import TimelineWriter
from petcd.tools.backup_agent import loop
from sim.bugs.patching import Patch


def _newer(child: Timeline, parent: Timeline) -> bool:
    return bool(child.end and parent.end and child.end.time_ms > parent.end.time_ms)


def _expire_all(self: Housekeeper, writer: TimelineWriter) -> None:
    for timeline in read_catalog(writer.directory):
        for branch in ancestry.branches_of(timeline, writer.keys):
            expire(branch, writer.keys, age_ms=self._age_ms, count=self._count)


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
    "the agent continues any cluster": Patch(loop, "divergence", lambda source, history: ""),
    "times before a clock step are trusted": Patch(moments, "_shifts_ms", lambda branch: {}),
    "a broken chain goes unnoticed": Patch(Housekeeper, "is_broken", lambda self, index: False),
    "retention covers other clusters": Patch(Housekeeper, "_expire", _expire_all),
    "any key may write": Patch(writing, "check_writer_keys", lambda directory, name, keys: None),
}
# The search for these bugs uses only the disturbance that reveals them, which takes fewer seeds.
REVEALED_BY = {
    "all runs of a timeline are trusted": "clone",
    "changes of users are overlooked": "outage",
    "the agent continues any cluster": "wipe",
    "a broken chain goes unnoticed": "damage",
    "retention covers other clusters": "other_cluster",
    "any key may write": "wrong_key",
}
# Where each search starts: the seed that `./dev sim backups --bugs` has reported.
FIRST_SEEDS = {
    "the newest timeline wins": 6,
    "all runs of a timeline are trusted": 6,
    "clock steps are ignored": 7,
    "a stopped backup counts as idle": 3,
    "an idle backup counts as stopped": 44,
    "changes of users are overlooked": 5,
    "times before a clock step are trusted": 75,
    "a broken chain goes unnoticed": 8,
    "retention covers other clusters": 10,
}
