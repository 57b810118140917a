"""Limits the warnings that queries cause, so that clients cannot fill the log."""

import time
from collections.abc import Callable
from typing import Final

REPEAT_S: Final = 600.0
SUBJECTS_MAX: Final = 100


class LimitedReport:
    """Passes on one warning per subject in each period of `REPEAT_S`, for at most `SUBJECTS_MAX`
    subjects. The subject of a warning is its text before the first colon."""

    def __init__(
        self, report: Callable[[str], None], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._report = report
        self._clock = clock
        self._since = clock()
        self._subjects: set[str] = set()

    def __call__(self, message: str) -> None:
        if (now := self._clock()) - self._since >= REPEAT_S:
            self._since, self._subjects = now, set()
        subject = message.partition(":")[0]
        if subject not in self._subjects and len(self._subjects) < SUBJECTS_MAX:
            self._subjects.add(subject)
            self._report(message)
