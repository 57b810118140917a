"""Runs the simulator in a subprocess, on the petcd that the tests use.

A suite that does not depend on the real clock can run at low priority, so that it does not slow
down concurrent tests with real processes.
"""

import os
import subprocess
import sys
from pathlib import Path

from sim.suites import SUITES

ROOT = Path(__file__).resolve().parents[3]
JOBS = min(2, os.cpu_count() or 1)
TIMEOUT_S = 4_500  # a low-priority process may wait for most of a test run


def simulate(suite: str, *words: str, niceness: int = 19) -> str:
    """Returns the output of `./dev sim`, and asserts that the command succeeds."""
    command = [sys.executable, "-m", "sim", suite, *words]
    if niceness and not SUITES[suite].has_real_timeouts:
        command = ["nice", "-n", str(niceness), *command, "--jobs", str(JOBS)]
    ended = subprocess.run(
        command,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    print(ended.stdout)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout
