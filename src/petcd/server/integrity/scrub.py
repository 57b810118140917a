"""Reads the whole database slowly, so that corruption is found while peers still have the data.

Reading a row verifies it, and the backend reports corruption to the engine. Each chunk is read in a
worker, because cold pages block, and from a new view, because an open view makes the file grow.
Startup reads every row too, and counts as the first scrub.
"""

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from typing import Final

from petcd.server.durability.long_jobs import LongJobs, outcome_of
from petcd.server.observability.log import LogLines
from petcd.server.process.loop_and_clocks import Loop
from petcd.storage.backend import BUCKETS, Backend, View

# Together these limit a scrub to 10,000 rows per second, which takes about 1% of one CPU.
CHUNK_ROWS: Final = 500
PAUSE_S: Final = 0.05


class Scrub:
    """Scrubs one member's database periodically. All methods run on the loop thread."""

    def __init__(
        self, loop: Loop, backend: Backend, jobs: LongJobs, interval_s: float, log: LogLines
    ) -> None:
        """`interval_s` is the pause between two scrubs, or 0 for no scrubs."""
        self._loop = loop
        self._backend = backend
        self._jobs = jobs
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
            self._loop.call_later(self._interval_s, self._read, 0, b"")

    def _read(self, bucket: int, start: bytes) -> None:
        def prepare() -> Callable[[], bytes | None]:
            return partial(_read_chunk, self._backend.snapshot_view(), BUCKETS[bucket], start)

        self._jobs.run(prepare, partial(self._continue, bucket))

    def _continue(self, bucket: int, future: "Future[bytes | None]") -> None:
        outcome = outcome_of(future)
        if isinstance(outcome, Exception):
            self._log.warn("failed to scrub the database", error=str(outcome))
            self.schedule()
        elif outcome is not None:
            self._loop.call_later(PAUSE_S, self._read, bucket, outcome)
        elif bucket + 1 < len(BUCKETS):
            self._read(bucket + 1, b"")
        else:
            self._finished_s = self._loop.time()
            self.schedule()


def _read_chunk(view: View, bucket: bytes, start: bytes) -> bytes | None:
    """Read one chunk and close the view. Return the next start, or None at the bucket's end."""
    with closing(view):
        rows = next(view.scan_chunks(bucket, start, None, CHUNK_ROWS), None)
    return rows[-1][0] + b"\0" if rows else None
