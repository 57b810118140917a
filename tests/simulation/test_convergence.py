"""A short version of `python -m sim.convergence`."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.timeout(900)
@pytest.mark.parametrize("flag", ["--seeds=15", "--bugs"])
def test_clusters_converge_after_faults_unless_a_bug_is_seeded(flag: str) -> None:
    command, root = [sys.executable, "-m", "sim.convergence", flag], Path(__file__).parents[2]
    ran = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr
