"""Seeded bugs in the capture for continuous backup."""

from __future__ import annotations

from petcd.server.backup.capture import Capture
from petcd.server.backup.recorder import Recorder
from sim.backup import INVARIANT, TIME_INVARIANT
from sim.bugs.definition import SHORT_RUN, SeededBug
from sim.bugs.patching import Patch

_cut = Capture._cut


def _half_an_entry_is_backed_up() -> list[Patch]:
    def cut(self: Recorder) -> None:
        self._note_boundary()
        self._cut(self._member.applied_index)

    return [Patch(Recorder, "cut", cut)]


def _late_entries_get_the_current_time() -> list[Patch]:
    def cut(self: Capture) -> None:
        self._current_ms = self._now_ms()  # assumes that the member is up to date
        _cut(self)

    return [Patch(Capture, "_cut", cut)]


SEEDED_BUGS = (
    SeededBug(
        "half an entry is backed up",
        "etcd's guarantee that every request is atomic",
        "A batch of the backup ends while an entry is partly applied.",
        (INVARIANT,),
        _half_an_entry_is_backed_up,
        options={"features": "backup,small-steps", **SHORT_RUN},
    ),
    SeededBug(
        "late entries are backed up with the current time",
        "petcd's guarantee that a restore by time is accurate to a second",
        "A member that catches up records when it applied an entry, not when the entry happened.",
        (TIME_INVARIANT,),
        _late_entries_get_the_current_time,
        options={"features": "backup", "kinds": "split", **SHORT_RUN},
    ),
)
