"""`petcd backup list`: shows the restorable ranges of a backup directory."""

import json
import os
from contextlib import suppress

from petcd.cli.backup.arguments import KEY_FILE, directory_or_installed, keys_of, reported_errors
from petcd.cli.ctl.session import Session
from petcd.cli.framework import text_table
from petcd.cli.framework.commands import Command
from petcd.cli.framework.listings import WRITE_OUT, wants_json
from petcd.storage.backup.ancestry import check_readable, origin_of, read_branches
from petcd.storage.backup.catalog import Timeline, require_catalog
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.key_checks import name_unreadable, unreadable_files
from petcd.storage.backup.names import format_time
from petcd.storage.backup.records import Mark

_HEADER = ("timeline", "first revision", "last revision", "first time", "last time")


def run(session: Session) -> None:
    directory, is_json = directory_or_installed(session), wants_json(session.flags)
    with reported_errors():
        timelines = _branches(directory, keys := keys_of(session))
        if is_json:
            session.console.line(json.dumps({"timelines": [_described(one) for one in timelines]}))
        else:
            rows = [row for timeline in timelines for row in _table_rows(timeline)]
            session.console.write(text_table.render(_HEADER, rows).encode())
    for timeline in timelines:
        if not is_json and (origin := origin_of(timeline)):
            parent = f"{origin.timeline} at revision {origin.revision}"
            session.console.line(f"Timeline {timeline.label} branches from {parent}")
        for text in name_unreadable(timeline, keys):
            session.console.error_line(f"Warning: {text}")
        ranges, end = timeline.ranges(), timeline.end
        if end is not None and (not ranges or ranges[-1].last.index < end.index):
            session.console.error_line(
                f"Warning: timeline {timeline.label} has changes up to revision {end.revision} "
                "that are not restorable, because an earlier file is missing or still being "
                "written; run `petcd backup verify`"
            )


def _branches(directory: str, keys: Keys | None) -> list[Timeline]:
    """Return the branches, or whole timelines if the key for their ancestry is missing."""
    if keys is None:
        timelines = require_catalog(directory)
        if any(unreadable_files(timeline, None) for timeline in timelines):
            return timelines
    branches = read_branches(directory, keys)
    check_readable(branches[0], keys)
    return branches


def _table_rows(timeline: Timeline) -> list[tuple[str, ...]]:
    return [
        (
            *(timeline.label, str(first.revision), str(last.revision)),
            *(format_time(first.time_ms), format_time(last.time_ms)),
        )
        for first, last in timeline.ranges()
    ]


def _described(timeline: Timeline) -> dict[str, object]:
    size = 0
    for file in timeline.files:
        with suppress(FileNotFoundError):  # Retention may be running.
            size += os.path.getsize(timeline.path(file))
    origin = origin_of(timeline)
    return {
        "name": timeline.label,
        "parent": origin and {"name": origin.timeline, "revision": origin.revision},
        "ranges": [
            {"first": _point(first), "last": _point(last)} for first, last in timeline.ranges()
        ],
        "snapshots": len(timeline.snapshots),
        "segments": len(timeline.segments),
        "bytes": size,
        "writers": sorted({file.writer for file in timeline.files}),
    }


def _point(mark: Mark) -> dict[str, object]:
    return {"revision": mark.revision, "time": format_time(mark.time_ms)}


LIST = Command(
    "list [directory]",
    run,
    """
Shows the ranges of revisions and times that can be restored, oldest timeline first. An encrypted
backup needs --key-file only to show parents and forks. `petcd backup verify` checks the files.""",
    (
        ("% backup list /var/backups/etcd", "show what can be restored"),
        ("% backup list /var/backups/etcd -w json", "also show file counts and sizes, as JSON"),
    ),
    (WRITE_OUT, KEY_FILE),
)
