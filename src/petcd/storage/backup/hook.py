"""Runs the user's command for each finished backup file.

The command runs without a shell, on its own thread, one file at a time. A failing or hanging
command delays only later runs of the command, never the backup.
"""

import os
import shlex
import subprocess
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from petcd.base.go_text.redaction import redact_urls
from petcd.base.process_trees import kill_tree
from petcd.base.saved_text import MARK

# The most files that wait for the command. At one segment per second, that is several hours. Most
# segments are merged sooner, and the command then runs for the merged file instead.
PENDING_MAX: Final = 20_000
RETRY_S_MIN: Final = 1.0
RETRY_S_MAX: Final = 30.0
_POLL_S: Final = 0.05
_OUTPUT_BYTES: Final = 1000


def parse_command(text: str) -> tuple[str, ...]:
    """Split a command line into words by the shell's quoting rules. Raises ValueError."""
    try:
        return tuple(shlex.split(text))
    except ValueError as error:
        raise ValueError(f"cannot split the command into words: {str(error).lower()}") from None


class CommandFailure(NamedTuple):
    """Why a command has failed.

    Attributes:
        result: A few words, such as "exit code 1". They reveal nothing that the command printed.
        detail: The end of the command's output, or the system's error.
        exit_code: None unless the command has ended by itself. Negative for a signal.
    """

    result: str
    detail: str = ""
    exit_code: int | None = None

    def __str__(self) -> str:
        return f"{self.result}: {self.detail}" if self.detail else self.result


def run_command(
    command: Sequence[str],
    *,
    timeout_s: float,
    cancelled: threading.Event,
    variables: Mapping[str, str] | None = None,
) -> CommandFailure | None:
    """Run a command. Return None if it succeeded, or else why it failed and the end of its output.

    The command and its children are killed after `timeout_s`, or once `cancelled` is set.
    `variables` are added to the environment, and etcd's credentials are removed from it.
    """
    try:
        with tempfile.TemporaryFile() as output:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**_inherited_variables(), **(variables or {})},
                start_new_session=True,
            )
            failure = _wait(process, timeout_s, cancelled)
            output.seek(max(0, os.fstat(output.fileno()).st_size - _OUTPUT_BYTES))
            text = output.read(_OUTPUT_BYTES).decode(errors="replace").strip()
    except (OSError, ValueError) as error:
        return CommandFailure(
            f"cannot run {command[0]}", str(getattr(error, "strerror", None) or error)
        )
    return None if failure is None else failure._replace(detail=text)


def _inherited_variables() -> dict[str, str]:
    """Return the environment without etcd's credentials. A user can be `NAME:PASSWORD`."""
    variables = {}
    for name, value in os.environ.items():
        if not name.removeprefix(MARK).startswith(("ETCD_", "ETCDCTL_")):
            variables[name] = value
        elif not name.endswith(("_PASSWORD", "_USER", "_USERNAME")):
            variables[name] = redact_urls(value)
    return variables


def _wait(
    process: subprocess.Popen[bytes], timeout_s: float, cancelled: threading.Event
) -> CommandFailure | None:
    until_s = time.monotonic() + timeout_s
    while not cancelled.is_set() and time.monotonic() < until_s:
        with suppress(subprocess.TimeoutExpired):
            code = process.wait(_POLL_S)
            return CommandFailure(f"exit code {code}", exit_code=code) if code else None
    kill_tree(process.pid)
    with suppress(subprocess.TimeoutExpired):
        process.wait(1.0)
    return CommandFailure("canceled" if cancelled.is_set() else f"killed after {timeout_s:g}s")


class Hook:
    """Runs `command` with a file's path as the last argument, and retries until it succeeds.

    `report` is called on the hook's thread with a message for each failure. `failures` counts them.
    """

    def __init__(
        self, command: Sequence[str], *, timeout_s: float, report: Callable[[str], None]
    ) -> None:
        self.failures = 0
        self.is_failing = False
        self._command = command
        self._timeout_s = timeout_s
        self._report = report
        self._paths: deque[str] = deque(maxlen=PENDING_MAX)
        self._is_running = False
        self._has_work = threading.Event()
        self.result = ""
        """Why the command has last failed, without its output."""
        self._closing = threading.Event()
        self._cancelled = threading.Event()
        self._thread = threading.Thread(target=self._run, name="backup-hook", daemon=True)
        self._thread.start()

    @property
    def pending(self) -> int:
        """The number of files for which the command has not succeeded yet."""
        return len(self._paths) + self._is_running

    def submit(self, path: str) -> None:
        """Queue a finished file. Never blocks. If the queue is full, its oldest file is skipped."""
        self._paths.append(os.path.abspath(path))
        self._has_work.set()

    def close(self, wait_s: float) -> None:
        """Let the queue drain for up to `wait_s` seconds, and then kill the command."""
        self._closing.set()
        self._has_work.set()
        self._thread.join(wait_s)
        self._cancelled.set()
        self._thread.join(4 * _POLL_S)

    def _run(self) -> None:
        retry_s = RETRY_S_MIN
        while not self._cancelled.is_set():
            self._has_work.clear()
            if not self._paths:
                if self._closing.is_set():
                    return
                self._has_work.wait()
            elif self._run_next():
                retry_s = RETRY_S_MIN
            elif self._closing.wait(retry_s):
                return
            else:
                retry_s = min(2 * retry_s, RETRY_S_MAX)

    def _run_next(self) -> bool:
        """Run the command for the oldest file. A failed file moves to the end of the queue."""
        self._is_running = True
        path, failure = self._paths.popleft(), None
        if os.path.exists(path):  # otherwise the file was merged or has expired
            failure = run_command(
                [*self._command, path],
                timeout_s=self._timeout_s,
                cancelled=self._cancelled,
                variables={"PETCD_BACKUP_NAME": "/".join(path.split(os.sep)[-2:])},
            )
            self.is_failing = failure is not None
            self.result = self.result if failure is None else failure.result
        if failure is not None:
            self.failures += 1
            self._paths.append(path)
            self._report(f"{path}: {failure}")
        self._is_running = False
        return failure is None
