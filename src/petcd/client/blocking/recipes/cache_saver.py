# Generated from petcd/client/aio/recipes/cache_saver.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""Keeps a cache's last good values in a file. A slow or failing disk never delays the cache."""

from functools import partial
from typing import Any

from petcd.client import errors as e
from petcd.client.blocking.recipes.background import Background
from petcd.client.blocking.recipes.cache_contents import Contents
from petcd.client.blocking.recipes.context import RecipeContext
from petcd.client.codecs import to_bytes
from petcd.client.logger import LOGGER
lazy from petcd.client.cache_file import Saved, Unusable, read_file, write_file

PAUSE_S = 1.0
"""The time between two writes, because each one has all keys."""


class Saver(Background):
    """Writes the file after each change, and once more at the end if it is behind."""

    is_reader = True

    def __init__(
        self, context: RecipeContext[Any], what: str, prefix: str | bytes, path: str
    ) -> None:
        super().__init__(context, f"the file of {what}")
        self.good: Contents[Any] = Contents(context.io)
        """The last value of each key that the codec has accepted."""
        self._path = path
        self._prefix = context.view.namespace + to_bytes(prefix)
        self._revision, self._time_s = 0, 0.0
        self._is_behind = False
        self._changed = context.io.event()
        self.running()

    def read(self) -> Saved | None:
        """Return the file's contents, if they are usable. Raises InvalidArgument."""
        try:
            return self.io.ask(partial(read_file, self._path, self._prefix))
        except Unusable as reason:
            LOGGER.error("ignoring %s, %s, because %s", self.what, self._path, reason)
            return None

    def note_current(self, revision: int) -> None:
        """Schedule a write of `good`, which has just been brought up to `revision`."""
        self._revision, self._time_s = revision, self.io.wall_time()
        self._is_behind = True
        self._changed.set()

    def save(self) -> None:
        """Write the file if it is behind. A failure becomes `error`, and is retried."""
        if not self._is_behind:
            return
        self._is_behind = False
        try:
            self.io.ask(self._write)
            self.running()
        except OSError as cause:
            error = e.FailedPrecondition(f"cannot write {self._path}: {cause.strerror}")
            if self.error is None:
                LOGGER.error("%s: %s", self.what, error)
            self.error = error
            self._is_behind = not self.is_ended
            self._changed.set()

    def _write(self) -> None:
        revision, time_s = self._revision, self._time_s
        pairs = self.good.pairs()
        write_file(self._path, self._prefix, Saved([x._pair for x in pairs], revision, time_s))

    def check(self) -> None:
        """Do not end before the last change is written."""
        if not self._is_behind:
            super().check()

    def end(self) -> None:
        """Stop waiting for changes."""
        super().end()
        self._changed.set()

    def step(self) -> None:
        """Wait for a change, and write it."""
        self._context.wait(self._changed)
        self._changed.clear()
        self.save()
        self.pause(PAUSE_S)
        if self.is_ended:
            self._changed.set()
