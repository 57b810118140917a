"""Looks for corrupt files, applies the retention rule and merges segments, on a separate thread.

A busy writer creates about one segment per second. The segments of each completed five minutes are
merged, and later the segments of each completed hour. The parts are deleted only after the merged
file is durable, so every state stays restorable throughout. A merge never changes the key that a
state needs: segments from before a change of the key stay as they are.
"""

import os
import threading
import time
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from petcd.storage.backup.catalog import Timeline, read_timeline
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.errors import BackupError, CorruptFile
from petcd.storage.backup.framing import check_frames
from petcd.storage.backup.key_checks import has_current_key
from petcd.storage.backup.member_disk import MemberDisk
from petcd.storage.backup.names import BackupFile, is_expired
from petcd.storage.backup.records import Position
from petcd.storage.backup.retention import expire
from petcd.storage.backup.rotation import SEGMENT_BYTES
from petcd.storage.backup.shortage import Shortage
from petcd.storage.backup.space import BackupSpace, Guarantee, NoRoom
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.disk_space import FULL_ERRORS

INTERVAL_S: Final = 60.0
# A file is checked when it is new or modified, and again after this time.
RECHECK_S: Final = 3600.0
LISTING_S: Final = 60.0
WINDOWS_MS: Final = (3_600_000, 300_000)
_NO_GUARANTEE: Final = Guarantee()


def merge_segments(
    writer: TimelineWriter,
    now_ms: int,
    finished: Callable[[str], None],
    before_part: Callable[[], None] = lambda: None,
    bytes_max: int = SEGMENT_BYTES,
) -> None:
    """Merge the writer's own small segments, and call `finished` with each new file's path.

    `before_part` is called before each segment is copied, and may raise to stop. Raises OSError,
    and BackupError for an unreadable segment after it has merged the other windows.
    """
    timeline = read_timeline(writer.directory, writer.timeline)
    unreadable = None
    for parts in _groups(timeline, writer.writer, now_ms, bytes_max):
        try:
            ends = [timeline.path(part) for part in (parts[0], parts[-1])]
            if not all(has_current_key(end, writer.keys) for end in ends):
                continue
            path = _merge(writer, [timeline.path(part) for part in parts], before_part)
        except BackupError as error:
            unreadable = error
            continue
        for part in parts:
            with suppress(FileNotFoundError):
                if timeline.path(part) != path:
                    os.unlink(timeline.path(part))
        finished(path)
    if unreadable is not None:
        raise unreadable


def _merge(writer: TimelineWriter, paths: list[str], before_part: Callable[[], None]) -> str:
    merged = writer.merged_segment(paths[0])
    try:
        for path in paths:
            before_part()
            merged.copy(path)
        return merged.finish()
    finally:
        merged.abort()


def _groups(
    timeline: Timeline, writer: str, now_ms: int, bytes_max: int
) -> Iterator[list[BackupFile]]:
    """Yield series of at least two adjacent segments of a run that end in one completed window.

    No series continues past a snapshot, so that retention can free all that precedes the snapshot.
    """
    snapshots = [one.end.index for one in timeline.snapshots]
    groups: list[list[BackupFile]] = []
    growing: dict[tuple[str, int, Position], tuple[list[BackupFile], int]] = {}
    for file in timeline.segments:
        window = _window_ms(file.end.time_ms, now_ms)
        if file.writer != writer or window is None or file.fills_gap or file.is_format_1:
            continue
        size = os.path.getsize(timeline.path(file))
        parts, total = growing.pop((file.run, window, file.start), ([], 0))
        chains = {bisect_left(snapshots, one.end.index) for one in (file, *parts[-1:])}
        if not parts or total + size > bytes_max or len(chains) > 1:
            if file.start == file.end.position:
                continue  # The merged file would get the name of one of its parts.
            parts, total = [], 0
            groups.append(parts)
        parts.append(file)
        growing[file.run, window, file.end.position] = (parts, total + size)
    return (parts for parts in groups if len(parts) > 1)


def _window_ms(time_ms: int, now_ms: int) -> int | None:
    """Return the start of the longest completed window that contains `time_ms`, if there is one."""
    for length_ms in WINDOWS_MS:
        if time_ms // length_ms < now_ms // length_ms:
            return time_ms - time_ms % length_ms
    return None


class _Closed(Exception):
    """The housekeeper was closed during a merge."""


