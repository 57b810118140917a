"""Reports a recipe that was created and never used, as in the statement `client.lock("a")`.

The report is logged when the object is freed, once for each line of the application. It is not a
Python warning, because `-W error` would then fail a correct program that needs its lock only
sometimes. A used object has no finalizer, which would swallow the exception of a signal handler.
"""

import sys
from logging import ERROR, WARNING
from weakref import finalize

from petcd.client.errors import FailedPrecondition
from petcd.client.forks import Owner
from petcd.client.logger import LOGGER

_reported: set[tuple[str, str]] = set()
"""Source lines with their advice. The size of the application's source bounds the set."""


class Unused:
    """Logs that the recipe `what` had no effect, unless `dismiss` is called.

    Only the recipe may refer to this object, so that both are freed together. A recipe that
    `is_background` is useless until it is started, so it is also reported when the process exits.
    `level` is the log level if the application has kept the recipe for a while.
    """

    def __init__(
        self, what: str, advice: str, *, is_background: bool = False, level: int = WARNING
    ) -> None:
        self._what, self._advice = what, advice
        self._finalizer = finalize(self, _report, what, advice, _application_line(), Owner(), level)
        self._finalizer.atexit = is_background

    def dismiss(self) -> None:
        """Record that the recipe is in use."""
        self._finalizer.detach()

    @property
    def error(self) -> FailedPrecondition | None:
        """The error of a recipe that has not been used yet, or None."""
        if not self._finalizer.alive:
            return None
        return FailedPrecondition(f"not started; {self._advice}").during(self._what)


def _report(what: str, advice: str, line: str, owner: Owner, level: int) -> None:
    if not owner.is_inherited and (line, advice) not in _reported:
        _reported.add((line, advice))
        # Discarding the result at once is certainly a mistake, and errors are printed by default.
        level = ERROR if _application_line() == line else level
        LOGGER.log(level, "%s: %s was never used and had no effect; %s", line, what, advice)


def _application_line() -> str:
    """Return `FILE:LINE` of the innermost caller outside the client."""
    frame, internal = sys._getframe(), ("petcd.client.", "weakref")
    while frame.f_back and str(frame.f_globals.get("__name__")).startswith(internal):
        frame = frame.f_back
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"
