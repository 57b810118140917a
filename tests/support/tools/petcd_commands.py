"""Runs `petcd` subcommands in this process, printing to `sys.stdout` and `sys.stderr`."""

import datetime
import io
import sys
from collections.abc import Sequence
from unittest import mock

from petcd.cli import init
from petcd.cli import petcd_runner as program
from petcd.cli.ctl.console import Console


def run_petcd(words: Sequence[str]) -> int:
    """Run `petcd WORDS` and return the exit code."""
    console = Console(io.BytesIO(), sys.stdout.buffer, sys.stderr.buffer)
    code = program.run(words, {}, console)
    console.flush()
    return code


def run_init(words: Sequence[str], now: datetime.datetime | None = None) -> int:
    """Run `petcd init WORDS` as if the time were `now`, and return the exit code."""
    with mock.patch.object(init, "now", return_value=now or init.now()):
        return run_petcd(["init", *words])
