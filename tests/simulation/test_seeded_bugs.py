"""The simulator detects the seeded bugs of each suite, and the patches in sim/mutations."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from sim_runs import JOBS, ROOT, TIMEOUT_S, simulate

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
    # test_campaign.py checks that the same runs pass without a patch.
    options = ["--simulator-only", "--assume-passing", "--jobs=1"]
    mutate = ["nice", "-n", "19", sys.executable, "-m", "devtools.mutation", *options]

    def check(shard: int) -> int:
        command = [*mutate, *patches[shard::JOBS]]
        ended = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, timeout=TIMEOUT_S)
        print(ended.stdout.decode())
        return ended.returncode

    with ThreadPoolExecutor(JOBS) as pool:
        assert list(pool.map(check, range(JOBS))) == [0] * JOBS
