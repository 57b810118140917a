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
    "answered wrongly",
    "nobody wrote a revision",
    "was seen that nobody made",
    "two writes have one revision",
    "a session goes back",
    "went back in time",
    "a stale read",
    "a write should have changed nothing",
    "a revision was seen before its write",
)
"""How the checkers tell that members' data went different ways, or that writes got lost."""


class SeededBug(NamedTuple):
    """One known defect.

    `source`: where it was shipped. `breaks`: what is wrong with it, in a sentence. `violated`:
    parts of the words by which the simulator tells it, any of them. `seeds`: in so many worlds it
    must be found. `options`: of the worlds, where the usual ones would meet the defect too seldom.
    `stage`: further patches, of the simulator, that make its circumstances more frequent.
    `first_seed`: where the search starts. Set it to the seed that `./dev sim --bugs` reports, so
    that the suite needs only one run with the bug.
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
        """All that the switch puts in."""
        return [*self.defect(), *self.stage()]
