"""Starts and stops a set of hosts. Their state is in one directory:

base      a link to the image
cgroup    the path of the cgroup that contains all hosts, while they run
hosts     their /etc/hosts
layer     a link to files that every host has in addition to the image, if any
log       the output of the keeper and of boot.sh
shared/   what every host sees at /mnt
NAME/     the files that one host has changed, and its volumes
"""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from testkit.hosts.host import Host
from testkit.hosts.image import CommandFailed, base_image
from testkit.polling import wait_until

ROOT = Path(__file__).resolve().parents[2]
OPERATOR = "operator"


def up(
    directory: Path, count: int, *, operator: bool, owner: int, layer: Path | None = None
) -> subprocess.Popen[bytes]:
    """Starts the hosts h1 to h`count` in a new directory, and returns their keeper process.

    Args:
        directory: Where the hosts keep their files.
        count: The number of hosts, not counting the operator's.
        operator: Whether to also start the operator's machine.
        owner: The ID of a process whose exit ends the hosts. With 0, only `down` ends them.
        layer: A result of `image.package_layer`, for hosts that start with a package installed.
    """
    addresses = {f"h{n}": f"10.0.0.{n}" for n in range(1, count + 1)}
    addresses |= {OPERATOR: "10.0.0.250"} if operator else {}
    directory.mkdir(mode=0o700, parents=True)
    (directory / "base").symlink_to(base_image())
    if layer:
        (directory / "layer").symlink_to(layer)
    for name in ("shared", *addresses):
        (directory / name).mkdir()
    (directory / "shared").chmod(0o755)
    lines = [f"{address} {name}\n" for name, address in addresses.items()]
    (directory / "hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))
    arguments = [str(owner), *(f"{name}={address}" for name, address in addresses.items())]
    with (directory / "log").open("wb") as log:
        keeper = subprocess.Popen(
            [sys.executable, "-m", "testkit.hosts.keeper", *arguments],
            cwd=directory,
            env={"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            umask=0o022,
        )
    wait_until(lambda: (directory / "cgroup").exists() or keeper.poll() is not None)
    if keeper.poll() is not None:
        raise CommandFailed(f"the hosts did not start: {(directory / 'log').read_text()}")
    return keeper


def is_up(directory: Path) -> bool:
    """Returns whether hosts run in `directory`."""
    try:
        cgroup = Path((directory / "cgroup").read_text())
        return "populated 1" in (cgroup / "cgroup.events").read_text()
    except OSError:
        return False


def connect(directory: Path) -> dict[str, Host]:
    """Returns the hosts that `up` started in `directory`, by name."""
    rows = [line.split() for line in (directory / "hosts").read_text().splitlines()[1:]]
    return {name: Host(directory / name, address) for address, name in rows}


def down(directory: Path) -> None:
    """Kills the hosts in `directory`, and waits until their cgroups are gone."""
    if is_up(directory):
        Path((directory / "cgroup").read_text(), "cgroup.kill").write_text("1")
        wait_until(lambda: not (directory / "cgroup").exists(), (directory / "log").read_text)


@contextlib.contextmanager
def running_hosts(
    directory: Path, count: int, *, operator: bool = False, layer: Path | None = None
) -> Iterator[dict[str, Host]]:
    """Boots `count` hosts below `directory`. They also end if this process is killed."""
    directory /= "hosts"
    keeper = up(directory, count, operator=operator, owner=os.getpid(), layer=layer)
    try:
        hosts = connect(directory)
        for host in hosts.values():
            host.wait_for_boot()
        yield hosts
    finally:
        down(directory)
        keeper.wait(timeout=90)
