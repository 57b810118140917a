"""Finds the control groups (cgroups) whose limits apply to this process.

A limit can be set on the process's own cgroup or on any ancestor. A container may see its own
cgroup as the root of the tree, while `/proc/self/cgroup` gives the path on the host. The directory
for that path may then not exist in the container, so a missing file is treated as "no limit", and
the ancestors are still read. Source: the kernel's cgroup documentation.

A container limited to half a CPU still sees all of the machine's CPUs. The limit is in the files of
its cgroup and of that cgroup's ancestors:

    version 2   <group>/cpu.max                                     `50000 100000`, `max 100000`
    version 1   <group>/cpu.cfs_quota_us, <group>/cpu.cfs_period_us  `50000` and `100000`, `-1`
"""

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

GROUPS = Path("/sys/fs/cgroup")
OWN_GROUPS = Path("/proc/self/cgroup")


def processors() -> float:
    """Return the number of CPUs that this process may use, which can be fractional."""
    return min([os.process_cpu_count() or 1, *_quotas()])


def _quotas() -> Iterator[float]:
    """Yield the quota, in CPUs, of each cgroup that contains this process."""
    for group in directories("cpu"):
        found = numbers(group / "cpu.max") or [
            *numbers(group / "cpu.cfs_quota_us"),
            *numbers(group / "cpu.cfs_period_us"),
        ]
        if len(found) == 2 and found[0] > 0 and found[1] > 0:
            yield found[0] / found[1]


def directories(controller: str) -> Iterator[Path]:
    """Yield each directory that may hold this process's limits for `controller`, such as "cpu".

    Directories of both cgroup versions are included. They do not necessarily exist.
    """
    try:
        # A cgroup's name can contain any byte except a line feed.
        lines = os.fsdecode(OWN_GROUPS.read_bytes()).split("\n")
    except OSError:
        return
    for line in filter(None, lines):
        _, _, named = line.partition(":")
        controllers, _, group = named.partition(":")
        if not controllers:
            trees = (GROUPS, GROUPS / "unified")
        elif controller in controllers.split(","):
            trees = (GROUPS / controllers, GROUPS / controller)
        else:
            continue
        names = [name for name in PurePosixPath(group).parts if name not in ("/", "..")]
        for tree in trees:
            for count in range(len(names), -1, -1):
                yield tree.joinpath(*names[:count])


def numbers(file: Path) -> list[int]:
    """Return the integers in a file, or an empty list if the file is missing or contains `max`."""
    try:
        descriptor = os.open(file, os.O_RDONLY)  # `read_text` takes several times as long
        try:
            return [int(word) for word in os.read(descriptor, 4096).split()]
        finally:
            os.close(descriptor)
    except OSError, ValueError:
        return []
