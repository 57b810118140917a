"""Seeded bugs in applying an entry in several steps."""

from __future__ import annotations

from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.revision import SUB_END
from petcd.server.durability.committer import Committer
from petcd.storage.pending_writes import PendingWrites
from sim import small_steps
from sim.bugs.definition import DIVERGED, SHORT_RUN, SeededBug
from sim.bugs.patching import Patch

_start = Committer._start

_SMALL_STEPS = {"features": "small-steps", **SHORT_RUN}


def _half_an_entry_is_read() -> list[Patch]:
    """A range uses the index's live keys although a revision is being written."""

    def is_newest(self: KeySpace, revision: int, sub_end: int = SUB_END) -> bool:
        return revision >= self.revision and sub_end >= self.sub

    return [Patch(KeySpace, "is_newest", is_newest)]


def _half_an_entry_is_committed() -> list[Patch]:
    def set_entry_open(self: PendingWrites, is_open: bool) -> None:
        """Let the backend commit between two steps of an entry."""

    def start(self: Committer) -> None:
        self._is_entry_unfinished = lambda: False
        _start(self)

    return [
        Patch(PendingWrites, "set_entry_open", set_entry_open),
        Patch(Committer, "_start", start),
    ]


def _slow_steps() -> list[Patch]:
    return [Patch(small_steps, "STEP_S_MAX", 0.02)]


SEEDED_BUGS = (
    SeededBug(
        "half an entry is read",
        "etcd's guarantee that every request is atomic",
        "A serializable range sees some of the changes of a revision that is being written.",
        DIVERGED,
        _half_an_entry_is_read,
        options={**_SMALL_STEPS, "faults": False},
    ),
    SeededBug(
        "half an entry is committed",
        "etcd-io/etcd#13766",
        "A crash leaves some rows of an entry in the database, and the entry is applied again.",
        DIVERGED,
        _half_an_entry_is_committed,
        options={**_SMALL_STEPS, "kinds": "crash-while-applying", "interval_s": 1.0},
        stage=_slow_steps,
    ),
)