class Housekeeper:
    """Maintains the branch of one writer from `start` until `close`.

    `finished` gets the path of each merged segment, and `report` a message for each failure.
    `check` runs before each write, and may raise OSError. `warn` logs a lack of space. All four
    run on a separate thread. `limit_bytes` is the operator's limit, or 0 (see `space`).
    `corrupt` has the paths of the corrupt files that were found. `has_key_mismatch` tells whether
    another writer is adding files that this writer cannot decrypt.
    """

    def __init__(
        self,
        *,
        retention_s: float,
        retention_count: int,
        finished: Callable[[str], None],
        report: Callable[[str], None],
        check: Callable[[], None] = lambda: None,
        guarantee: Guarantee = _NO_GUARANTEE,
        limit_bytes: int = 0,
        warn: Callable[..., None] = lambda message, **fields: None,
    ) -> None:
        self.corrupt: frozenset[str] = frozenset()
        self.has_key_mismatch = False
        self._unreadable: set[BackupFile] | None = None  # as of the last check, with markers
        self._checked: dict[str, tuple[int, float]] = {}  # by path: its ctime, and when to recheck
        self._listing_s, self._known_corrupt = 0.0, self.corrupt
        self._age_ms = int(retention_s * 1000)
        self._count = retention_count
        self._finished = finished
        self._report = report
        self._check = check
        self._guarantee = guarantee
        self._limit_bytes = limit_bytes
        self.shortage = Shortage(guarantee, self._age_ms, warn)
        self._space: BackupSpace | None = None
        self._writer: TimelineWriter | None = None
        self._is_closed = self.is_failing = False
        self._wakeup = threading.Event()

    def start(self) -> None:
        """Start the thread."""
        threading.Thread(target=self._run, name="backup-housekeeping", daemon=True).start()

    def use(
        self,
        writer: TimelineWriter,
        next_bytes: Callable[[], int] = lambda: 0,
        member: MemberDisk | None = None,
    ) -> BackupSpace:
        """Maintain the branch of this writer from now on, and return the writer's space."""
        space = self._space = BackupSpace(
            writer,
            self._guarantee,
            set_bytes=self._limit_bytes,
            next_bytes=next_bytes,
            member=member,
            short=self.run_soon,
        )
        self._writer = writer
        self.run_soon()
        return space

    def note_failure(self, error: Exception) -> None:
        """Make room if `error` means that a write has found the disk full."""
        if isinstance(error, OSError) and error.errno in FULL_ERRORS:
            if not isinstance(error, NoRoom):
                self.shortage.was_refused = True
            self.run_soon()

    def recheck_soon(self) -> None:
        """Check the files again now, because a verification has failed."""
        self._checked = {}
        self.run_soon()

    def is_broken(self, index: int) -> bool:
        """Return whether a missing or corrupt file prevents a restore of the state at `index`.

        Runs on the writer's thread, and lists the files only once per `LISTING_S`, or after a
        corrupt file was found. Raises OSError.
        """
        writer, corrupt, now_s = self._writer, self.corrupt, time.monotonic()
        if writer is None or (now_s < self._listing_s and corrupt == self._known_corrupt):
            return False
        self._listing_s, self._known_corrupt = now_s + LISTING_S, corrupt
        # A listing can miss a file while segments are merged, so a second listing must agree.
        return not any(writer.branch().without(corrupt).reaches(index) for _ in range(2))

    def run_soon(self) -> None:
        """Start the next run now, for example after a snapshot or when the disk is full."""
        self._wakeup.set()

    def close(self) -> None:
        """Stop the thread without waiting for it."""
        self._is_closed = True
        self._wakeup.set()

    def _run(self) -> None:
        while True:
            is_urgent = self.is_failing or self.shortage.is_short
            self._wakeup.wait(INTERVAL_S / 6 if is_urgent else INTERVAL_S)
            self._wakeup.clear()
            if self._is_closed:
                return
            with suppress(_Closed):
                self.run_once()

    def run_once(self) -> None:
        """Do each job once, on the calling thread."""
        if (writer := self._writer) is None:
            return
        is_failing = False
        for job in (self._expire, self._make_room, self._scrub, self._merge):
            try:
                job(writer)
            except FileNotFoundError:
                pass  # Another writer's retention was faster, or the writer reports the loss.
            except (OSError, BackupError) as error:
                self.is_failing = is_failing = True
                self._report(str(error))
        self.is_failing = is_failing

    def _scrub(self, writer: TimelineWriter) -> None:
        """Check the newest intact snapshot and the files after it."""
        branch, checked = writer.branch().without(self.corrupt), self._checked
        self._check_keys(branch)
        newest = branch.snapshots[-1:]
        paths = {
            branch.path(one) for one in branch.files if newest and not is_expired(one, *newest)
        }
        for path in checked.keys() - paths:
            del checked[path]
        for path in paths:
            changed_ns, (seen_ns, due_s) = os.stat(path).st_ctime_ns, checked.get(path, (0, 0.0))
            if changed_ns != seen_ns or time.monotonic() >= due_s:
                try:
                    check_frames(path)
                except CorruptFile as error:
                    self.corrupt |= {path}
                    self._report(str(error))
                    self.run_soon()  # Older files may be needed now.
                checked[path] = changed_ns, time.monotonic() + RECHECK_S

    def _check_keys(self, branch: Timeline) -> None:
        runs = {file.run for file in branch.unreadable}
        found = {file for file in branch.unreadable + branch.alive if file.run in runs}
        new = set() if self._unreadable is None else found - self._unreadable
        self._unreadable, self.has_key_mismatch = found, bool(new)
        for writer in sorted({file.writer for file in new}):
            self._report(
                f"the writer {writer} encrypts its backup files with a key that this writer does "
                "not have; give all writers the same key file, and restart them"
            )

    def _expire(self, writer: TimelineWriter) -> None:
        expire(writer.branch(), writer.keys, age_ms=self._age_ms, count=self._count)

    def _make_room(self, writer: TimelineWriter) -> None:
        assert self._space is not None
        self.shortage.make_room(writer, self._space)

    def _merge(self, writer: TimelineWriter) -> None:
        """Merge within a small part of the room, because the parts stay until the merge ends."""
        assert self._space is not None
        bytes_max = min(SEGMENT_BYTES, self._space.measure().room_bytes // 8)
        if not self._space.is_member_low:
            merge_segments(writer, now_ms(), self._finished, self._before_part, bytes_max)

    def _before_part(self) -> None:
        if self._is_closed:
            raise _Closed
        self._check()
