"""Checks the backup directory as a whole, also before the member has any data.

A member's own stream can be up to date in a directory that no restore accepts. This check makes the
choice that `petcd backup restore` and `verify` make, but reads only names and headers. The full
verification is `server.backup.verifier`.
"""

import os
import re
from collections.abc import Callable

from petcd.server.config.backup_flags import BackupConfig
from petcd.server.health.disks import RECORDS_MAX, Volumes
from petcd.storage.backup.ancestry import choose_lineage, heads_of, read_branches
from petcd.storage.backup.catalog import Timeline, read_catalog
from petcd.storage.backup.encryption import Keys, load_keys
from petcd.storage.backup.errors import Ambiguous, BackupError, KeyRejected
from petcd.storage.backup.links import missing_at_gaps
from petcd.storage.backup.names import WATCH_WRITER
from petcd.wire.doctor import BackupDirectoryFacts, BackupHistory

_STEM = re.compile(rf"([0-9a-f]{{1,16}})(-{WATCH_WRITER})?")


class BackupDirectoryCheck:
    """`written` returns the timeline that the member writes, "" if it cannot write, and None while
    the directory may be incomplete because the member has only just begun."""

    def __init__(self, config: BackupConfig, written: Callable[[], str | None]) -> None:
        self._directory, self._written = config.directory, written
        self._volumes = Volumes(backup=config.directory)
        try:
            self._keys: Keys | None = load_keys(config.key_file) if config.key_file else None
        except BackupError:  # The backup service fails the start with this error.
            self._keys = None

    def sample(self) -> BackupDirectoryFacts:
        """Return the current facts. Blocks."""
        written = self._written()
        try:
            problem, heads = self._inspect()
            if problem:  # A listing can miss a file while segments are merged.
                problem, heads = self._inspect()
        except OSError:
            problem, heads = "unavailable", []
        if written is None and problem in ("unavailable", "incomplete", "gap"):
            problem = ""
        heads = sorted(heads, key=lambda head: -head.last_revision)[:RECORDS_MAX]
        return BackupDirectoryFacts(
            problem=problem,
            histories=[_history(head, written or "") for head in heads],
            volumes=self._volumes.measure(),
        )

    def _inspect(self) -> tuple[str, list[Timeline]]:
        directory, keys = self._directory, self._keys
        if not os.listdir(directory):
            return "incomplete", []
        try:
            try:
                head = choose_lineage(directory, keys)[0]
            except Ambiguous:
                return "ambiguous", heads_of(read_branches(directory, keys))
        except BackupError as error:
            problem = "key" if isinstance(error, KeyRejected) else "incomplete"
            timelines = read_catalog(directory)
            return problem if timelines else "incomplete", timelines
        if head.unreadable and not head.files:
            return "key", [head]
        if not (head.end and head.reaches(head.end.index)):
            return "incomplete", [head]
        return "gap" if missing_at_gaps(head, keys) else "", [head]


def _history(head: Timeline, written: str) -> BackupHistory:
    history = BackupHistory(label=head.label, revision=head.last_revision)
    stem = _STEM.match(head.name)
    if stem and stem[2]:
        history.cluster_id = int(stem[1], 16)
    # A member writes under another name with the same stem if its history contradicts this one.
    elif stem and (written == head.name or not written.startswith(stem[1])):
        history.timeline_id = int(stem[1], 16)
        history.index = max((one.end.index for one in head.files + head.unreadable), default=0)
    return history
