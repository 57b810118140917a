"""Checks that a backup is complete and intact, and that it restores to the recorded hashes.

Every file is read and checked. Then each restorable range is restored into a scratch directory at
the revision of its newest recorded hash, and the restored database's HashKV is compared with that
hash. If a snapshot alone leads to that revision, the comparison is repeated from the snapshot
before, so that the segments are tested too.

Files that cannot be decrypted fail the verification only if they have retained states that the
other files do not restore.
"""

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from itertools import pairwise
from tempfile import TemporaryDirectory, gettempdir
from typing import NamedTuple

from petcd.base.steps import finish
from petcd.core.mvcc.hashing import HashJob, hash_steps
from petcd.core.mvcc.loading import FINISHED_COMPACT, SCHEDULED_COMPACT
from petcd.core.mvcc.revision import META_BUCKET, unpack_row
from petcd.storage.backup.ancestry import check_readable, read_branches
from petcd.storage.backup.catalog import Range, Timeline, read_timeline
from petcd.storage.backup.encryption import Keys
from petcd.storage.backup.errors import BackupError, CorruptFile, WrongKey
from petcd.storage.backup.framing import check_frames, is_encrypted
from petcd.storage.backup.key_checks import name_unreadable
from petcd.storage.backup.links import missing_files
from petcd.storage.backup.names import WATCH_WRITER, BackupFile
from petcd.storage.backup.planning import Plan, plan_from
from petcd.storage.backup.reading import read_records
from petcd.storage.backup.records import End, Hash, Record, Rows
from petcd.storage.backup.replay import Progress, open_plan
from petcd.storage.disk_space import DiskSpace
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.database_file import write_database


class Check(NamedTuple):
    """A successful restore. `hash` is None if the backup has no hash to compare with."""

    timeline: str
    revision: int
    hash: int | None
    segments: int


@dataclass(slots=True)
class Report:
    """The result of `verify`. The backup is sound if there are no `problems`."""

    files: int = 0
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    checks: list[Check] = field(default_factory=list)


@dataclass(slots=True)
class _Contents:
    """What reading all files of a timeline has found."""

    unusable: set[str] = field(default_factory=set)  # Paths of corrupt, vanished, unreadable files.
    unreadable: list[BackupFile] = field(default_factory=list)
    links: set[str] = field(default_factory=set)
    unmerged: set[str] = field(default_factory=set)
    hashes: set[Hash] = field(default_factory=set)
    compact_revisions: dict[BackupFile, int] = field(default_factory=dict)  # Of the snapshots.
    # Snapshots by `petcd backup run` with v2 data. A watch does not report v2 directories, so the
    # segments before such a snapshot cannot reproduce its hash.
    unreachable: set[BackupFile] = field(default_factory=set)


def verify(
    directory: str,
    keys: Keys | None,
    scratch: str | None = None,
    timeline: str = "",
    progress: Progress | None = None,
) -> Report:
    """Verify each branch of all timelines in `directory`, or only the named timeline.

    `scratch` is the parent of a temporary directory, which needs space for one database.
    `progress` starts again from 0 for each timeline and each restore. Raises BackupError if
    `keys` decrypt no file of a timeline, and OSError.
    """
    report = Report()
    try:
        _verify_branches(directory, keys, scratch, timeline, progress, report)
    except (OSError, BackupError) as error:
        if not report.problems:
            raise
        # A full scratch directory must not hide the corrupt files that were already found.
        report.warnings.append(f"the verification ended early: {error}")
    return report


def _verify_branches(
    directory: str,
    keys: Keys | None,
    scratch: str | None,
    timeline: str,
    progress: Progress | None,
    report: Report,
) -> None:
    for listed in read_branches(directory, keys, timeline):
        check_readable(listed, keys)
        known = len(report.problems)
        contents = _read_files(listed, keys, report, progress)
        report.problems += missing_files(listed, contents.links, contents.unmerged)
        usable = replace(listed.without(contents.unusable), unreadable=contents.unreadable)
        _report_unreadable(usable, keys, report)
        if len(report.problems) == known:
            current = listed if listed.fork else read_timeline(directory, listed.name)
            _report_gaps(current.without(set(map(listed.path, usable.unreadable))), report)
        for restorable in usable.ranges():
            _check_chain(usable, restorable, keys, scratch, report)
            for plan, expected in _trials(usable, restorable, contents):
                try:
                    _restore(plan, expected, keys, scratch, progress, report)
                except CorruptFile as error:
                    report.problems.append(str(error))
                except FileNotFoundError as error:
                    if not _is_in(error, usable):
                        raise
                    report.warnings.append(f"{error.filename} was removed during verification")


def _check_chain(
    timeline: Timeline, restorable: Range, keys: Keys | None, scratch: str | None, report: Report
) -> None:
    """Replay up to the end of a range, which can be later than the last recorded hash."""
    snapshots = [one for one in timeline.snapshots if one.end.index <= restorable.last.index]
    try:
        with (
            suppress(FileNotFoundError),
            open_plan(
                plan_from(timeline, snapshots[-1], 0), keys, scratch, _guarded(None, scratch)
            ),
        ):
            pass
    except CorruptFile as error:
        report.problems.append(str(error))


def _guarded(progress: Progress | None, scratch: str | None) -> Progress:
    """Stop a replay before its temporary files fill a disk that a member may be using."""
    space = DiskSpace(scratch or gettempdir())

    def advance(done_bytes: int, total_bytes: int) -> None:
        space.demand(0)
        if progress is not None:
            progress(done_bytes, total_bytes)

    return advance


def _is_in(error: FileNotFoundError, timeline: Timeline) -> bool:
    return any(timeline.path(file) == error.filename for file in timeline.files)


