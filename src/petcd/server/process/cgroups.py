"""Finds the control groups (cgroups) whose limits apply to this process.

A limit can be set on the process's own cgroup or on any ancestor. A container may see its own
cgroup as the root of the tree, while `/proc/self/cgroup` gives the path on the host. The directory
for that path may then not exist in the container, so a missing file is treated as "no limit", and
the ancestors are still read. Source: the kernel's cgroup documentation.
"""

from collections.abc import Iterator
from pathlib import Path, PurePosixPath

GROUPS = Path("/sys/fs/cgroup")
OWN_GROUPS = Path("/proc/self/cgroup")


def directories(controller: str) -> Iterator[Path]:
    """Yield each directory that may hold this process's limits for `controller`, such as "cpu".

    Directories of both cgroup versions are included. They do not necessarily exist.
    """
    try:
        lines = OWN_GROUPS.read_text().splitlines()
    except (OSError, ValueError):
        return
    for line in lines:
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
        return [int(word) for word in file.read_text().split()]
    except (OSError, ValueError):
        return []
