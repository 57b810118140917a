"""Prints each build step and its duration to stderr, in the format that `./dev` uses."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager


class Failed(Exception):
    """What stops the work, as one line for the user."""


def check(holds: bool, otherwise: str) -> None:
    """Raise Failed with the message `otherwise` unless the condition holds."""
    if not holds:
        raise Failed(otherwise)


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
