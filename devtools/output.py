"""Progress lines and errors of `./dev`. All of them go to stderr."""

import contextlib
import sys
import time
from collections.abc import Iterator


class DevError(Exception):
    """Stops a command. The message is one line for the user."""


def say(message: str) -> None:
    """Prints one line, typically before a long step that has its own output."""
    print(f"dev: {message}", file=sys.stderr, flush=True)


@contextlib.contextmanager
def progress(step: str) -> Iterator[None]:
    """Prints the name of a silent step, and on the same line how long the step took."""
    start = time.monotonic()
    print(f"dev: {step} ...", end="", file=sys.stderr, flush=True)
    try:
        yield
    except BaseException:
        print(" failed", file=sys.stderr, flush=True)
        raise
    print(f" {time.monotonic() - start:.1f} s", file=sys.stderr, flush=True)


def last_line(text: str) -> str:
    """Returns the last line of a tool's output, which usually says why the tool failed."""
    lines = text.strip().splitlines()
    return lines[-1] if lines else "no reason given"
