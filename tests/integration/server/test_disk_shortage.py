"""One short case of `tests/robustness/test_disk_shortages.py`, for each commit."""

from pathlib import Path

import pytest

from tests.support.members.disk_shortages import ALL, DOWNLOAD, KILL, PROGRAM, SHARED, Case, check

pytestmark = [pytest.mark.wheel_only, pytest.mark.timeout(300)]


def test_deleting_and_compacting_cures_a_full_disk(tmp_path: Path) -> None:
    case = Case(
        seed=1,
        file_system="xfs",
        members=1,
        victims=ALL,
        disks=SHARED,
        cause=PROGRAM,
        is_slow=False,
        value_bytes=1500,
        events=(KILL, DOWNLOAD),
        has_delete=True,
    )
    check(case, tmp_path)
