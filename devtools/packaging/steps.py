"""Runs the tools of a build, and prints each step and its duration as `./dev` does."""

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


class Failed(Exception):
    """What stops the work, as one line for the user."""


def check(holds: bool, otherwise: str) -> None:
    """Raise Failed with the message `otherwise` unless the condition holds."""
    if not holds:
        raise Failed(otherwise)


def run(*command: str | Path, variables: dict[str, str] | None = None) -> str:
    """Return the output of a command that has these further `variables`. Raises Failed."""
    env = {**os.environ, **(variables or {})}
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    words = " ".join(map(str, command))
    check(not done.returncode, f"{words}:\n{(done.stdout + done.stderr)[-3000:]}")
    return done.stdout.strip()


@contextmanager
def step(what: str) -> Iterator[None]:
    """A line for the work inside, begun before it starts."""
    start = time.monotonic()
    print(f"dev: {what} ...", end="", file=sys.stderr, flush=True)
    try:
        yield
    except BaseException:
        print(" failed", file=sys.stderr, flush=True)
        raise
    print(f" {time.monotonic() - start:.1f} s", file=sys.stderr, flush=True)
