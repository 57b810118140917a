"""Preallocates WAL segments as synced files full of zeros.

Why zeros: when a write goes to blocks that have been written before, fdatasync only has to flush
the data. If the file grows, or its blocks are allocated but unwritten, fdatasync must also commit
the file system journal. Median latency of 400 writes with fdatasync on ext4:

```
write              growing  fallocate  zeros
512 bytes           205 us     134 us   120-138 us
8 KiB               203 us     185 us      134 us
64 KiB              261 us     257 us      167 us
```

While the backend commits 5,000 rows every 100 ms, batches of 20 entries of 300 bytes sync in 0.22
ms (p99 1.1-1.6 ms) with preallocated (spare) segments and in 0.29 ms (p99 3.6 ms) without. With
batches of 200 entries (30 MB/s of WAL writes) there is no difference.

The zeros go into a separate file, the spare, which becomes the next segment. If they were written
to the end of the active segment, each WAL sync would also have to flush them. A new WAL therefore
starts with a small segment, which is cheap to create. While that segment fills, a thread writes a
full-size spare in small steps and syncs each step, so a WAL sync never waits for more than one
step. The WAL rotates to the spare when its preallocated space is used up.

Failing to create a spare (on a full disk) is not an error. The WAL grows its current file instead,
if necessary into its reserve. No spare is created if it would leave less than one segment
of free space. The `wal` module names the segments and decides when to rotate.
"""

import errno
import os
import threading
from collections.abc import Callable
from time import perf_counter
from typing import Final

from petcd.storage.files import File, Files

# Size of a new WAL's first segment. It holds 20,000 small entries and takes about 10 ms to write.
# It is not smaller, because preallocating the next segment adds syncs on the WAL's disk: with a 1
# MiB first segment, those syncs would begin within seconds of startup.
FIRST_SEGMENT_BYTES: Final = 8 << 20
# Bytes of zeros written and synced at a time (one step). A concurrent WAL sync is delayed by one
# step's transfer time, about 0.2 ms at 1 GB/s.
FILL_BYTES: Final = 256 << 10
# These two constants throttle the thread that fills the next WAL segment with zeros. After each
# write of FILL_BYTES, the thread sleeps for the duration of that write multiplied by (REST_TIMES +
# WAL bytes per second / REST_WAL_BYTES). If the WAL is idle, the next segment is ready within two
# seconds. Under full load, the sleeps are so long that few segments are preallocated. That is
# intended: writing zeros would then cost more disk time than it saves.
REST_TIMES: Final = 3
REST_WAL_BYTES: Final = 1_000_000
SPARE_NAME: Final = "0.tmp"

_ZEROS: Final = bytes(FILL_BYTES)


def write_zeros(file: File, start: int, end: int) -> None:
    """Fill ``start..end`` with zeros, without syncing. Raises OSError."""
    while start < end:
        size = min(FILL_BYTES, end - start)
        file.write(start, _ZEROS[:size])
        start += size


class SpareSegment:
    """Preallocates the WAL's next segment (the "spare") by filling a file with zeros.

    The object is idle until the WAL sets `wanted`. Each call of `step` then writes more zeros,
    until `ready` is true. `take` hands over the finished file and makes the object idle again.

    A lock allows `step` to run on a different thread than the other methods.
    """

    __slots__ = ("_directory", "_file", "_files", "_filled", "_lock", "_size", "failure", "wanted")

    def __init__(self, files: Files, directory: str, size: int) -> None:
        self._files = files
        self._directory = directory
        self._size = size
        self._file: File | None = None
        self._filled = 0
        self._lock = threading.Lock()
        self.wanted = False
        self.failure = ""  # Why the last attempt to preallocate failed, or "" after a success.

    @property
    def path(self) -> str:
        """The temporary path of the spare, until it is renamed to a segment."""
        return os.path.join(self._directory, SPARE_NAME)

    @property
    def ready(self) -> bool:
        """Whether `take` would return a file."""
        return self._file is not None and self._filled >= self._size

    def step(self) -> bool:
        """Write and sync up to FILL_BYTES of zeros. Never raises OSError.

        Returns False if there is nothing to do or the write failed.
        """
        with self._lock:
            if not self.wanted or self.ready:
                return False
            try:
                self._check_free_space()
                if self._file is None:
                    self._file = self._files.create(self.path)
                    self._filled = 0
                end = min(self._filled + FILL_BYTES, self._size)
                write_zeros(self._file, self._filled, end)
                self._file.sync()
            except OSError as error:
                self._give_up(error)
                return False
            self._filled = end
            self.failure = ""
            return True

    def take(self) -> File | None:
        """Return the finished file, which is still at `path`, or None if it is not finished."""
        with self._lock:
            if not self.ready:
                return None
            file, self._file, self.wanted = self._file, None, False
            return file

    def drop(self) -> None:
        """Remove the spare, finished or not. Raises OSError."""
        with self._lock:
            self.wanted = False
            if self._file is not None:
                self._file.close()
                self._file = None
                self._files.remove(self.path)

    def _check_free_space(self) -> None:
        """Raise ENOSPC if the spare segment would take space that the WAL or backend may need."""
        if self._files.free_bytes(self._directory) < 2 * self._size - self._filled:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), self.path)

    def _give_up(self, error: OSError) -> None:
        self.wanted = False
        self.failure = error.strerror or str(error)
        if self._file is not None:
            self._file.close()
            self._file = None
        try:
            self._files.remove(self.path)
        except OSError:
            pass  # `Wal.open` removes the leftover.


class SpareThread:
    """A background thread that runs `SpareSegment.step` when woken.

    `wal_bytes` returns the total bytes written to the WAL, and is called on the background thread.
    """

    __slots__ = ("_event", "_spare", "_stop", "_wal_bytes", "_worker")

    def __init__(self, spare: SpareSegment, wal_bytes: Callable[[], int]) -> None:
        self._spare = spare
        self._wal_bytes = wal_bytes
        self._event = threading.Event()
        self._stop = False
        self._worker: threading.Thread | None = None

    def wake(self) -> None:
        """Wake the preallocation thread, or start the thread if this is the first call."""
        if self._worker is None:
            worker = threading.Thread(target=self._run, name="wal-spare", daemon=True)
            worker.start()
            self._worker = worker
        self._event.set()

    def stop(self) -> None:
        """Stop the thread and wait for it, which takes at most one `SpareSegment.step`."""
        self._stop = True
        self._event.set()
        if self._worker is not None:
            self._worker.join()
            self._worker = None

    def _run(self) -> None:
        while not self._stop:
            self._event.wait()
            self._event.clear()
            started_s, wal_bytes = perf_counter(), self._wal_bytes()
            rate = 0.0
            while not self._stop and self._spare.step():
                took_s = perf_counter() - started_s
                self._event.wait(took_s * (REST_TIMES + rate / REST_WAL_BYTES))
                now_s, now_bytes = perf_counter(), self._wal_bytes()
                rate = (now_bytes - wal_bytes) / (now_s - started_s)
                started_s, wal_bytes = now_s, now_bytes
