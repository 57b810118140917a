"""Months of `workload` on petcd and on etcd, with restarts, leader changes and membership changes.

A figure has levelled off if its peak in the last third of the run exceeds its earlier peak by no
more than timing can explain. That allowance does not depend on the length of the run, so a longer
run finds a slower leak. The WAL grows in steps that are too large for this rule, and is compared
with its documented bound instead.
"""

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from bench.aging.site import ETCD, HOUR_S, RETENTION_S, Layout, Site, database_file, running_site
from bench.aging.verdicts import Settings, Verdict, megabytes
from bench.aging.workload import Workload

STEPS_PER_DAY = 2
OPERATOR_STEPS = 10  # Each kind of maintenance happens once in this many steps.
FILE_RATIO_MAX = 1.25
WAL_SEGMENT_BYTES = 64_000_000
MAX_WALS = 5  # the default
# The segment that the member prepares, and one that waits for the next truncation.
EXTRA_WALS = 2
# A shorter run lowers the limits of the WAL and of the Raft log in memory, in order to reach them.
DAYS_TO_FILL_LOGS = 60
SEGMENT_NAME = re.compile(r"^segment-.*-(?P<hour>\d{8}T\d\d)[\d.]+Z-(?P<run>\w+)\.backup$")


class Sample(NamedTuple):
    """The first member's resources after one step. The backup directory belongs to all members."""

    data: int
    file: int
    memory: int
    wal: int
    other_files: int
    backup: int
    backup_files: int
    series: int
    descriptors: int
    leases: int


class Figure(NamedTuple):
    """A field of `Sample` that must level off, and how far timing alone can raise its peak."""

    title: str
    show: Callable[[float], str] = str
    allowance: int = 0
    is_per_member: bool = False


FIGURES = {
    # A compaction may be one step late.
    "data": Figure("database size in use", megabytes, 5_000_000),
    # A backup's snapshot keeps pages from being reused, for up to three steps of writes.
    "file": Figure("database file", megabytes, 12_000_000),
    "memory": Figure("anonymous memory", megabytes, 20_000_000),
    "other_files": Figure("other files in the data directory"),
    # A snapshot may be taken early and removed late.
    "backup": Figure("backup directory", megabytes, 35_000_000, is_per_member=True),
    "backup_files": Figure("files in the backup directory", allowance=12, is_per_member=True),
    "series": Figure("metric series", allowance=8),
    "descriptors": Figure("file descriptors", allowance=8),
    "leases": Figure("leases", allowance=3),
}


class Life(NamedTuple):
    """The samples of one cluster, and the size of its file after a compaction and a defrag."""

    samples: list[Sample]
    smallest_file: int


def file_sizes(directory: Path) -> list[int]:
    """Return the sizes of the files below `directory`, which a member may be changing."""
    sizes = []
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(Path(parent, name).stat().st_size)
    return sizes


def count_backup_files(directory: Path) -> int:
    """Count the files, and the segments of one run and hour as the one file that they will become.

    A writer finishes a segment each real second, so a slow machine has more unmerged segments.
    """
    names = [name for _, _, names in os.walk(directory) for name in names]
    return len({SEGMENT_NAME.sub(r"\g<hour>-\g<run>", name) for name in names})


def count_series(metrics: Iterable[str]) -> int:
    """Count the series, except those that a busy machine adds for each kind of slow step."""
    return sum(not series.startswith("petcd_long_steps_total") for series in metrics)


async def take_sample(site: Site) -> Sample:
    member = site.cluster.members[0]
    assert member.process is not None
    data_dir = member.folder / "data"
    wal, backup = file_sizes(data_dir / "member" / "wal"), file_sizes(site.backup_dir)
    async with site.client() as client:
        leases, status = await client.leases.list(), await client.maintenance.status()
    return Sample(
        data=status.database_bytes_in_use,
        file=database_file(member).stat().st_size,
        memory=member.usage().anonymous_bytes,
        wal=sum(wal),
        other_files=len(file_sizes(data_dir)) - len(wal),
        backup=sum(backup),
        backup_files=count_backup_files(site.backup_dir),
        series=count_series(await site.metrics(member)),
        descriptors=len(os.listdir(f"/proc/{member.process.pid}/fd")),
        leases=len(leases),
    )


async def live(kind: str, layout: Layout, settings: Settings) -> Life:
    steps, samples = settings.days * STEPS_PER_DAY, []
    period = min(OPERATOR_STEPS, steps // 3)  # Each third of the run has each kind of maintenance.
    async with running_site(kind, layout) as site:
        workload = Workload(site, settings.seed)
        await workload.prepare()
        for step in range(steps):
            await workload.run()
            samples.append(await take_sample(site))
            turn, phase = divmod(step, period)
            if phase == 0:
                await site.change_members()
            elif phase == period // 3:
                await site.restart(is_crash=turn % 2 == 1)
            elif phase == 2 * period // 3:
                await site.change_leader()
            await site.advance(24 * HOUR_S / STEPS_PER_DAY)
        return Life(samples, await site.smallest_file_bytes())


def peaks(samples: Sequence[Sample], field: str) -> tuple[int, int]:
    """Return the peak of the first two thirds of the samples, and the peak of the last third."""
    values, split = [getattr(sample, field) for sample in samples], 2 * len(samples) // 3
    return max(values[:split]), max(values[split:])


def judge(petcd: Life, etcd: Life, *, members: int, max_wals: int) -> list[Verdict]:
    ratio = petcd.smallest_file / etcd.smallest_file
    sizes = f"{megabytes(petcd.smallest_file)}, etcd {megabytes(etcd.smallest_file)}"
    text = f"{sizes}: {ratio:.2f} times, at most {FILE_RATIO_MAX}"
    verdicts = [Verdict("compacted and defragmented file", text, ratio <= FILE_RATIO_MAX)]
    for field, (title, show, allowance, is_per_member) in FIGURES.items():
        earlier, last = peaks(petcd.samples, field)
        text = f"{show(earlier)}, then {show(last)}"
        if etcd_peak := max(peaks(etcd.samples, field)):
            text += f"; etcd {show(etcd_peak)}"
        limit = earlier + allowance * (members if is_per_member else 1)
        verdicts.append(Verdict(title, text, last <= limit))
    wal, etcd_wal = (max(peaks(life.samples, "wal")) for life in (petcd, etcd))
    bound = (max_wals + EXTRA_WALS) * WAL_SEGMENT_BYTES
    text = f"{megabytes(wal)}, at most {megabytes(bound)}; etcd {megabytes(etcd_wal)}"
    return [*verdicts, Verdict("WAL", text, wal <= bound)]


async def compare(members: int, settings: Settings) -> list[Verdict]:
    is_short = settings.days < DAYS_TO_FILL_LOGS
    max_wals = 1 if is_short else MAX_WALS
    flags = (f"--max-wals={max_wals}", "--snapshot-catchup-entries=100") if is_short else ()
    retention = f"--auto-compaction-retention={RETENTION_S}s"  # With `auto`, the history grows.
    layout = Layout(members, (*flags, retention), settings.python, has_backup=True)
    async with asyncio.TaskGroup() as group:
        petcd, etcd = (group.create_task(live(kind, layout, settings)) for kind in ("petcd", ETCD))
    return judge(petcd.result(), etcd.result(), members=members, max_wals=max_wals)


async def one_member(settings: Settings) -> list[Verdict]:
    """Months on one member, with a continuous backup."""
    return await compare(1, settings)


async def three_members(settings: Settings) -> list[Verdict]:
    """Months on three members, with TLS, authentication and a continuous backup."""
    return await compare(3, settings)
