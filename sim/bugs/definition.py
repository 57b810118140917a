"""The definition of a seeded bug."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from sim.bugs.patching import Patch

DIVERGED = (
    "members hold different data",
    "members have different leases",
    "bucket",
    "hashes differ",
    "has a wrong response",
    "a revision has no write",
    "a change has no request",
    "two writes have one revision",
    "a session goes back",
    "went back in time",
    "a stale read",
    "a write should have changed nothing",
    "a revision was seen before its write",
)
"""The violations that report diverged members or lost writes."""

SHORT_RUN = {"duration_s": 6.0, "operations_per_s": 20.0}
"""Options for a bug that a few requests reveal."""


class SeededBug(NamedTuple):
    """One known defect.

    Attributes:
        source: The system that shipped the defect.
        breaks: The effect of the defect, in one sentence.
        violated: The failure must contain one of these strings.
        seeds: The maximum number of runs.
        options: Overrides the options of the runs, if the usual runs rarely trigger the defect.
        stage: Returns patches of the simulator that trigger the defect more often.
        first_seed: Where the search starts. Set it to the seed that `./dev sim --bugs` reports,
            so that the suite needs only one run with the bug.
    """

    name: str
    source: str
    breaks: str
    violated: tuple[str, ...]
    defect: Callable[[], list[Patch]]
    seeds: int = 60
    options: dict[str, Any] = {}  # noqa: RUF012
    stage: Callable[[], list[Patch]] = list
    first_seed: int = 1

    def patches(self) -> list[Patch]:
        """Return the patches of the defect and of its setup."""
        return [*self.defect(), *self.stage()]
