"""`petcd backup snapshot`: makes a running writer take a snapshot, and waits for the file."""

import os
import time
from typing import Final

from petcd.base.go_text.units import SECOND
from petcd.cli.backup.arguments import (
    KEY_FILE,
    SCRATCH_DIR,
    as_owner_of_backup,
    directory_or_installed,
    explained_choices,
    keys_of,
    reported_errors,
)
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import DURATION, STRING, Flag
from petcd.storage.backup.ancestry import choose_lineage
from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.names import SNAPSHOT_REQUEST, BackupFile
from petcd.storage.backup.writing import create_marker
from petcd.storage.files import OsFiles

_POLL_S: Final = 0.2


def run(session: Session) -> None:
    directory, flags = directory_or_installed(session), session.flags
    with reported_errors(), explained_choices(session):
        branch = choose_lineage(directory, keys_of(session), flags.string("timeline"))[0]
        directory = as_owner_of_backup(directory)
        timeline = read_timeline(directory, branch.name)
        request = os.path.join(directory, timeline.name, SNAPSHOT_REQUEST)
        create_marker(request)
        try:
            file = _await_snapshot(timeline, request, flags.seconds("timeout"))
        finally:
            OsFiles().remove(request)
    session.console.line(f"Saved revision {file.end.revision} to {timeline.path(file)}")


def _await_snapshot(before: Timeline, request: str, timeout_s: float) -> BackupFile:
    until_s, index = time.monotonic() + timeout_s, before.end.index if before.end else 0
    while time.monotonic() < until_s:
        time.sleep(_POLL_S)
        for file in read_timeline(before.directory, before.name).snapshots:
            if file not in before.snapshots and file.end.index >= index:
                return file
    why = "see the writer's log, or pass a longer --timeout"
    if os.path.exists(request):
        why = "check that a member or `petcd backup run` is writing to this directory"
    raise CommandError(ERROR, f"no snapshot appeared within {timeout_s:g}s; {why}")


SNAPSHOT = Command(
    "snapshot [directory]",
    run,
    """
Makes a member or the `petcd backup run` that writes to <directory> take a full snapshot now, and
waits until the snapshot is stored. The command needs write access to the directory.""",
    (("% backup snapshot /var/backups/etcd", "take a snapshot, for example before an upgrade"),),
    (
        Flag("timeline", STRING, "", "timeline for the snapshot, if several qualify", guard=None),
        Flag("timeout", DURATION, 120 * SECOND, "how long to wait for the snapshot", guard=None),
        KEY_FILE,
        SCRATCH_DIR,
    ),
)
