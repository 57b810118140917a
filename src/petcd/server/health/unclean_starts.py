"""Records the starts that follow a crash, a kill or a power cut, in the data directory.

    member/running   exists from the opening of the data until a graceful stop
    member/crashes   the Unix time of each start that has found that file, one per line

Only `petcd doctor` uses the record, so no error in it affects the member. Old times are kept,
because the clock may be wrong just after a power cut. All functions block.
"""

import os
from contextlib import suppress
from pathlib import Path

from petcd.base.data_faults import CRASHES_FILE
from petcd.storage.datadir import DataDir
from petcd.storage.files import replace_file

RUNNING_FILE = "member/running"
REPORTED_S = 86_400
RECORDS_MAX = 2000
_LINE_BYTES_MAX = 12


def record_start(data_dir: DataDir, now_s: float) -> None:
    """Mark the member as running, and record this start if it was already marked."""
    with suppress(OSError):
        marker = data_dir.lock.path_of(RUNNING_FILE)
        if not os.path.lexists(marker):
            Path(marker).touch(0o600, exist_ok=False)
            return
        times_s = [*_read_times_s(data_dir.path), int(now_s)][-RECORDS_MAX:]
        lines = b"".join(b"%d\n" % each for each in times_s)
        replace_file(data_dir.lock.path_of(CRASHES_FILE), lines)


def record_stop(data_dir: DataDir) -> None:
    """Note a graceful stop."""
    with suppress(OSError):
        os.remove(data_dir.lock.path_of(RUNNING_FILE))


def unclean_start_ages_s(data_dir: str, now_s: float) -> list[int]:
    """Return the age of each unclean start of the last day.

    After a step back of the clock, a start lies in the future. Its distance then counts as its age.
    """
    ages_s = (int(abs(now_s - each)) for each in _read_times_s(data_dir))
    return [each for each in ages_s if each < REPORTED_S]


def _read_times_s(data_dir: str) -> list[int]:
    try:
        with open(os.path.join(data_dir, CRASHES_FILE), "rb") as file:
            lines = file.read(RECORDS_MAX * _LINE_BYTES_MAX).split()
    except OSError:
        return []
    return [int(line) for line in lines if line.isdigit() and len(line) < _LINE_BYTES_MAX]
