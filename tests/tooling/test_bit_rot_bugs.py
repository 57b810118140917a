"""The bit rot campaign fails if a check is removed from the storage layer."""

import subprocess
import sys
from pathlib import Path

import pytest

from sim.bit_rot.bugs import BUGS

# The first seed that catches each bug. If the file layout changes, the search takes longer.
FIRST_SEEDS = {
    "checksum-ignored": 4,
    "scan-ignores-manifest": 27,
    "lookup-ignores-manifest": 20,
    "startup-skips-buckets": 4,
}


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("bug", BUGS)
def test_the_campaign_catches_a_seeded_bug(bug: str) -> None:
    flags = [f"--bug={bug}", f"--first-seed={FIRST_SEEDS[bug]}", "--seeds=2000"]
    command = [sys.executable, "-m", "sim.bit_rot", *flags]
    done = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False
    )
    assert done.returncode == 1 and "FAILED" in done.stdout, done
