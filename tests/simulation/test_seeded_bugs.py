"""The museum in every test run: each known defect, switched on, is found by the simulator."""

import pytest
from sim_runs import TIMEOUT_S, simulated

from sim.bugs import names


@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_S + 60)
def test_every_known_defect_is_found() -> None:
    summary = simulated("--museum")
    assert f"{len(names())} of {len(names())} seeded bugs found" in summary
