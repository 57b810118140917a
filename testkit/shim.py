"""Runs petcd's `etcd` with disk and clock faults controlled by a file: `python shim.py FILE
ARGUMENTS`.

    {"sync": "hang"}    WAL syncs and backend commits block until the file changes
    {"commit": "hang"}  only backend commits block
    {"sync": "fail"}    each sync and commit fails with EIO
    {"sync_s": 0.5}     each sync and commit is delayed by this many seconds
    {"clock_s": 3600}   the wall clock is offset by this many seconds; the monotonic clock is not
    {"aged_s": 600}     the clock that measures durations, such as the age of history, is ahead
    {"die_at_step": 3}  the process kills itself after this many steps of an unfinished entry,
                        and first creates the file `died-while-applying` next to FILE

If the file does not exist, no fault is injected. The shim wraps Python-level calls, so it cannot
inject faults into I/O that bypasses them, such as LMDB's page reads.
"""

import errno
import json
import os
import runpy
import signal
import sys
import time
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

import lmdb

LOOK_S = 0.01


class Faults:
    """What the file says, looked at anew every so often."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._looked_s = 0.0
        self._found: dict[str, Any] = {}

    def get(self, name: str) -> Any:
        """The value of that name; None when all is well."""
        now_s = time.monotonic()
        if now_s - self._looked_s > LOOK_S:
            self._looked_s = now_s
            try:
                exists = os.access(self._path, os.F_OK)  # much cheaper than a failed read
                self._found = json.loads(self._path.read_bytes()) if exists else {}
            except FileNotFoundError, ValueError:
                self._found = {}
        return self._found.get(name)

    def apply(self) -> None:
        """What a call for the disk meets. Raises OSError."""
        self._looked_s = 0.0  # a sync is dear enough to look each time
        if delay_s := self.get("sync_s"):
            time.sleep(delay_s)
        while (what := self.get("sync")) == "hang":
            time.sleep(LOOK_S)
        if what == "fail":
            raise OSError(errno.EIO, os.strerror(errno.EIO))


class Environment:
    """LMDB's environment with commits that apply the faults first."""

    def __init__(self, environment: Any, faults: Faults) -> None:
        self._environment = environment
        self._faults = faults

    def __getattr__(self, name: str) -> Any:
        return getattr(self._environment, name)

    def begin(self, *, write: bool = False) -> Any:
        transaction = self._environment.begin(write=write)
        return Commit(transaction, self._faults) if write else transaction


class Commit:
    """A write transaction as a context."""

    def __init__(self, transaction: Any, faults: Faults) -> None:
        self._transaction = transaction
        self._faults = faults

    def __enter__(self) -> Any:
        return self._transaction.__enter__()

    def __exit__(self, *error: object) -> Any:
        while self._faults.get("commit") == "hang":
            time.sleep(LOOK_S)
        try:
            self._faults.apply()
        except OSError as failed:
            self._transaction.abort()
            raise lmdb.DiskError(str(failed)) from failed
        return self._transaction.__exit__(*error)


def install(faults: Faults) -> None:
    """To be called before the program starts."""

    def in_front_of(call: Callable[[Any], None]) -> Callable[[Any], None]:
        def meet(fd: Any) -> None:
            faults.apply()
            call(fd)

        return meet

    def open_environment(*words: Any, **more: Any) -> Environment:
        return Environment(opened(*words, **more), faults)

    for name in ("fdatasync", "fsync"):
        setattr(os, name, in_front_of(getattr(os, name)))
    time_s, time_ns, opened = time.time, time.time_ns, lmdb.open
    time.time = lambda: time_s() + (faults.get("clock_s") or 0)
    time.time_ns = lambda: time_ns() + (faults.get("clock_s") or 0) * 1_000_000_000
    stopwatch_s = time.perf_counter
    time.perf_counter = lambda: stopwatch_s() + (faults.get("aged_s") or 0)
    lmdb.open = open_environment  # type: ignore[assignment]


def die_while_applying(path: Path) -> None:
    """Make entries of several steps obey `die_at_step` in the file `path`."""
    from petcd.core.member.unfinished import (
        Unfinished,  # after `install` has patched the clock
    )

    initialize = Unfinished.__init__

    def counted(steps: Generator[None, None, Any], last_step: int) -> Generator[None, None, Any]:
        try:
            for _ in range(last_step - 1):  # the applier has already run the first step
                yield next(steps)
        except StopIteration as end:
            return end.value
        path.with_name("died-while-applying").touch()
        os.kill(os.getpid(), signal.SIGKILL)

    def begin(self: Any, steps: Generator[None, None, Any]) -> None:
        last_step = Faults(path).get("die_at_step")
        initialize(self, counted(steps, last_step) if last_step else steps)

    Unfinished.__init__ = begin  # type: ignore[method-assign]


if __name__ == "__main__":
    install(Faults(Path(sys.argv[1])))
    die_while_applying(Path(sys.argv[1]))
    del sys.argv[1]
    runpy.run_module("petcd.cli.etcd", run_name="__main__", alter_sys=True)
