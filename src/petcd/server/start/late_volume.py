"""How long a `--join` member waits for its data volume before it replaces its own voting ID.

An empty data directory is either a lost disk, or the mount point of a volume that is late. A
replacement cannot be undone: it takes the vote from the real disk, and puts the new ID's data where
the mount then hides it. A cluster with two intact disks of three can then be without a quorum.
A needless wait only extends the time for which a lost disk leaves the cluster with one member less,
and that time usually includes the repair of a machine. The member therefore waits, unless the
directory shows that no volume is missing.
"""

import os
from contextlib import suppress

# Longer than network and cloud volumes usually take to attach during a boot. Their speed is
# unrelated to the election timeout. Each process waits again: a time stored in the mount point
# would already have passed at a later boot.
VOLUME_WAIT_S = 60.0
_LOST_AND_FOUND = "lost+found"


def is_on_own_volume(data_dir: str) -> bool:
    """Whether a volume is mounted at the data directory, or at a parent that holds nothing else.

    A parent with other contents, such as /var, does not rule out a further mount.
    """
    with suppress(OSError):
        path = os.path.realpath(data_dir)
        parent, name = os.path.split(path)
        if _is_volume(path) or _is_volume(os.path.join(path, "member")):
            return True
        return _is_volume(parent) and set(os.listdir(parent)) <= {name, _LOST_AND_FOUND}
    return False


def _is_volume(path: str) -> bool:
    # `ismount` misses a bind mount from the same device. It should: systemd binds the writable
    # directories of a service onto themselves, with or without their volumes.
    return os.path.ismount(path) or os.path.isdir(os.path.join(path, _LOST_AND_FOUND))
