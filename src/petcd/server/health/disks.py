"""The facts about a member's volumes and data directory.

A disk or a network file system can hang, so threads take the samples, and the event loop reads only
the latest result.
"""

import os
import shutil
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from glob import glob

from petcd.base.data_faults import REPAIRS_FILE, Fault
from petcd.base.forecast import Forecast
from petcd.server.config.disk_sizes import ADVICE, TOO_SMALL, DiskSizes
from petcd.server.config.settings import ServerConfig
from petcd.server.health.unclean_starts import unclean_start_ages_s
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.storage.datadir import OLD_PREFIX, DataDir
from petcd.storage.files import replace_file
from petcd.wire.doctor import DiskFacts, SelfRepair, Volume

PAUSE_S_MIN = 2.0
PAUSE_S_MAX = 120.0
CPU_SHARE = 0.01
# A volume has a forecast once it has filled for this long.
TREND_S = 1200.0
TREND_PAUSE_S_MAX = 300.0  # The WAL and the database grow in large steps.
RECORDS_MAX = 20
"""The most repairs, and the most old copies, that a member reports."""
_SET_ASIDE = (
    OLD_PREFIX + "*",
    "member.before-recover-*",
    ".member.replaced-*",
    "member/snap/db.damaged-*",
)


class Sampler[SampleT]:
    """Calls `sample` on a thread until `close`, less often if that is costly."""

    def __init__(self, sample: Callable[[], SampleT]) -> None:
        self._latest: tuple[SampleT | None, float] = (None, 0.0)
        self._closed = threading.Event()
        self._thread = threading.Thread(
            target=self._run, args=(sample,), name="health", daemon=True
        )
        self._thread.start()

    @property
    def latest(self) -> SampleT | None:
        """The last sample, or None before the first sample and while the thread hangs."""
        sample, taken_s = self._latest
        return sample if time.monotonic() - taken_s < 2 * PAUSE_S_MAX else None

    def _run(self, sample: Callable[[], SampleT]) -> None:
        pause_s = cost_s = 0.0
        while not self._closed.wait(pause_s):
            began_s = time.thread_time()
            self._latest = sample(), time.monotonic()
            # One sample can be costly because a garbage collection ran on this thread.
            before_s, cost_s = cost_s, time.thread_time() - began_s
            pause_s = min(max(PAUSE_S_MIN, min(before_s, cost_s) / CPU_SHARE), PAUSE_S_MAX)

    def close(self) -> None:
        """Stop the thread, and wait briefly for that."""
        self._closed.set()
        self._thread.join(0.2)


class Volumes:
    """Measures the volumes of the directories in `paths`, whose keys name their use."""

    def __init__(self, **paths: str) -> None:
        self._watched = [
            (use, path, Forecast(pause_s=TREND_PAUSE_S_MAX, trend_s=TREND_S))
            for use, path in paths.items()
            if path
        ]

    def measure(self) -> list[Volume]:
        """Return the volumes that exist and have a size. Blocks."""
        volumes = []
        for use, path, forecast in self._watched:
            with suppress(OSError):
                total, _, free = shutil.disk_usage(path)
                if 0 < total < 1 << 63:  # Some FUSE file systems report no size, or the largest.
                    left_s = forecast.observe(
                        time.monotonic(), total - free, free, scale_bytes=free
                    )
                    volumes.append(
                        Volume(use=use, free_bytes=free, total_bytes=total, full_in_s=left_s)
                    )
        return volumes


class DiskSizeWarning:
    """Keeps the warning about disks that are too small up to date, because volumes can grow."""

    def __init__(self, config: ServerConfig, log: LogLines, is_open: Callable[[], bool]) -> None:
        """`is_open` tells whether the member has its data, so that its volumes are mounted."""
        self._sizes, self._log, self._is_open = DiskSizes(config), log, is_open
        self._reason = ""

    def check(self) -> None:
        """Log a change. Blocks."""
        reason = "; ".join(self._sizes.shortfalls()) if self._is_open() else self._reason
        if reason != self._reason:
            self._reason = reason
            if reason:
                self._log.warn(TOO_SMALL, reason=reason, advice=ADVICE)
            else:
                end_condition(self._log, TOO_SMALL)


def read_disks(data_dir: str, volumes: Volumes) -> DiskFacts:
    """Return the current facts. Blocks."""
    old = sorted(path for pattern in _SET_ASIDE for path in glob(pattern, root_dir=data_dir))
    old = [path for path in old if _holds_data(os.path.join(data_dir, path))]
    return DiskFacts(
        volumes=volumes.measure(),
        repairs=_read_repairs(data_dir),
        unclean_start_ages_s=unclean_start_ages_s(data_dir, time.time()),
        records_starts=True,
        set_aside=[printable(path) for path in old[:RECORDS_MAX]],
    )


def _holds_data(path: str) -> bool:
    """The directory of a member that has only waited to join has neither a WAL nor a database."""
    if not os.path.isdir(path) or not os.access(path, os.R_OK | os.X_OK):
        return True
    files = (name for _, _, names in os.walk(path) for name in names)
    return any(name == "db" or name.startswith("db.") or name.endswith(".wal") for name in files)


def printable(text: str) -> str:
    """Return a path or a flag's value as valid Unicode, which a message requires."""
    return text.encode(errors="replace").decode()


def record_repair(data_dir: DataDir, fault: str) -> list[SelfRepair]:
    """Add a self-repair to the file that outlasts restarts, and return all repairs. Blocks."""
    repairs = [*_read_repairs(data_dir.path), SelfRepair(fault=str(fault), unix_s=int(time.time()))]
    text = "".join(f"{each.unix_s} {each.fault}\n" for each in repairs[-RECORDS_MAX:])
    with suppress(OSError):
        replace_file(data_dir.lock.path_of(REPAIRS_FILE), text.encode())
    return repairs


def _read_repairs(data_dir: str) -> list[SelfRepair]:
    repairs = []
    with suppress(OSError, ValueError), open(os.path.join(data_dir, REPAIRS_FILE)) as file:
        for moment, fault in map(str.split, file.read(64 * RECORDS_MAX).splitlines()):
            repairs.append(SelfRepair(fault=str(Fault(fault)), unix_s=int(moment[:11])))
    return repairs
