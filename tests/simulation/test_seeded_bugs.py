"""Each suite of the simulator detects all of its seeded bugs."""

import pytest
from sim_runs import TIMEOUT_S, simulate

from sim.suites import SUITES


@pytest.mark.timeout(TIMEOUT_S + 60)
@pytest.mark.parametrize("suite", [name for name, suite in SUITES.items() if suite.load().BUGS])
def test_every_seeded_bug_is_detected(suite: str) -> None:
    count = len(SUITES[suite].load().BUGS)
    assert f"{count} of {count} seeded bugs found" in simulate(suite, "--bugs")
