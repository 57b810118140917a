"""Members join, replace themselves and die while other faults occur, without a violation."""

import re

import pytest
from sim_runs import TIMEOUT_S, simulated

KINDS = "member-joined,disk-wiped,member-died,kill,power-cut,leader-isolated,bad-weather"


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_S + 60)
def test_automatic_membership_changes_keep_the_invariants() -> None:
    size = ("--seeds", "10", "--duration-s", "40", "--operations-per-s", "12")
    summary = simulated(*size, "--interval-s", "2", "--kinds", KINDS)
    assert re.search(r"^violations +0$", summary, re.MULTILINE), summary
    for fault in ("member joined", "disk wiped", "member died"):
        assert re.search(rf"{fault} [1-9]", summary), summary
