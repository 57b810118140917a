"""Names the missing files of a timeline, from the links in end records and from markers."""

import os
from collections.abc import Collection, Iterable
from contextlib import suppress

from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError
from petcd.storage.backup.names import BackupFile, is_covered, is_expired, parse_name
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import End


def missing_files(timeline: Timeline, links: Iterable[str], unmerged: Collection[str]) -> list[str]:
    """Return a message for each file that `links` or a marker names, but that does not exist.

    Files that retention removed, or that were merged into another segment, are not missing.
    `unmerged` has the names of the segments that are known not to be the result of a merge.
    """
    named = [file for file in map(parse_name, links) if file is not None]
    absent = {*named, *timeline.latest, *timeline.oldest[-1:]} - set(timeline.files)
    # List again, because writers may have merged or removed files since `timeline` was listed.
    timeline = read_timeline(timeline.directory, timeline.name)
    merged = [file for file in timeline.segments if file.name not in unmerged]
    missing = [
        file
        for file in sorted(absent)
        if not os.path.exists(timeline.path(file))
        and not any(is_expired(file, oldest) for oldest in timeline.oldest)
        and not any(is_covered(file, by=one) for one in merged)
    ]
    return [f"{timeline.path(file)} is missing" for file in missing]


def missing_at_gaps(timeline: Timeline, keys: Keys | None) -> list[str]:
    """Name the missing files, reading only the segments that follow a gap."""
    links: list[str] = []
    reached: dict[str, int] = {}
    for file in timeline.segments:
        if file.start.index > reached.get(file.run, -1):
            links += _links_of(timeline, file, keys)
        reached[file.run] = max(file.end.index, reached.get(file.run, 0))
    return missing_files(timeline, links, ())


def _links_of(timeline: Timeline, file: BackupFile, keys: Keys | None) -> tuple[str, ...]:
    with suppress(BackupError, OSError):
        for record in read_records(timeline.path(file), keys, with_rows=False):
            if isinstance(record, End):
                return record.previous
    return ()
