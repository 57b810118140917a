"""Slowly reads what the next start needs, so that corruption is found while a copy still exists.

    the free list and the rows   the backend reports corruption, and the member restarts to repair
    the WAL                      is written again from the log in memory
    the format file              is written again

Each step runs in a worker, because cold pages block. A step on the database has its own view,
because an open view makes the file grow. Startup counts as the first scrub.
"""

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from typing import Final, TypeVar

from petcd.server.durability.long_jobs import LongJobs, outcome_of
from petcd.server.observability.log import LogLines
from petcd.server.process.loop_and_clocks import Loop
from petcd.server.start.opening import Opened
from petcd.storage.backend import BUCKETS, View
from petcd.storage.data_format import write_format
from petcd.storage.errors import WalCorrupt
from petcd.storage.lmdb.backend import LmdbView

# Together these limit a scrub to 10,000 rows per second, which takes about 1% of one CPU.
CHUNK_ROWS: Final = 500
PAUSE_S: Final = 0.05
_ADVICE: Final = "check the disk"
_T = TypeVar("_T")


class Scrub:
    """Scrubs one member's files periodically. All methods run on the loop thread."""

    def __init__(
        self,
        *,
        loop: Loop,
        opened: Opened,
        jobs: LongJobs,
        rewrite_wal: Callable[[Callable[[str], None]], None],
        interval_s: float,
        log: LogLines,
    ) -> None:
        """`interval_s` is the pause between two scrubs, or 0 for no scrubs."""
        self._loop = loop
        self._opened = opened
        self._jobs = jobs
        self._rewrite_wal = rewrite_wal
        self._interval_s = interval_s
        self._log = log
        self._finished_s = loop.time()

    @property
    def age_s(self) -> float:
        """The time since the last complete scrub."""
        return self._loop.time() - self._finished_s

    def schedule(self) -> None:
        """Start a scrub after the interval. Stopping the job queue stops the scrubs."""
        if self._interval_s > 0:
            self._loop.call_later(self._interval_s, self._read_free_list, 0)

    def _read_free_list(self, position: int) -> None:
        def then(following: int | None) -> None:
            if following is None:
                self._read_rows(0, b"")
            else:
                self._loop.call_later(PAUSE_S, self._read_free_list, following)

        self._step(lambda: partial(_read_free_list, self._view(), position), then)

    def _read_rows(self, bucket: int, start: bytes) -> None:
        def then(following: bytes | None) -> None:
            if following is not None:
                self._loop.call_later(PAUSE_S, self._read_rows, bucket, following)
            elif bucket + 1 < len(BUCKETS):
                self._read_rows(bucket + 1, b"")
            else:
                self._read_wal(partial(next, self._opened.wal.verify(), True))

        self._step(lambda: partial(_read_chunk, self._view(), BUCKETS[bucket], start), then)

    def _read_wal(self, step: Callable[[], bool | None]) -> None:
        def then(is_finished: bool | None) -> None:
            if is_finished:
                self._read_format()
            else:
                self._loop.call_later(PAUSE_S, self._read_wal, step)

        self._step(lambda: step, then)

    def _repair_wal(self, corruption: WalCorrupt) -> None:
        def then(failure: str) -> None:
            if failure:
                advice = "free disk space, and do not restart this member before the next scrub"
                self._log.error("failed to rewrite the corrupt WAL", error=failure, advice=advice)
                self.schedule()
            else:
                self._log.warn("rewrote the corrupt WAL from memory", advice=_ADVICE)
                self._read_format()

        self._log.error("the scrub found a corrupt WAL segment", error=str(corruption))
        self._rewrite_wal(then)

    def _read_format(self) -> None:
        directory = self._opened.directory

        def then(was_corrupt: bool) -> None:
            if was_corrupt:
                self._log.warn("rewrote the corrupt format file", advice=_ADVICE)
            self._finished_s = self._loop.time()
            self.schedule()

        if directory is None:
            then(False)
        else:
            self._step(lambda: partial(write_format, directory.member_path), then)

    def _view(self) -> View:
        return self._opened.backend.snapshot_view()

    def _step(self, prepare: Callable[[], Callable[[], _T]], then: Callable[[_T], None]) -> None:
        def done(future: "Future[_T]") -> None:
            outcome = outcome_of(future)
            if isinstance(outcome, WalCorrupt):
                self._repair_wal(outcome)
            elif isinstance(outcome, Exception):
                self._log.warn("failed to scrub the database", error=str(outcome))
                self.schedule()
            else:
                then(outcome)

        self._jobs.run(prepare, done)


def _read_free_list(view: View, position: int) -> int | None:
    """Run one step and close the view. Return the next position, or None at the end."""
    with closing(view):
        return view.scrub_free_list(position) if isinstance(view, LmdbView) else None


def _read_chunk(view: View, bucket: bytes, start: bytes) -> bytes | None:
    """Read one chunk and close the view. Return the next start, or None at the bucket's end."""
    with closing(view):
        rows = next(view.scan_chunks(bucket, start, None, CHUNK_ROWS), None)
    return rows[-1][0] + b"\0" if rows else None
