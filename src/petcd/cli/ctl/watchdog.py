"""The process that terminates the command of `etcdctl lock` when the lock is lost.

The watchdog acts when its standard input ends. That also happens if etcdctl is killed, after which
nothing renews the lock's lease. The watchdog has its own process group, so that the terminal's
signals do not end it.
"""

import subprocess

from petcd.base.own_python import python_command
lazy from petcd.base.process_trees import terminate_all

GRACE_S = 2.0
"""The time between SIGTERM and SIGKILL. It is short because the next holder may already run."""
_PROGRAM = f"""
import sys
if pid := sys.stdin.read():
    from {__name__} import terminate
    terminate(int(pid), sys.argv[1])
"""
"""Imports petcd only if it has to act, because most commands keep their lock."""


class Watchdog:
    """Guards one command, which has the `NAME=VALUE` entry `marker` in its environment."""

    def __init__(self, marker: str) -> None:
        self._process = subprocess.Popen(
            [*python_command(), "-c", _PROGRAM, marker],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            process_group=0,
        )

    def guard(self, pid: int) -> None:
        """Name the command's process."""
        assert self._process.stdin is not None
        self._process.stdin.write(b"%d" % pid)

    def trigger(self) -> None:
        """Terminate the command and its descendants, and wait until they have exited."""
        self._process.communicate()

    def dismiss(self) -> None:
        """End the watchdog, and leave the command's descendants running."""
        self._process.kill()
        self._process.communicate()


def terminate(pid: int, marker: str) -> None:
    """Do the work of the watchdog's process."""
    terminate_all(pid, marker, GRACE_S)
