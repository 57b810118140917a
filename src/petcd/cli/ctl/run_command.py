"""Runs a user's command with additional environment variables."""

import os
import signal
import subprocess
from collections.abc import Mapping, Sequence

from petcd.cli.ctl.exits import ERROR

KILLED = 255  # exit code to report for a command that was killed by a signal


class Failed(Exception):
    """The user's command could not be started, or it failed.

    `code` is the exit code with which etcdctl should exit.
    """

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def run_command(command: Sequence[str], variables: Mapping[str, str]) -> None:
    """Run `command` with empty stdin and inherited output, and wait for it. Raises Failed."""
    with start_command(command, variables) as process:
        try:
            check_exit(process.wait())
        finally:
            process.kill()  # The wait may have been interrupted.


def start_command(command: Sequence[str], variables: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Start `command` with empty stdin and inherited output. Raises Failed."""
    try:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, env={**os.environ, **variables})
    except FileNotFoundError:
        if "/" in command[0]:
            raise Failed(ERROR, f"fork/exec {command[0]}: no such file or directory") from None
        text = f'exec: "{command[0]}": executable file not found in $PATH'
        raise Failed(ERROR, text) from None
    except OSError as error:
        text = f"fork/exec {command[0]}: {(error.strerror or '').lower()}"
        raise Failed(ERROR, text) from None


def check_exit(code: int) -> None:
    """Raise Failed unless `code`, the return code of a subprocess, is 0."""
    if code < 0:
        raise Failed(KILLED, f"signal: {_signal_text(-code)}")
    if code:
        raise Failed(code, f"exit status {code}")


def _signal_text(number: int) -> str:
    return (signal.strsignal(number) or f"signal {number}").lower()
