"""The watchdog of `etcdctl lock` runs the same petcd as etcdctl does."""

import os
import signal
import subprocess
import sys
from pathlib import Path

PROGRAM = """
import subprocess
from petcd.cli.ctl.watchdog import Watchdog

watchdog = Watchdog("TEST_MARKER=unused")
with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as command:
    watchdog.guard(command.pid)
    watchdog.trigger()
print(command.returncode)
"""


def test_a_packages_watchdog_ignores_the_python_variables_of_the_command(tmp_path: Path) -> None:
    """The packages run Python with -I. PYTHONPATH is for the command, which may use any petcd."""
    (tmp_path / "petcd.py").touch()
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    command = [sys.executable, "-I", "-c", PROGRAM]
    assert int(subprocess.check_output(command, env=environment)) == -signal.SIGTERM
