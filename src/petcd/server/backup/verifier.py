"""Periodic verification: runs `petcd backup verify` on the whole backup directory.

The command runs as a separate process with low priority. In a thread, its restore would compete
with the event loop for the GIL, and its memory would count against the member's memory budget.
"""

import os
import shutil
import threading
import time
from collections.abc import Callable
from tempfile import TemporaryDirectory

from petcd.base.own_python import python_command
from petcd.server.config.backup_flags import BackupConfig
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.storage.backup.errors import NO_VERDICT_EXIT_CODE
from petcd.storage.backup.hook import CommandFailure, run_command

TIMEOUT_S = 3600.0
# The first verification starts after at most this time, so that a member that restarts more often
# than the interval still verifies its backup.
FIRST_S_MAX = 600.0
# A failed verification is repeated once, because another member may have been closing a gap.
RETRY_S = 30.0
# While the verification fails, it runs at least this often, so that it notices a repair.
FAILING_S_MAX = 3600.0
INCOMPLETE = "cannot complete the backup verification"


def is_inconclusive(failure: CommandFailure) -> bool:
    """Return whether a verification has lacked space, memory or time, and found no fault."""
    code = failure.exit_code
    # A command whose output file is on the full disk has no output.
    return code is None or code < 0 or code == NO_VERDICT_EXIT_CODE or not failure.detail


class Verifier:
    """Verifies the backup on its own thread until `close`.

    `timeline` returns the member's timeline, or "" while it is not restorable yet. `failed` is
    called after each failed attempt.
    `verified_s` is the Unix time of the last success, or 0. `is_failing` tells the last result,
    which an inconclusive verification does not change.
    """

    def __init__(
        self,
        config: BackupConfig,
        timeline: Callable[[], str],
        failed: Callable[[], None],
        log: LogLines,
    ) -> None:
        self.verified_s = 0.0
        self.is_failing = False
        self._config = config
        self._timeline = timeline
        self._failed = failed
        self._log = log
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="backup-verify", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Kill a running verification, and wait briefly for that."""
        self._closed.set()
        self._thread.join(0.5)

    def _run(self) -> None:
        pause_s = min(self._config.verify_interval_s, FIRST_S_MAX)
        while not self._closed.wait(pause_s):
            if timeline := self._timeline():
                pause_s = self._config.verify_interval_s
                failure = self._verify()
                if failure is not None:
                    pause_s = min(pause_s, FAILING_S_MAX)
                    self._failed()
                    if not self._closed.wait(min(pause_s, RETRY_S)):
                        failure = self._verify()
                if not self._closed.is_set():
                    self._report(timeline, failure)

    def _verify(self) -> CommandFailure | None:
        """Return why the verification failed, or None if it succeeded."""
        try:
            # The member removes the scratch directory, because a killed command cannot.
            parent = self._config.verify_directory or None
            with TemporaryDirectory(prefix="petcd-verify-", dir=parent) as scratch:
                command = self._command(scratch)
                return run_command(command, timeout_s=TIMEOUT_S, cancelled=self._closed)
        except OSError as error:
            return CommandFailure("cannot use the scratch directory", str(error))

    def _report(self, timeline: str, failure: CommandFailure | None) -> None:
        if failure is not None and is_inconclusive(failure):
            self._log.warn(INCOMPLETE, timeline=timeline, error=str(failure))
            return
        end_condition(self._log, INCOMPLETE)
        self.is_failing = failure is not None
        if failure is None:
            self.verified_s = time.time()
            self._log.info("verified the backup", timeline=timeline)
        else:
            self._log.error("backup verification failed", timeline=timeline, error=str(failure))

    def _command(self, scratch: str) -> list[str]:
        config = self._config
        nice = shutil.which("nice")
        return [
            *([nice] if nice else []),
            *python_command(),
            *("-m", "petcd.cli.petcd", "backup", "verify"),
            f"--scratch-dir={scratch}",
            *([f"--key-file={config.key_file}"] if config.key_file else []),
            os.path.abspath(config.directory),
        ]
