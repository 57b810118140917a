"""Kills or terminates a command together with the processes that it has started.

Killing the command's process group is not enough, because `timeout`, `setsid` and shells with job
control leave that group. On Linux, `/proc` shows the other members of the command's session and
their descendants. Only a daemon that has left both its session and its parent is not found.

A command that shares its caller's session has no session of its own to search. `terminate_tree`
recognizes that command's orphans by an environment variable that they inherit.
"""

import os
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

SCANS_MAX: Final = 100
"""Ends the search if a process that this user may not stop keeps starting others."""
POLL_S: Final = 0.05
GRACE_S: Final = 10.0
"""How long the descendants of a terminated command have between SIGTERM and SIGKILL."""


class _Process(NamedTuple):
    pid: int
    parent: int
    session: int
    start_ticks: int
    """Distinguishes the process from a later process with the same ID."""
    is_zombie: bool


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


def terminate_tree(process: subprocess.Popen[bytes], marker: str, grace_s: float = GRACE_S) -> None:
    """Send SIGTERM to a command and then to its descendants, and wait until all have exited.

    The descendants get no signal until the command has exited, because its cleanup may need them.

    Args:
        process: The command, which may have exited already. Its cleanup has no time limit.
        marker: A `NAME=VALUE` entry that is only in the environment of this run of the command.
        grace_s: The time after which descendants that are still running get SIGKILL.
    """
    try:
        tree = _Tree(process.pid if process.poll() is None else None, marker)
    finally:  # A second signal can interrupt the search.
        process.terminate()
    while process.poll() is None:
        tree.scan()
        time.sleep(POLL_S)
    _terminate(tree, grace_s)


def terminate_all(pid: int, marker: str, grace_s: float) -> None:
    """Send SIGTERM to the command `pid` and its descendants at once, and SIGKILL after `grace_s`.

    `marker` is a `NAME=VALUE` entry that is only in the environment of this run of the command.
    """
    tree = _Tree(pid, marker)
    if tree.scan():
        _terminate(tree, grace_s)
    else:  # This system has no /proc.
        _signal([pid], signal.SIGTERM)


def _terminate(tree: _Tree, grace_s: float) -> None:
    _signal(tree.scan(), signal.SIGTERM)
    until = time.monotonic() + grace_s
    while tree.scan() and time.monotonic() < until:
        time.sleep(POLL_S)
    for _ in range(SCANS_MAX):
        if not (left := tree.scan()):
            break
        _signal(left, signal.SIGKILL)
        time.sleep(POLL_S)


class _Tree:
    """Remembers a command's descendants, which get another parent when their own parent exits."""

    def __init__(self, pid: int | None, marker: str) -> None:
        self._marker = os.fsencode(marker)
        self._known = {(each.pid, each.start_ticks) for each in _processes() if each.pid == pid}
        self.scan()

    def scan(self) -> list[int]:
        """Return the IDs of the tree's running processes, oldest first. A shell must get a signal
        before its child does, or it would continue with its next command."""
        running = [each for each in _processes() if not each.is_zombie]
        session = os.getsid(0)
        found = {
            each.pid
            for each in running
            if (each.pid, each.start_ticks) in self._known
            or (each.session == session and self._marker in _environment(each.pid))
        }
        while new := {each.pid for each in running if each.parent in found} - found:
            found |= new
        self._known = {(each.pid, each.start_ticks) for each in running if each.pid in found}
        return [pid for pid, _ in sorted(self._known, key=lambda known: known[::-1])]


def _signal(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with suppress(OSError):
            os.kill(pid, number)


def _started_by(pids: set[int]) -> Iterator[int]:
    """Yield the processes whose parent or session leader is in `pids`."""
    return (each.pid for each in _processes() if each.parent in pids or each.session in pids)


def _processes() -> Iterator[_Process]:
    names: list[str] = []
    with suppress(OSError):
        if os.readlink("/proc/self") == str(os.getpid()):  # not another PID namespace's /proc
            names = os.listdir("/proc")
    for name in filter(str.isdecimal, names):
        with suppress(OSError, ValueError, IndexError), open(f"/proc/{name}/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].split()
            parent, session, start_ticks = int(fields[1]), int(fields[3]), int(fields[19])
            yield _Process(int(name), parent, session, start_ticks, fields[0] == b"Z")


def _environment(pid: int) -> list[bytes]:
    with suppress(OSError), open(f"/proc/{pid}/environ", "rb") as file:
        return file.read().split(b"\0")
    return []
