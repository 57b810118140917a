"""Real file systems of a limited size. Only root can mount them."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

KINDS = ("tmpfs", "ext4")
_FILLER = "other-program"


class CannotMount(OSError):
    """This user or machine cannot mount the file system."""


def _run(*words: object) -> None:
    try:
        subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True)
    except (subprocess.CalledProcessError, FileNotFoundError) as error:
        reason = getattr(error, "stderr", error)
        raise CannotMount(f"mounting a small disk needs root on Linux: {reason}") from None


@contextmanager
def small_disk(directory: Path, size_bytes: int, kind: str = "tmpfs") -> Iterator[Path]:
    """Create `directory`, and mount a disk with about `size_bytes` free. Raises CannotMount."""
    directory.mkdir()
    if kind == "tmpfs":
        _run("mount", "-t", "tmpfs", "-o", f"size={size_bytes},mode=700", "tmpfs", directory)
    else:
        image = directory.with_suffix(".image")
        _run("truncate", "-s", size_bytes * 103 // 100 + (5 << 20), image)  # with the metadata
        _run("mkfs.ext4", "-q", "-b4096", "-m0", "-N3000", "-Jsize=4", image)
        _run("mount", "-o", "loop", image, directory)
        image.unlink()
    try:
        yield directory
    finally:
        _run("umount", "-l", directory)


def fill(disk: Path, left_bytes: int = 0) -> None:
    """Take all but `left_bytes` of the free space, as another program would."""
    with open(disk / _FILLER, "ab") as file:
        for _ in range(10):  # A member may take some of the space first.
            with suppress(OSError):
                size_bytes = shutil.disk_usage(disk).free - left_bytes
                if size_bytes > 0:
                    os.posix_fallocate(file.fileno(), file.seek(0, os.SEEK_END), size_bytes)
                return


def release(disk: Path) -> None:
    """Give back what `fill` has taken."""
    (disk / _FILLER).unlink(missing_ok=True)
