"""The record that an installation from source could not compile, and why. `backend` writes it."""

import os

from petcd.tools.compiling.hot_modules import are_compiled

FILE_NAME = "fallback.txt"
PATH_IN_WHEEL = f"petcd/tools/compiling/{FILE_NAME}"
NOTICE = "petcd was installed as plain Python, which has about half the throughput"
ADVICE = "fix the cause, run `petcd compile`, and restart the members"


def fallback_reason() -> str:
    """Returns why the installer could not compile petcd.

    Returns "" if petcd is compiled, or if the installer did not try to compile.
    """
    try:
        with open(os.path.join(os.path.dirname(__file__), FILE_NAME), encoding="utf-8") as file:
            return "" if are_compiled() else file.read().strip()
    except OSError:
        return ""
