"""Runs the simulator as a low-priority process, on the petcd that the tests use.

A simulation does not depend on the real clock, so it can use whatever CPU time is left over. Tests
with real processes that run at the same time are not slowed down.
"""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
JOBS = min(2, os.cpu_count() or 1)
# A run that is slow is no defect; one that hangs is.
TIMEOUT_S = 4_500


def simulated(*words: str) -> str:
    """What `./dev sim` says on these options; an AssertionError with all of it if it complains."""
    command = ["nice", "-n", "19", sys.executable, "-m", "sim", *words, "--jobs", str(JOBS)]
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
