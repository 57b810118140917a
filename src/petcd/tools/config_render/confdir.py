"""Notices when the files in `conf.d` and `templates` change, by polling their attributes."""

import os
import time
from contextlib import suppress
from typing import Final

POLL_S: Final = 2.0


class Confdir:
    """Reports a change once two polls agree, so that a copy in progress is not read."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._reported = self._polled = self._attributes()
        self._poll_at = time.monotonic() + POLL_S

    def has_changed(self) -> bool:
        """Return whether the files have changed since this method last returned True."""
        if time.monotonic() < self._poll_at:
            return False
        before, self._polled = self._polled, self._attributes()
        self._poll_at = time.monotonic() + POLL_S
        if self._polled != before or self._polled == self._reported:
            return False
        self._reported = self._polled
        return True

    def _attributes(self) -> dict[str, tuple[int, int, int]]:
        found = {}
        for top in ("conf.d", "templates"):
            for where, _, names in os.walk(os.path.join(self._path, top)):
                for path in (f"{where}/{name}" for name in names):
                    with suppress(OSError):
                        status = os.stat(path)
                        found[path] = status.st_ino, status.st_size, status.st_ctime_ns
        return found
