"""Detects output paths that must not be replaced by a rename: devices, pipes and stdout."""

import os
import sys


def is_stream(path: str) -> bool:
    """Return whether `path` is a device or pipe. The caller must write to such a path directly,
    instead of renaming a temporary file over it. Raises OSError for a link that root must avoid."""
    absolute = os.path.abspath(path)
    if absolute.startswith(("/dev/", "/proc/")) and not absolute.startswith("/dev/shm/"):
        return True
    if sys.platform != "win32" and not os.geteuid():
        from petcd.storage.service_links import resolve  # needs POSIX

        resolve(path)
    return os.path.exists(path) and not os.path.isfile(path) and not os.path.isdir(path)


def is_stdout(path: str) -> bool:
    """Return whether `path` refers to this process's standard output."""
    try:
        return os.path.samestat(os.stat(path), os.fstat(1))
    except OSError:
        return False
