"""Gives one `petcd install` at a time its member's directory, and leaves no exposed copy behind."""

import fcntl
import glob
import io
import os
import shutil
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

from petcd.storage.service_links import opened_directory
from petcd.tools.cluster_files import host_files
from petcd.tools.cluster_files.installation import FILES, RECEIVED_DIR, InstallError, read_source
from petcd.tools.cluster_files.members import directory_of
from petcd.tools.cluster_files.production import ROOT_PASSWORD

_COPIES_DIR = "/run/petcd"
"""Where the commands that `petcd init` prints put a member's directory."""
_LOCK_PATH = "/run/petcd-install.lock"
_APPLY_LOCK_PATH = "/run/petcd-apply.lock"
_LOCK_TIMEOUT_S = 900.0


@contextmanager
def exclusive() -> Iterator[None]:
    """Wait for another installation, which may have outlived its ssh connection."""
    until_s = time.monotonic() + _LOCK_TIMEOUT_S
    with open(_LOCK_PATH, "wb") as file:
        os.fchmod(file.fileno(), host_files.PRIVATE)  # Every reader could hold the lock.
        while not _try_lock(file):
            if time.monotonic() > until_s:
                raise InstallError("another petcd install is running; retry when it has ended")
            time.sleep(0.2)
        shutil.rmtree(RECEIVED_DIR, ignore_errors=True)  # of a run that was killed
        yield


def check_no_rollout() -> None:
    """Raise InstallError while `petcd apply` works on this host's cluster."""
    with suppress(FileNotFoundError), open(_APPLY_LOCK_PATH, "rb") as file:
        if not _try_lock(file):
            raise InstallError("petcd apply is changing this cluster; retry when it has ended")


@contextmanager
def received(archive: bytes) -> Iterator[str]:
    """Yield a private, temporary directory with the files of a tar archive."""
    try:
        for name, content in _unpacked(archive).items():
            host_files.write(os.path.join(RECEIVED_DIR, name), content)
        yield RECEIVED_DIR
    finally:
        shutil.rmtree(RECEIVED_DIR, ignore_errors=True)


@contextmanager
def copied(directory: str) -> Iterator[str]:
    """Yield a member's directory. Delete it afterwards if it is a temporary copy.

    Any other directory may be the original, and only becomes private.
    """
    with suppress(OSError, ValueError):  # The installation reports an unusable directory.
        place = directory_of(read_source(directory).values)
        if os.path.realpath(place) != os.path.realpath(directory):
            with opened_directory(directory) as fd:
                os.fchmod(fd, 0o700)
    try:
        yield directory
    finally:
        if os.path.dirname(directory) == _COPIES_DIR:
            delete_copies()


def copies() -> list[str]:
    """Return the members' directories that were copied to this host for an installation."""
    patterns = (f"{_COPIES_DIR}/*/{name}" for name in (ROOT_PASSWORD, *FILES))
    return sorted({os.path.dirname(path) for pattern in patterns for path in glob.glob(pattern)})


def delete_copies() -> None:
    """Delete the `copies`."""
    for path in copies():
        shutil.rmtree(path, ignore_errors=True)


def _unpacked(archive: bytes) -> dict[str, bytes]:
    files = {}
    try:
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            for entry in tar:
                name = os.path.normpath(entry.name)
                if entry.isfile() and "/" not in name and (file := tar.extractfile(entry)):
                    files[name] = file.read()
    except tarfile.TarError, EOFError:
        raise InstallError(
            "the standard input is not a complete tar archive; pass `tar -C members/NAME -c .`"
        ) from None
    return files


def _try_lock(file: BinaryIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
