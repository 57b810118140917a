"""Sets a member's data aside, so that the member can join its cluster with a new ID.

    member  ->  member.old-unfinished/member  ->  member.old-<number>/member

The result is a complete data directory, into which a separate WAL directory has been moved. The
first rename is the commit point: `finish_setting_aside` completes the rest after a crash. Old data
is never deleted.
"""

import itertools
import os
import shutil
from contextlib import suppress
from glob import escape, glob

from petcd.storage.anchors import confirm, real_paths
from petcd.storage.datadir import OLD_PREFIX, DataDir
from petcd.storage.files import make_directory, sync_directory
from petcd.storage.reserve import RESERVE_NAME

_UNFINISHED = OLD_PREFIX + "unfinished"


def has_old_data(path: str) -> bool:
    """Whether data has been set aside in the data directory `path`."""
    return bool(glob(os.path.join(escape(path), OLD_PREFIX + "*")))


def was_just_set_aside(path: str) -> bool:
    """Whether `etcdutl set-aside` was the last to use `path`. A member's start creates `member`."""
    names = os.listdir(path)
    return has_old_data(path) and "member" not in names and _UNFINISHED not in names


def begin_setting_aside(data_dir: DataDir) -> None:
    """Move the `member` directory. Raises OSError, DirectoryLost.

    The caller must then open the data directory again without releasing its lock, and
    call `finish_setting_aside`.
    """
    unfinished = os.path.join(data_dir.path, _UNFINISHED)
    with data_dir.lock.releasing_member() as member:
        make_directory(unfinished)
        os.rename(member, os.path.join(unfinished, "member"))
    sync_directory(unfinished)
    sync_directory(data_dir.path)


def finish_setting_aside(data_dir: DataDir) -> str:
    """Return the final path of the old data, or "" if none is being set aside. Raises OSError."""
    unfinished = os.path.join(data_dir.path, _UNFINISHED)
    if not os.path.isdir(os.path.join(unfinished, "member")):
        return ""
    for directory in ("snap", "wal"):  # The new data needs the space for its own reserves.
        with suppress(FileNotFoundError):
            os.unlink(confirm(os.path.join(unfinished, "member", directory, RESERVE_NAME)))
    if os.path.isdir(data_dir.wal_path):
        _move_files(data_dir.wal_path, os.path.join(unfinished, "member", "wal"))
    paths = (os.path.join(data_dir.path, f"{OLD_PREFIX}{n}") for n in itertools.count(1))
    final = next(path for path in paths if not os.path.lexists(path))
    os.rename(unfinished, final)
    sync_directory(data_dir.path)
    return real_paths(final)


def _move_files(source: str, target: str) -> None:
    """Move by copying, because `source` may be the mount point of another file system.

    The reserve and the spare segment hold no data, and would make a restore reject `source`.
    """
    make_directory(target)
    for name in sorted(os.listdir(source)):
        path = os.path.join(source, name)
        if not os.path.isfile(path):
            continue
        if not name.endswith(".tmp"):
            with open(shutil.copy(path, target), "rb") as copy:
                os.fsync(copy.fileno())
            sync_directory(target)
        os.unlink(confirm(path))
    sync_directory(source)
