"""A short simulation campaign finds no invariant violation.

PETCD_SIM_SEEDS and PETCD_SIM_HOURS make it smaller or larger, PETCD_SIM_FIRST_SEED takes others.
"""

import os
import re

import pytest
from sim_runs import TIMEOUT_S, simulated

SEEDS = int(os.environ.get("PETCD_SIM_SEEDS", "40"))
# The time with faults. Each run adds at least PEACE_S for its start and its recovery.
HOURS = float(os.environ.get("PETCD_SIM_HOURS", "1.4"))
PEACE_S = 18
FIRST_SEED = int(os.environ.get("PETCD_SIM_FIRST_SEED", "1"))
# A quarter of what `./dev sim` asks for by itself: requests are most of the work of a world, and
# its faults are what makes it differ from others.
OPERATIONS_PER_S = 12
# Worlds of at least this many answered requests a second, all of them together and with all
# their faults; less would mean that the faults leave nothing to judge.
ANSWERED_PER_S_MIN = 4


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_S + 60)
def test_simulation_runs_violate_no_invariant() -> None:
    size = ("--seeds", str(SEEDS), "--hours", str(HOURS))
    load = ("--operations-per-s", str(OPERATIONS_PER_S))
    summary = simulated("--seed", str(FIRST_SEED), *size, *load)
    assert re.search(rf"^runs +{SEEDS}$", summary, re.MULTILINE), summary
    assert re.search(r"^violations +0$", summary, re.MULTILINE), summary
    hours = re.search(r"^simulated +([\d.]+) h$", summary, re.MULTILINE)
    assert hours and float(hours[1]) >= HOURS + SEEDS * PEACE_S / 3600, summary
    per_s = re.search(r"\((\d+) per simulated second\)", summary)
    assert per_s and int(per_s[1]) >= ANSWERED_PER_S_MIN, summary
