"""A short version of `python -m sim.backups`, which replaces the clocks of its own process."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.timeout(900)
@pytest.mark.parametrize("flag", ["--seeds=30", "--bugs"])
def test_generated_histories_equal_the_model_and_reveal_the_seeded_bugs(flag: str) -> None:
    command, root = [sys.executable, "-m", "sim.backups", flag], Path(__file__).parents[2]
    ran = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
