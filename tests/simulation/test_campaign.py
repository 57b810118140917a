"""The runs that `sim/suites.py` lists for CI find no violation. `./dev sim ci` repeats them."""

import re

import pytest

from sim.faults import FAULTS, STAGED_FAULTS
from sim.raft.released_core import COMMIT
from sim.suites import SUITES
from tests.support.harness.released import commit_files
from tests.support.harness.sim_runs import TIMEOUT_S, simulate

# The gate runs these suites, and the full tier all others.
IN_GATE = ("raft", "apply", "store", "permissions", "failover", "recovery", "disks", "overload")
CASES = [
    pytest.param(name, marks=() if name in IN_GATE else pytest.mark.slow)
    for name, suite in SUITES.items()
    if suite.ci and name != "cluster"
]
# Patterns in a suite's totals which show that its runs had something to check.
EVIDENCE = {
    "raft": (r"entries \d{4}", r"elections \d{3}", r"reads \d{4}", r"compacted logs \d\d"),
    "raft-mixed": (r"entries \d{4}", r"reads \d{3}", r"upgrades \d\d", r"downgrades \d\d"),
    "apply": (
        r"accepted entries \d{4}",
        r"rejected entries \d{4}",
        r"crashes \d{3}",
        r"snapshots \d{3}",
    ),
    # Without the lowered size limits, most of the suite's stores would have one block.
    "store": (r"index blocks ([3-9]\d\d|\d{4})", r"ranges \d{4}", r"watch events \d{5}"),
    "recovery": (r"forced starts [1-9]", r"meetings at an equal term \d\d"),
    "permissions": (r"allowed requests \d{3}", r"denied requests \d{4}"),
    "bursts": (r"successful requests \d{5}",),
    "retention": (r"compactions [1-9]",),
    "bit-rot": ("running: detected",),
}
CLUSTER_EVIDENCE = (
    r"\(([4-9]|\d\d+) per simulated second\)",
    *(rf"{fault} [1-9]" for fault in FAULTS | STAGED_FAULTS),
)


@pytest.mark.timeout(TIMEOUT_S + 60)
@pytest.mark.parametrize("suite", CASES)
def test_simulation_runs_violate_no_invariant(suite: str) -> None:
    if suite == "raft-mixed":
        commit_files(COMMIT, "src")  # skips the test in a shallow clone
    totals, runs = simulate(suite, "--ci", niceness=0), SUITES[suite].ci
    for pattern in (rf"^runs +{len(runs)}$", r"^violations +0$", *EVIDENCE.get(suite, ())):
        assert re.search(pattern, totals, re.MULTILINE), totals


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_S + 60)
def test_cluster_runs_violate_no_invariant() -> None:
    # This test occupies a worker, so it has priority over the seeded bugs in the background.
    totals, runs = simulate("cluster", "--ci", niceness=5), SUITES["cluster"].ci
    for pattern in (rf"^runs +{len(runs)}$", r"^violations +0$", *CLUSTER_EVIDENCE):
        assert re.search(pattern, totals, re.MULTILINE), totals
    hours = re.search(r"^simulated +([\d.]+) h$", totals, re.MULTILINE)
    assert hours and float(hours[1]) > sum(run.duration_s for run in runs) / 3600, totals
