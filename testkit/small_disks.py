"""Real file systems of a limited size. Only root can mount them."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

KINDS = ("tmpfs", "ext4")
XFS_BYTES_MIN = 300 << 20  # mkfs.xfs rejects a smaller disk.
_FILLER = "other-program"
_BLOCK_BYTES = 4096


class CannotMount(OSError):
    """This user or machine cannot mount the file system."""


def _run(*words: object) -> None:
    try:
        subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True)
    except (subprocess.CalledProcessError, FileNotFoundError) as error:
        reason = getattr(error, "stderr", error)
        if "unknown filesystem type" in str(reason):
            raise CannotMount(f"the kernel lacks this file system: {reason}") from None
        raise CannotMount(f"mounting a small disk needs root on Linux: {reason}") from None


@contextmanager
def small_disk(directory: Path, size_bytes: int, kind: str = "tmpfs") -> Iterator[Path]:
    """Create `directory`, and mount a disk with about `size_bytes` free. Raises CannotMount.

    `kind` is one of KINDS, "xfs" or "btrfs". The last two take about 70 MiB for themselves.
    """
    directory.mkdir()
    if kind == "tmpfs":
        _run("mount", "-t", "tmpfs", "-o", f"size={size_bytes},mode=700", "tmpfs", directory)
    else:
        image = directory.with_suffix(".image")
        _run("truncate", "-s", size_bytes * 103 // 100 + (5 << 20), image)  # with the metadata
        options = ("-b4096", "-m0", "-N3000", "-Jsize=4") if kind == "ext4" else ()
        _run(f"mkfs.{kind}", "-q", *options, image)
        _run("mount", "-o", "loop", image, directory)
        image.unlink()
    try:
        yield directory
    finally:
        _run("umount", "-l", directory)


def fill(disk: Path, left_bytes: int = 0) -> None:
    """Take all but `left_bytes` of the free space, as another program would."""
    with open(disk / _FILLER, "ab") as file:
        # A member may take some of the space first, and the file system needs some for itself.
        part_bytes = shutil.disk_usage(disk).free
        while part_bytes >= _BLOCK_BYTES:
            part_bytes = min(part_bytes, shutil.disk_usage(disk).free - left_bytes)
            try:
                os.posix_fallocate(file.fileno(), file.seek(0, os.SEEK_END), part_bytes)
            except OSError:
                part_bytes //= 2


def release(disk: Path) -> None:
    """Give back what `fill` has taken."""
    (disk / _FILLER).unlink(missing_ok=True)
