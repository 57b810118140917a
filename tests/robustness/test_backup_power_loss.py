"""A backup on the member's disk keeps its synced segments if the file system loses its journal."""

import asyncio
import fcntl
import os
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

import petcd
from petcd.storage.backup.catalog import read_catalog
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.verification import verify
from testkit.polling import wait_until
from testkit.servers import Server
from testkit.small_disks import CannotMount, small_disk

# Linux's EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, which XFS also implements.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, struct.pack("I", 2)


def cut_power(disk: Path, member: Server) -> None:
    """Discard all that the file system has not written yet, and mount it again."""
    assert disk.is_mount()
    source = ["findmnt", "-no", "SOURCE", str(disk)]
    device = subprocess.run(source, check=True, capture_output=True, text=True).stdout.strip()
    with open(device, "rb"):  # keeps the loop device
        fd = os.open(disk, os.O_RDONLY)
        fcntl.ioctl(fd, SHUTDOWN, WITHOUT_FLUSH)
        os.close(fd)
        member.kill()
        subprocess.run(["umount", disk], check=True)
        subprocess.run(["mount", device, disk], check=True)


@pytest.mark.timeout(400)
@pytest.mark.parametrize("kind", ["ext4", "xfs"])
def test_no_finished_segment_is_lost(tmp_path: Path, kind: str) -> None:
    with ThreadPoolExecutor(1) as thread:
        thread.submit(survive_power_cuts, tmp_path, kind).result()


def survive_power_cuts(tmp_path: Path, kind: str) -> None:
    """Gives the calling thread its own mounts.

    A namespace that another test creates would otherwise copy the disk's mount, and keep the file
    system shut down after `umount`.
    """
    with ExitStack() as stack:
        try:
            if sys.platform == "linux" and os.geteuid() == 0:  # otherwise `small_disk` fails
                os.unshare(os.CLONE_NEWNS)
                subprocess.run(["mount", "--make-rprivate", "/"], check=True)
            disk = stack.enter_context(small_disk(tmp_path / "disk", 2 << 30, kind))
        except CannotMount as error:
            pytest.skip(str(error))
        backup, undone = str(disk / "backup"), 0
        member = stack.enter_context(closing(Server("petcd", f"--backup-dir={backup}")))
        member.flags += (f"--data-dir={disk}/data",)

        def last_named() -> int:
            timelines = read_catalog(backup) if os.path.exists(backup) else []
            return max((last.revision for one in timelines for _, last in one.ranges()), default=0)

        for _ in range(3):
            asyncio.run(member.start())
            with petcd.Client(f"127.0.0.1:{member.port}", timeout=60) as client:
                for _ in range(16):
                    revision = client.put("key", "x" * 500).revision
                    time.sleep(0.25)
            wait_until(lambda last=revision: last_named() == last, member.log, timeout_s=60)
            cut_power(disk, member)
            undone += last_named() < revision
            with open_state(backup, Target(), None) as state:
                assert state.revision == revision
            report = verify(backup, None)
            assert not report.problems and not report.warnings
        print(f"{undone} of 3 power failures have undone a rename")
