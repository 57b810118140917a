"""Seeded bugs in the capture for continuous backup."""

from __future__ import annotations

from petcd.backup.records import Mark
from petcd.server.backup.batches import Moment
from petcd.server.backup.recorder import Recorder
from sim import backup
from sim.backup import LAW, TIME_LAW
from sim.bugs.exhibit import Exhibit
from sim.bugs.switch import Patch


def _half_an_entry_is_backed_up() -> list[Patch]:
    def cut(self: Recorder) -> None:
        self._note_boundary()
        self._cut(self._member.applied_index)

    return [Patch(Recorder, "cut", cut)]


def _late_entries_get_the_current_time() -> list[Patch]:
    def next_mark(previous: Mark, moment: Moment) -> Mark:
        return Mark(moment.index, moment.revision, moment.applied_ms, moment.applied_ms)

    return [Patch(backup, "next_mark", next_mark)]


EXHIBITS = (
    Exhibit(
        "half an entry is backed up",
        "etcd's guarantee that every request is atomic",
        "A batch of the backup ends while an entry is partly applied.",
        (LAW,),
        _half_an_entry_is_backed_up,
        options={"features": "backup,small-steps", "duration_s": 20.0},
    ),
    Exhibit(
        "late entries are backed up with the current time",
        "petcd's guarantee that a restore by time is accurate to a second",
        "A member that catches up records when it applied an entry, not when the entry happened.",
        (TIME_LAW,),
        _late_entries_get_the_current_time,
        options={"features": "backup", "kinds": "split", "duration_s": 20.0},
    ),
)
