"""Sizes the memory maps of databases so that several maps fit under `ulimit -v` (RLIMIT_AS).

A database file cannot outgrow its map. Defragmentation, snapshot installation and the replay of a
backup map a new file while other files are still mapped, so each map leaves half of the free
address space to later maps and to the heap. Source: getrlimit(2) and proc(5).
"""

import errno
import resource
import sys
from pathlib import Path
from typing import Final

# Map sizes, tried in order. The smaller ones are for systems with a smaller address space.
MAP_BYTES: Final = (1 << 40, 1 << 36, 1 << 33)
# A map lets its file grow by at least the default quota.
GROWTH_BYTES_MIN: Final = 2 << 30
# A lower limit does not leave room for two maps and the heap.
LIMIT_BYTES_MIN: Final = 8 << 30
# What other threads may allocate between `check_mappable` and the creation of the map.
_MARGIN_BYTES: Final = 256 << 20
TOO_LITTLE: Final = "the process has too little address space; raise its limit (ulimit -v)"


def map_sizes(file_bytes: int) -> list[int]:
    """Return the map sizes to try for a file of this size, or none if the limit is too low."""
    if _limit_bytes() < LIMIT_BYTES_MIN:
        return []
    share = max(_free_bytes() // 2, file_bytes + GROWTH_BYTES_MIN)
    return [min(size, share - share % resource.getpagesize()) for size in MAP_BYTES]


def check_mappable(file_bytes: int) -> None:
    """Raise OSError unless a file of this size can be mapped in addition to the current maps."""
    if not map_sizes(file_bytes) or _free_bytes() < file_bytes + GROWTH_BYTES_MIN + _MARGIN_BYTES:
        raise OSError(errno.ENOMEM, TOO_LITTLE)


def _limit_bytes() -> int:
    limit = resource.getrlimit(resource.RLIMIT_AS)[0]
    return sys.maxsize if limit == resource.RLIM_INFINITY else limit


def _free_bytes() -> int:
    try:
        pages = int(Path("/proc/self/statm").read_bytes().split()[0])
    except OSError:  # Without /proc, as on macOS, the usage is unknown.
        pages = 0
    return _limit_bytes() - pages * resource.getpagesize()
