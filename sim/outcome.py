"""The outcome of a run of any suite."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from sim.options import Options

DEFAULT_SUITE = "cluster"


class Outcome(NamedTuple):
    """The result of one run. `failure` is empty if the run passed.

    `counts` holds a suite's own statistics. `sim.campaign` sets `suite`, `cpu_s` and `situations`,
    which has the counts of `sim.situations.table` by name.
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
    situations: Mapping[str, int] = {}
