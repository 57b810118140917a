"""The disk sizes that the log, doctor, `petcd install` and the manual give."""

import math
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from petcd.core.member.quota import QUOTA_BYTES_DEFAULT
from petcd.server.config import disk_sizes
from petcd.server.config.settings import load_config
from petcd.server.health.disks import DiskSizeWarning
from petcd.storage.disk_space import BACKUP, DATA, WAL, planned_bytes

SIZING = Path(__file__).parents[3] / "docs/operating/sizing.md"


@pytest.mark.parametrize(
    ("row", "uses"),
    [
        ("The data and the WAL", (DATA, WAL)),
        ("The data, the WAL and the backup", (DATA, WAL, BACKUP)),
        ("Only the backup", (BACKUP,)),
        ("Only the WAL", (WAL,)),
    ],
)
def test_the_manual_rounds_the_figures_of_the_plan_up(row: str, uses: tuple[str, ...]) -> None:
    size_bytes = planned_bytes(uses, QUOTA_BYTES_DEFAULT)
    unit, unit_bytes = ("GB", 10**9) if size_bytes >= 10**9 else ("MB", 10**6)
    assert f"| {row} | {math.ceil(size_bytes / unit_bytes)} {unit} |" in SIZING.read_text()


def test_a_small_disk_is_logged_once_and_until_it_is_enlarged(tmp_path, monkeypatch) -> None:
    config = load_config([f"--data-dir={tmp_path}/data", f"--backup-dir={tmp_path}/a/b"], {})
    warning = DiskSizeWarning(config, log := Mock(), lambda: True)
    monkeypatch.setattr(disk_sizes, "can_punch_holes", lambda path: True)
    for size in (20 * 10**9, 20 * 10**9, 27 * 10**9):
        monkeypatch.setattr(shutil, "disk_usage", lambda path, size=size: (size, 0, size))
        warning.check()
    started, ended = log.method_calls
    assert started.kwargs["reason"].endswith("backup disk has 20 GB, but needs 27 GB")
    assert ended.kwargs["warning"] == disk_sizes.TOO_SMALL
