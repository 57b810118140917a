"""The runs that `sim/suites.py` lists for CI find no violation. `./dev sim ci` repeats them."""

import re

import pytest
from sim_runs import TIMEOUT_S, simulate

from sim.faults import FAULTS, STAGED_FAULTS
from sim.suites import SUITES

# Patterns in a suite's totals which show that its runs had something to check.
EVIDENCE = {
    "cluster": (
        r"\(([4-9]|\d\d+) per simulated second\)",
        *(rf"{fault} [1-9]" for fault in FAULTS | STAGED_FAULTS),
    ),
    "raft": (r"entries \d{4}", r"elections \d{3}", r"reads \d{4}", r"compacted logs \d\d"),
    "apply": (
        r"accepted entries \d{4}",
        r"rejected entries \d{4}",
        r"crashes \d{3}",
        r"snapshots \d{3}",
    ),
    # Without the lowered size limits, most of the suite's stores would have one block.
    "store": (r"index blocks ([5-9]\d\d|\d{4})", r"ranges \d{4}", r"watch events \d{5}"),
    "recovery": (r"forced starts [1-9]", r"meetings at an equal term \d\d"),
    "permissions": (r"allowed requests \d{3}", r"denied requests \d{4}"),
    "bursts": (r"successful requests \d{5}",),
    "retention": (r"compactions [1-9]",),
    "bit-rot": ("running: detected",),
}


@pytest.mark.timeout(TIMEOUT_S + 60)
@pytest.mark.parametrize("suite", [name for name, suite in SUITES.items() if suite.ci])
def test_simulation_runs_violate_no_invariant(suite: str) -> None:
    # This test occupies a worker, so it has priority over the seeded bugs in the background.
    niceness = 15 if suite == "cluster" else 0
    totals, runs = simulate(suite, "--ci", niceness=niceness), SUITES[suite].ci
    for pattern in (rf"^runs +{len(runs)}$", r"^violations +0$", *EVIDENCE.get(suite, ())):
        assert re.search(pattern, totals, re.MULTILINE), totals
    if suite == "cluster":
        hours = re.search(r"^simulated +([\d.]+) h$", totals, re.MULTILINE)
        assert hours and float(hours[1]) > sum(run.duration_s for run in runs) / 3600, totals
