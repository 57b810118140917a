"""Starts child processes that must run the same petcd as this process."""

import sys


def python_command() -> list[str]:
    """Return the words that start this interpreter, without the working directory on its path.

    The packages run Python in isolated mode, which a child does not inherit. The child would then
    follow PYTHONPATH and PYTHONHOME, which belong to another Python on the host.
    """
    return [sys.executable, "-I" if sys.flags.isolated else "-P"]
