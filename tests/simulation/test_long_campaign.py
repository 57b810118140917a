"""CI's runs of the suite `cluster` inject every fault, and find no violation."""

import re

import pytest

from sim.faults import FAULTS, STAGED_FAULTS
from sim.suites import SUITES
from tests.support.harness.sim_runs import TIMEOUT_S, simulate

EVIDENCE = (
    r"\(([4-9]|\d\d+) per simulated second\)",
    *(rf"{fault} [1-9]" for fault in FAULTS | STAGED_FAULTS),
)


@pytest.mark.timeout(TIMEOUT_S + 60)
def test_cluster_runs_violate_no_invariant() -> None:
    # This test occupies a worker, so it has priority over the seeded bugs in the background.
    totals, runs = simulate("cluster", "--ci", niceness=5), SUITES["cluster"].ci
    for pattern in (rf"^runs +{len(runs)}$", r"^violations +0$", *EVIDENCE):
        assert re.search(pattern, totals, re.MULTILINE), totals
    hours = re.search(r"^simulated +([\d.]+) h$", totals, re.MULTILINE)
    assert hours and float(hours[1]) > sum(run.duration_s for run in runs) / 3600, totals
