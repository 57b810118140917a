"""The verdicts and options of `./dev bench aging`."""

from pathlib import Path

import pytest

from bench.aging.command import options
from bench.aging.life import FIGURES, Life, Sample, count_backup_files, judge
from petcd.storage.backup.names import file_name
from petcd.storage.backup.records import Mark, Position

MB = 1_000_000
STEADY = Sample(
    data=20 * MB, file=30 * MB, memory=100 * MB, wal=380 * MB, other_files=4, backup=100 * MB,
    backup_files=40, series=1_500, descriptors=30, leases=12,
)  # fmt: skip
STEPS = 180
ETCD = Life([STEADY] * STEPS, 100 * MB)


def missed(samples: list[Sample], smallest_file: int = 125 * MB) -> list[str]:
    verdicts = judge(Life(samples, smallest_file), ETCD, members=1, max_wals=5)
    return [verdict.name for verdict in verdicts if not verdict.is_met]


def test_figures_that_grow_only_at_first_meet_every_target() -> None:
    growing = [
        Sample(*(value * min(step, 100) // 100 for value in STEADY)) for step in range(STEPS)
    ]
    assert missed(growing) == []


@pytest.mark.parametrize("field", Sample._fields)
def test_a_figure_that_keeps_growing_misses_its_target(field: str) -> None:
    start = getattr(STEADY, field)
    samples = [STEADY._replace(**{field: start + start * step // 100}) for step in range(STEPS)]
    assert missed(samples) == [FIGURES[field].title if field != "wal" else "WAL"]


def test_a_file_of_more_than_125_percent_of_etcds_misses_its_target() -> None:
    assert missed(ETCD.samples, 126 * MB) == ["compacted and defragmented file"]


def test_unmerged_segments_count_once_per_hour(tmp_path: Path) -> None:
    for index, time_s in enumerate([*range(50), 43_200, 43_201]):
        end = Mark(index + 1, 1, 1000 * time_s)
        (tmp_path / file_name(Position(index, 1), end, "1xa")).touch()
    (tmp_path / file_name(None, end, "1xa")).touch()
    (tmp_path / "leftover.tmp").touch()
    assert count_backup_files(tmp_path) == 4


def test_a_run_that_ends_before_the_backup_levels_off_is_rejected(capsys) -> None:
    assert [options(words).days for words in ([], ["--quick"], ["--days=365"])] == [60, 10, 365]
    with pytest.raises(SystemExit):
        options(["--days=9"])
    assert "--days must be at least 10" in capsys.readouterr().err
