"""How many CPUs this process may use, given its CPU affinity and its cgroup quota.

A container limited to half a CPU still sees all of the machine's CPUs. The limit is in the files of
its cgroup and of that cgroup's ancestors:

    version 2   <group>/cpu.max                                     `50000 100000`, `max 100000`
    version 1   <group>/cpu.cfs_quota_us, <group>/cpu.cfs_period_us  `50000` and `100000`, `-1`

A container may see its own cgroup as the root of the tree, while `/proc/self/cgroup` gives the path
on the host. The directory for that path may then not exist in the container, so this module skips
missing directories and still reads their ancestors. Source: the kernel's cgroup documentation.
"""

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

GROUPS = Path("/sys/fs/cgroup")
OWN_GROUPS = Path("/proc/self/cgroup")


def processors() -> float:
    """Return the number of CPUs that this process may use, which can be fractional."""
    if hasattr(os, "sched_getaffinity"):
        count = len(os.sched_getaffinity(0))
    else:
        count = os.cpu_count() or 1
    return min([count, *_quotas(GROUPS, OWN_GROUPS)])


def _quotas(root: Path, own_groups: Path) -> Iterator[float]:
    """Yield the quota, in CPUs, of each cgroup that contains this process."""
    try:
        lines = own_groups.read_text().splitlines()
    except (OSError, ValueError):
        return
    for line in lines:
        _, _, named = line.partition(":")
        controllers, _, group = named.partition(":")
        if not controllers:
            for tree in (root, root / "unified"):
                for folder in _with_parents(tree, group):
                    yield from _quota(_numbers(folder / "cpu.max"))
        elif "cpu" in controllers.split(","):
            for tree in (root / controllers, root / "cpu"):
                for folder in _with_parents(tree, group):
                    quota = _numbers(folder / "cpu.cfs_quota_us")
                    yield from _quota([*quota, *_numbers(folder / "cpu.cfs_period_us")])


def _with_parents(tree: Path, group: str) -> Iterator[Path]:
    names = [name for name in PurePosixPath(group).parts if name not in ("/", "..")]
    for count in range(len(names), -1, -1):
        yield tree.joinpath(*names[:count])


def _numbers(file: Path) -> list[int]:
    """Return the integers in a file, or an empty list if it is missing or contains `max`."""
    try:
        return [int(word) for word in file.read_text().split()]
    except (OSError, ValueError):
        return []


def _quota(numbers: list[int]) -> Iterator[float]:
    """Yield the quota in CPUs if `numbers` is [quota, period], both positive microseconds."""
    if len(numbers) == 2 and numbers[0] > 0 and numbers[1] > 0:
        yield numbers[0] / numbers[1]
