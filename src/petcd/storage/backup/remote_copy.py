"""Keeps a copy of a backup directory at an rclone destination (`--backup-remote`).

The copy runs rclone as `hook` runs the user's command, but takes its work from the directory
instead of a queue. It remembers only in memory what it has copied. After a start or a failure,
rclone therefore compares every file, so neither can leave a gap.

Invariants:

* Nothing is deleted at the destination, because a lost disk would otherwise erase the copy.
* Several members can share a destination, as they can share a directory (see `names`).
* The destination can contain credentials, so it is in no argument and no message.
"""

import math
import os
import tempfile
import threading
import time
from collections.abc import Callable
from typing import Final

from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.hook import CommandFailure, run_command
from petcd.storage.backup.names import OLDEST
from petcd.wire.doctor import RemoteCopyFacts

PAUSE_S: Final = 5.0
RECHECK_S: Final = 300.0
"""How often all files are compared, which costs one request for each local file."""
CONFIG_FILE: Final = "/etc/etcd/rclone.conf"
"""rclone's configuration, if the file exists and RCLONE_CONFIG is not set."""
ALIAS: Final = "petcd_remote:"
"""The destination's name in rclone's arguments, as `alias_variables` defines it."""
# The size reveals an interrupted transfer, unless several streams write one file. Files go in the
# order of their names, so that a copy that ends suddenly has no gap.
_COPY: Final = (
    *("rclone", "copy", "--size-only", "--multi-thread-streams=0", "--no-traverse"),
    *("--transfers=1", "--order-by=name", "--check-first", "--retries=1"),
)


def alias_variables(destination: str) -> dict[str, str]:
    """Return the environment variables with which `ALIAS` means `destination`."""
    prefix = "RCLONE_CONFIG_PETCD_REMOTE"
    return {f"{prefix}_TYPE": "alias", f"{prefix}_REMOTE": destination}


def check_destination(destination: str, directory: str) -> None:
    """Reject a destination that cannot hold a copy of `directory`. Raises ValueError."""
    if not destination.isprintable() or not (os.path.isabs(destination) or ":" in destination):
        raise ValueError("--backup-remote must be an rclone destination, such as s3:bucket/etcd")
    paths = [os.path.abspath(directory), os.path.normpath(destination)]
    if os.path.isabs(destination) and os.path.commonpath(paths) in paths:
        raise ValueError("--backup-remote must not overlap --backup-dir")


class RemoteCopy:
    """Copies new files on its own thread until `close`.

    `report` is called on that thread with rclone's output for each failure.
    """

    def __init__(self, directory: str, destination: str, report: Callable[[str], None]) -> None:
        self._directory = os.path.abspath(directory)
        self._destination = destination
        self._report = report
        self._copied: set[str] = set()
        self._recheck_s = 0.0
        self._current_s = time.monotonic()  # The destination has the files from before this time.
        self._has_copied = False
        self._failure = ""
        self._closing = threading.Event()
        self._cancelled = threading.Event()
        self._thread = threading.Thread(target=self._run, name="backup-remote", daemon=True)
        self._thread.start()

    def facts(self) -> RemoteCopyFacts:
        """Return the state of the copy."""
        return RemoteCopyFacts(
            age_ms=round((time.monotonic() - self._current_s) * 1000),
            has_copied=self._has_copied,
            failure=self._failure,
        )

    def close(self, wait_s: float) -> None:
        """Copy the last files for up to `wait_s` seconds. The next start copies the others."""
        self._closing.set()
        self._thread.join(wait_s)
        self._cancelled.set()
        self._thread.join(0.2)

    def _run(self) -> None:
        while not self._closing.is_set():
            self._update()
            self._closing.wait(PAUSE_S)
        self._update()

    def _update(self) -> None:
        began_s = time.monotonic()
        if began_s >= self._recheck_s:
            self._copied = set()
            self._recheck_s = began_s + RECHECK_S
        names = self._local_names()
        if not names or self._cancelled.is_set():
            return
        new = names - self._copied
        if new and (error := self._copy(new)):
            self._copied = set()
            self._failure = error.result
            self._report(str(error).replace(self._destination, ALIAS))
        else:
            self._copied = names
            self._current_s = began_s
            self._has_copied = True
            self._failure = ""

    def _local_names(self) -> set[str]:
        """Omit the markers that are renamed constantly. They name files that are not copied yet."""
        try:
            timelines = read_catalog(self._directory)
        except OSError:
            return set()  # The backup's writer reports an unusable directory.
        names = set()
        for timeline in timelines:
            names |= {f"{timeline.name}/{file.name}" for file in timeline.files}
            names |= {f"{timeline.name}/{file.name}{OLDEST}" for file in timeline.oldest}
        return names

    def _copy(self, names: set[str]) -> CommandFailure | None:
        """Return why rclone has failed. It has its own timeouts, and a snapshot can take hours."""
        variables = alias_variables(self._destination)
        if os.path.exists(CONFIG_FILE):
            variables["RCLONE_CONFIG"] = os.environ.get("RCLONE_CONFIG", CONFIG_FILE)
        try:
            with tempfile.NamedTemporaryFile("w") as listing:
                listing.writelines(f"{name}\n" for name in names)
                listing.flush()
                command = [*_COPY, f"--files-from-raw={listing.name}", self._directory, ALIAS]
                return run_command(
                    command, timeout_s=math.inf, cancelled=self._cancelled, variables=variables
                )
        except OSError as error:
            return CommandFailure("cannot write a temporary file", str(error.strerror))
