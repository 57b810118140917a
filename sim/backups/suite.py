"""The `backups` suite: one run, and the seeded bugs."""

from functools import partial

from sim.backups import bugs, checks
from sim.bugs.patching import applied
from sim.options import Options
from sim.outcome import BugSearch, Outcome

BUGS = {
    name: BugSearch(
        partial(applied, [patch]),
        ["Violation"],
        Options(bugs.FIRST_SEEDS.get(name, 1), kinds=bugs.REVEALED_BY.get(name, "")),
        seeds=500,
    )
    for name, patch in bugs.BUGS.items()
}


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Generate one backup history, and compare its restores with the model."""
    return Outcome(options, counts=checks.run_seed(options.seed, options.kinds))
