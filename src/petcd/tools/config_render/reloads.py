"""Runs each `reload_cmd` until it succeeds.

From the replacement of a file until the success of its command, an empty file `.NAME.reload` is
beside it. The next run, which finds the file up to date, therefore still reloads.
"""

import os
import time
from collections.abc import Callable, Sequence, Set
from contextlib import suppress
from pathlib import Path
from typing import Final

from petcd.tools.config_render.resources import BadResource, Resource
from petcd.tools.config_render.staging import expanded, run

RETRY_MIN_S: Final = 2.0
RETRY_MAX_S: Final = 60.0
"""The delay before a retry doubles up to this limit, because a reload may restart a service."""


class Reloads:
    """`pending` has the resources whose files are newer than their last successful reload."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self._wanted: Sequence[Resource] = ()
        self.pending: set[Resource] = set()
        self._delay_s = RETRY_MIN_S
        self._retry_at = 0.0

    def use(self, wanted: Sequence[Resource]) -> None:
        """Set the resources, in their order, and find the reloads that earlier runs have left."""
        files = {each.dest for each in self.pending}
        self._wanted = [each for each in wanted if each.reload_cmd]
        self.pending = {x for x in self._wanted if x.dest in files or os.path.exists(_marker(x))}

    def add(self, resource: Resource) -> None:
        """Record that a file was replaced."""
        if resource.reload_cmd:
            self.pending.add(resource)
            self._delay_s = RETRY_MIN_S
            try:
                _marker(resource).touch()
            except OSError as error:
                why = f"{error.filename}: {error.strerror}"
                self._report(f"Warning: the next run will not retry a failed reload: {why}")

    def is_retry_due(self) -> bool:
        """Return whether `run_all` should be called although no file has changed."""
        return bool(self.pending) and time.monotonic() >= self._retry_at

    def run_all(self, blocked: Set[str], started: set[str]) -> None:
        """Run each distinct pending command once, except for those in `blocked`.

        Each `reload_cmd` is added to `started` before it runs.
        """
        commands: dict[str, list[Resource]] = {}
        for each in self._wanted:
            if each in self.pending and each.reload_cmd not in blocked:
                try:
                    command = expanded(each, "reload_cmd", each.dest)
                except BadResource:  # The renderer has reported the error.
                    continue
                # A shared command takes its last position, after the commands that prepare for it.
                commands[command] = [*commands.pop(command, []), each]
        for command, resources in commands.items():
            started.update(each.reload_cmd for each in resources)
            try:
                run(command, f"{resources[0].dest} was written, but reload_cmd failed")
            except BadResource as error:
                self._report(f"Error: {error}")
                continue
            self.pending.difference_update(resources)
            for each in resources:
                with suppress(OSError):
                    _marker(each).unlink()
        self._retry_at = time.monotonic() + self._delay_s
        self._delay_s = min(2 * self._delay_s, RETRY_MAX_S)


def _marker(resource: Resource) -> Path:
    directory, name = os.path.split(resource.dest)
    return Path(directory, f".{name}.reload")
