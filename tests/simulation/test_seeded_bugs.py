"""The simulator catches every seeded bug in sim/mutations."""

import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from sim.suites import SUITES
from tests.support.harness.sim_runs import JOBS, ROOT, TIMEOUT_S

PATCHES = sorted(ROOT.glob("sim/mutations/*.patch"))


def has_real_timeouts(patch: Path) -> bool:
    suites = re.findall(r"(?m)^Caught by: (\S+)", patch.read_text())
    return any(SUITES[suite].has_real_timeouts for suite in suites)


def mutate(patches: list[Path], niceness: int = 19) -> int:
    assert patches
    # test_campaign.py checks that CI's runs pass without a patch.
    options = ["--simulator-only", "--assume-passing", "--jobs=1"]
    command = ["nice", "-n", str(niceness), sys.executable, "-m", "devtools.mutation", *options]
    ended = subprocess.run(
        [*command, *patches], cwd=ROOT, stdout=subprocess.PIPE, timeout=TIMEOUT_S
    )
    print(ended.stdout.decode())
    return ended.returncode


@pytest.mark.timeout(TIMEOUT_S + 60)
def test_the_suites_with_real_timeouts_catch_their_bugs() -> None:
    assert mutate([patch for patch in PATCHES if has_real_timeouts(patch)], niceness=0) == 0


@pytest.mark.timeout(TIMEOUT_S + 60)
def test_the_other_suites_catch_their_bugs() -> None:
    patches = [patch for patch in PATCHES if not has_real_timeouts(patch)]
    with ThreadPoolExecutor(JOBS) as pool:
        assert list(pool.map(mutate, [patches[n::JOBS] for n in range(JOBS)])) == [0] * JOBS
