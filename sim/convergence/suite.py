"""The `convergence` suite: one run, and the seeded bugs."""

from functools import partial
from pathlib import Path

from sim.bugs.switch import Patch, applied
from sim.convergence import bugs, checks
from sim.options import Options
from sim.outcome import BugSearch, Outcome

# A shorter time limit makes the seeded bugs cheaper.
_SHORT_LIMIT = partial(applied, [Patch(checks, "CONVERGENCE_S", 40.0)])
BUGS = {
    name: BugSearch(
        partial(applied, [bug.patch]), [bug.violation], Options(bug.first_seed), setup=_SHORT_LIMIT
    )
    for name, bug in bugs.BUGS.items()
}


def run_seed(options: Options, history_path: str = "") -> Outcome:
    """Run one scenario, and write its faults and server logs if a path is given."""
    scenario = checks.Scenario(options.seed)
    try:
        scenario.run(checks.CONVERGENCE_S)
    finally:
        if history_path:
            Path(history_path).write_text("\n".join(scenario.log_lines()) + "\n", encoding="utf-8")
    return Outcome(options, counts=scenario.state.counts)