def _read_files(
    timeline: Timeline, keys: Keys | None, report: Report, progress: Progress | None
) -> _Contents:
    contents, done, total, plaintext = _Contents(), 0, 0, 0

    def count(size: int) -> None:
        nonlocal done
        done += size
        if progress is not None:
            progress(min(done, total), total)

    for file in timeline.files:
        with suppress(FileNotFoundError):
            total += os.path.getsize(timeline.path(file))
    for file in timeline.files + timeline.unreadable:
        path = timeline.path(file)
        try:
            try:
                _note(file, read_records(path, keys, on_read=count), contents)
            except WrongKey:
                check_frames(path)
                contents.unusable.add(path)
                contents.unreadable.append(file)
            plaintext += keys is not None and not is_encrypted(path)
            report.files += 1
        except CorruptFile as error:
            contents.unusable.add(path)
            report.problems.append(str(error))
        except FileNotFoundError:
            contents.unusable.add(path)
            contents.links.add(file.name)
    if plaintext:
        report.warnings.append(f"{plaintext} files of timeline {timeline.name} are not encrypted")
    return contents


def _note(file: BackupFile, records: Iterator[Record], contents: _Contents) -> None:
    for record in records:
        if isinstance(record, Hash):
            if record.revision <= file.end.revision:  # A branch can end inside a merged segment.
                contents.hashes.add(record)
        elif isinstance(record, End):
            contents.links.update(record.previous)
            if not record.merged:
                contents.unmerged.add(file.name)
        elif isinstance(record, Rows) and record.bucket == b"v2" and file.writer == WATCH_WRITER:
            contents.unreachable.add(file)
        elif isinstance(record, Rows) and record.bucket == META_BUCKET:
            for key, value in record.rows:
                if key in (SCHEDULED_COMPACT, FINISHED_COMPACT):
                    before = contents.compact_revisions.get(file, 0)
                    contents.compact_revisions[file] = max(before, unpack_row(value)[0])


def _report_unreadable(timeline: Timeline, keys: Keys | None, report: Report) -> None:
    ranges = timeline.ranges()
    needed = [
        file
        for file in filter(timeline.retains, timeline.unreadable)
        if not any(a.index <= file.start.index and file.end.index <= b.index for a, b in ranges)
    ]
    report.problems += [
        f"{text}, and no other files have their revisions; add their key to the key file"
        for text in name_unreadable(replace(timeline, unreadable=needed), keys)
    ]
    if not needed:
        texts = name_unreadable(timeline, keys)
        report.warnings += [f"{text}; no retained state needs these files" for text in texts]


def _report_gaps(timeline: Timeline, report: Report) -> None:
    ranges, end = timeline.ranges(), timeline.end
    for before, after in pairwise(ranges):
        report.warnings.append(
            f"timeline {timeline.name} was not backed up between revisions {before.last.revision} "
            f"and {after.first.revision}"
        )
    if end is not None and (not ranges or ranges[-1].last.index < end.index):
        report.problems.append(
            f"timeline {timeline.name} has changes up to revision {end.revision} that are not "
            "restorable, because the snapshot before them is missing or still being written"
        )


def _trials(
    timeline: Timeline, restorable: Range, contents: _Contents
) -> list[tuple[Plan, Hash | None]]:
    """Return the restores that test a range, each with the hash that it must produce."""
    first, last = restorable
    snapshots = [one for one in timeline.snapshots if first.index <= one.end.index <= last.index]
    for expected in sorted(contents.hashes, reverse=True):
        bases = [
            file
            for file in snapshots
            if file.end.revision <= expected.revision <= last.revision
            and contents.compact_revisions.get(file, 0) <= max(expected.compact_revision, 0)
        ]
        if bases:
            earlier = [file for file in bases if file.end.revision < expected.revision]
            is_reachable = bases[-1] not in contents.unreachable
            chosen = dict.fromkeys(bases[-1:] + (earlier[-1:] if is_reachable else []))
            return [(plan_from(timeline, file, expected.revision), expected) for file in chosen]
    return [(plan_from(timeline, snapshots[-1], 0), None)]


def _restore(
    plan: Plan,
    expected: Hash | None,
    keys: Keys | None,
    scratch: str | None,
    progress: Progress | None,
    report: Report,
) -> None:
    with (
        open_plan(plan, keys, scratch, _guarded(progress, scratch)) as state,
        TemporaryDirectory(prefix="petcd-backup-", dir=scratch or None) as directory,
    ):
        path = os.path.join(directory, "db")
        compacted = None if expected is None else expected.compact_revision
        space = DiskSpace(directory)
        write_database(path, state.buckets(compact_revision=compacted), expect=space.demand)
        found = None if expected is None else _hash_of(path, expected)
    if expected is None or found == expected.value:
        report.checks.append(Check(state.timeline, plan.revision, found, len(plan.steps) - 1))
        return
    report.problems.append(
        f"{plan.timeline.path(plan.steps[0].file)} and the {len(plan.steps) - 1} segments after it "
        f"restore to HashKV {found} at revision {plan.revision}, but the recorded hash is "
        f"{expected.value}"
    )


def _hash_of(path: str, expected: Hash) -> int:
    """Compute the HashKV of a restored database, without building its key index.

    HashKV has a special case for a store without keys (see `mvcc.hashing`). Only the index shows
    whether that case applies, so it is tried second.
    """
    revision, compacted, _ = expected
    with closing(LmdbBackend(path)) as backend:
        usual = finish(hash_steps(backend, HashJob(compacted, revision, True)))
        if usual == expected.value:
            return usual
        empty = finish(hash_steps(backend, HashJob(compacted, revision, False)))
        return empty if empty == expected.value else usual
