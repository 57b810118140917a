"""What a suite provides: the outcome of a run, and the search for each of its seeded bugs."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import NamedTuple

from sim.options import Options

DEFAULT_SUITE = "cluster"
Patcher = Callable[[], AbstractContextManager[object]]


class Outcome(NamedTuple):
    """The result of one run. `failure` is empty if the run passed.

    `counts` holds a suite's own statistics. `sim.campaign` sets `suite` and `cpu_s`.
    """

    options: Options
    failure: str = ""
    details: Sequence[str] = ()
    description: str = ""
    simulated_s: float = 0.0
    cpu_s: float = 0.0
    answered: int = 0
    asked: int = 0
    revisions: int = 0
    undecided: bool = False
    faults: Mapping[str, int] = {}
    digest: int = 0
    counts: Mapping[str, int] = {}
    suite: str = DEFAULT_SUITE


class BugSearch(NamedTuple):
    """How to detect one seeded bug.

    Attributes:
        bug: Returns a context in which the production code has the bug.
        violations: The failure must contain one of these strings.
        options: The first run. Later runs use the following seeds.
        seeds: The maximum number of runs.
        setup: Returns a context that changes the simulator, both with and without the bug.
        description: What the list of seeded bugs shows after the name.
    """

    bug: Patcher
    violations: Sequence[str]
    options: Options = Options()
    seeds: int = 200
    setup: Patcher = nullcontext
    description: str = ""
