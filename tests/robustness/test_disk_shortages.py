"""Generated shortages of disk space, which `tests/support/members/disk_shortages.py` describes.

PETCD_DISK_SEEDS=1-60 ./dev test tests/robustness/test_disk_shortages.py
"""

import os
from pathlib import Path

import pytest

from tests.support.members.disk_shortages import check, draw

pytestmark = pytest.mark.timeout(600)

FIRST, _, LAST = os.environ.get("PETCD_DISK_SEEDS", "1-6").partition("-")


@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_a_cluster_survives_full_disks_and_heals(tmp_path: Path, seed: int) -> None:
    print(f"repeat with PETCD_DISK_SEEDS={seed}")
    check(draw(seed), tmp_path)
