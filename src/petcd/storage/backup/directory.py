"""Checks that a backup directory is still the directory that the user configured.

After a file system is unmounted, its mount point is an ordinary directory on another disk. A writer
that continued there would fill the wrong disk, and its backups would disappear at the next mount.
"""

import errno
import os

from petcd.storage.volumes import missing_backup_volume, record_volumes


class BackupDirectory:
    """The root of a backup. All methods block and raise OSError."""

    def __init__(self, path: str) -> None:
        self.path = os.path.abspath(path)
        self._mount_point = ""

    def prepare(self) -> bool:
        """Create the directory if this object has never found it. Return whether it was created.

        A missing parent is an error, because the parent's file system may not be mounted.
        """
        is_created = False
        if not self._mount_point:
            if volume := missing_backup_volume(self.path):
                raise OSError(errno.ENODEV, "the backup's volume is not mounted; mount it", volume)
            record_volumes(self.path)
            try:
                os.mkdir(self.path, 0o700)
                is_created = True
            except FileExistsError:
                pass
            except FileNotFoundError:
                raise OSError(errno.ENOENT, "the parent directory is missing", self.path) from None
            self._mount_point = _mount_point(self.path)
        self.check()
        return is_created

    def check(self) -> None:
        """Raise OSError unless the directory is in place."""
        if not os.path.isdir(self.path):
            advice = "the backup directory is missing; mount it or create it"
            raise OSError(errno.ENOENT, advice, self.path)
        if not os.path.ismount(self._mount_point):
            advice = "the backup's file system is no longer mounted; mount it again"
            raise OSError(errno.ENODEV, advice, self._mount_point)


def _mount_point(path: str) -> str:
    path = os.path.realpath(path)
    while not os.path.ismount(path):
        path = os.path.dirname(path)
    return path
