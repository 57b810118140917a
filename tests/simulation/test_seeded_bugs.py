"""The simulator detects the seeded bugs of each suite, and the patches in sim/mutations."""

import subprocess
import sys

import pytest
from sim_runs import ROOT, TIMEOUT_S, simulate

from sim.suites import SUITES


@pytest.mark.timeout(TIMEOUT_S + 60)
@pytest.mark.parametrize("suite", [name for name, suite in SUITES.items() if suite.load().BUGS])
def test_every_seeded_bug_is_detected(suite: str) -> None:
    count = len(SUITES[suite].load().BUGS)
    assert f"{count} of {count} seeded bugs found" in simulate(suite, "--bugs")


@pytest.mark.timeout(TIMEOUT_S + 60)
def test_every_checked_in_patch_is_caught() -> None:
    patches = sorted(ROOT.glob("sim/mutations/*.patch"))
    assert patches
    mutate = [sys.executable, "-m", "tools.mutation", "--simulator-only", "--jobs=2", *patches]
    ended = subprocess.run(["nice", "-n", "19", *mutate], cwd=ROOT, timeout=TIMEOUT_S)
    assert ended.returncode == 0
