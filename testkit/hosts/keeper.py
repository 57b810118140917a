"""Runs a set of hosts, and removes their processes and cgroups when they or their owner end.

The keeper has its own session, so it survives a SIGKILL of the owner's process group. If the keeper
is killed too, the kernel kills the hosts, and the next keeper removes their empty cgroups. A keeper
holds a lock on its cgroup's directory, which tells abandoned cgroups from those in use.

Arguments: the owner's process ID, or 0 for none, and then NAME=ADDRESS for each host.
"""

import contextlib
import fcntl
import os
import select
import subprocess
import sys
import tempfile
from pathlib import Path

from testkit.hosts.image import own_cgroup
from testkit.polling import wait_until
from testkit.slow_syncs import open_pidfd

BOOT = Path(__file__).with_name("boot.sh")
PREFIX = "petcd-hosts."


def lock(directory: Path, flags: int = 0) -> int:
    """Locks a directory until the returned descriptor is closed."""
    descriptor = os.open(directory, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX | flags)
    return descriptor


def remove(cgroup: Path) -> None:
    """Kills all processes of a cgroup, and removes the cgroup with its descendants."""
    (cgroup / "cgroup.kill").write_text("1")
    wait_until(lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
    for directory, _, _ in os.walk(cgroup, topdown=False):
        os.rmdir(directory)


def create_cgroup() -> Path:
    """Returns a new locked cgroup, and removes the abandoned cgroups next to it."""
    parent = own_cgroup()
    assert parent is not None
    guard = lock(parent)
    for other in parent.glob(f"{PREFIX}*"):
        with contextlib.suppress(OSError):
            if "populated 0" in (other / "cgroup.events").read_text():
                lock(other, fcntl.LOCK_NB)
                remove(other)
    cgroup = Path(tempfile.mkdtemp(prefix=PREFIX, dir=parent))
    cgroup.chmod(0o755)
    lock(cgroup)
    os.close(guard)
    return cgroup


def main(owner: int, hosts: list[str]) -> None:
    exits = [open_pidfd(owner)] if owner else []
    cgroup = create_cgroup()
    try:
        Path("cgroup.new").write_text(str(cgroup))
        Path("cgroup.new").rename("cgroup")
        unshare = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child")
        command = ["setpriv", "--pdeathsig=KILL", *unshare, "bash", str(BOOT), "network", *hosts]
        with subprocess.Popen(command) as network:
            select.select([*exits, open_pidfd(network.pid)], [], [])
            network.kill()
    finally:
        remove(cgroup)
        Path("cgroup").unlink(missing_ok=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
