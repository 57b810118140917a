"""Runs `petcd backup run` in a process of its own, and reads back what the command has stored."""

import contextlib
import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from petcd.storage.backup.catalog import read_catalog
from testkit.polling import wait_until

TIMEOUT_S = 90.0


class BackupRun:
    """`petcd backup run FLAGS directory`. The log of all its starts is in one file."""

    def __init__(self, directory: Path, *flags: str) -> None:
        self.directory = directory
        self._flags = ("--command-timeout=30s", "--dial-timeout=30s", *flags)
        self._log = directory.with_suffix(".log")
        self._log.touch()
        self.process: subprocess.Popen[bytes]

    def start(self) -> None:
        """Start the command, and wait until its watch is open."""
        before = len(self.logged("backing up changes"))
        command = [sys.executable, "-m", "petcd.cli.petcd", "backup", "run", *self._flags]
        with self._log.open("ab") as log:
            self.process = subprocess.Popen([*command, self.directory], stdout=log, stderr=log)
        self.wait_until(lambda: len(self.logged("backing up changes")) > before)

    def stop(self) -> None:
        """Send SIGTERM, and check that the command exits cleanly."""
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(TIMEOUT_S) == 0, self.log()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return self._log.read_text()

    def logged(self, message: str) -> list[dict[str, object]]:
        """Return the complete log lines whose message contains `message`."""
        lines = [json.loads(line) for line in self.log().splitlines() if line.endswith("}")]
        return [line for line in lines if message in line["msg"]]

    def ranges(self) -> list[list[tuple[int, int]]]:
        """Return the restorable revision ranges of each timeline, the oldest timeline first."""
        return [
            [(first.revision, last.revision) for first, last in timeline.ranges()]
            for timeline in read_catalog(str(self.directory))
        ]

    def wait_for_revision(self, revision: int, timelines: int = 1) -> None:
        def is_stored() -> bool:
            ranges = self.ranges()
            return len(ranges) == timelines and ranges[-1][-1][1] >= revision

        self.wait_until(is_stored)

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Wait for `condition`, and fail if the command exits first."""
        wait_until(lambda: self.process.poll() is not None or condition(), self.log)
        assert self.process.poll() is None, self.log()


@contextlib.contextmanager
def backing_up(directory: Path, *flags: str) -> Iterator[BackupRun]:
    run = BackupRun(directory, *flags)
    try:
        run.start()
        yield run
    finally:
        run.kill()
