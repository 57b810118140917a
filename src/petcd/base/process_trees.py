"""Kills a command together with the processes that it has started.

Killing the command's process group is not enough, because `timeout`, `setsid` and shells with job
control leave that group. On Linux, `/proc` shows the other members of the command's session and
their descendants. Only a daemon that has left both its session and its parent is not found.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

SCANS_MAX: Final = 100
"""Ends the search if a process that this user may not stop keeps starting others."""


def kill_tree(pid: int) -> None:
    """Kill the child process `pid`, its descendants, and the session that it leads, if any.

    The caller must not have reaped the child yet, so that no other process can have its ID. Each
    process is stopped before its children are looked up. It can then neither start another child,
    nor reap one whose ID would be reused.
    """
    found: set[int] = set()
    new = {pid}
    try:
        for _ in range(SCANS_MAX):
            found |= new
            _signal(new, signal.SIGSTOP)
            new = set(_started_by(found)) - found
            if not new:
                break
    finally:
        _signal({-pid, *found}, signal.SIGKILL)


def _signal(pids: set[int], number: int) -> None:
    for pid in pids:
        with suppress(OSError):
            os.kill(pid, number)


def _started_by(pids: set[int]) -> Iterator[int]:
    """Yield the processes whose parent or session leader is in `pids`."""
    names: list[str] = []
    with suppress(OSError):
        if os.readlink("/proc/self") == str(os.getpid()):  # not another PID namespace's /proc
            names = os.listdir("/proc")
    for name in filter(str.isdecimal, names):
        with suppress(OSError, ValueError), open(f"/proc/{name}/stat", "rb") as file:
            _, parent, _, session = file.read().rpartition(b")")[2].split()[:4]
            if int(parent) in pids or int(session) in pids:
                yield int(name)
