"""Tests both packages in a fresh Debian system: `./dev package --try`, run as root.

    installation  replaces Debian's etcd without a network, and does not enable the service
    etcd's data   petcd rejects the data directory until a take-over is requested
    upgrade       keeps modified configuration; removal and purge keep the data
    the .rpm      serves the same data when unpacked in that system

The system has no systemd. Members are started as the unit would start them, with the configuration
in /etc/etcd.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from package.environment import PYTHON
from package.steps import Failed, check, step
from testkit.hosts.image import ENVIRONMENT, RELEASES, debootstrap
from testkit.ports import free_ports

OTHERS_DATA = "/var/lib/etcd/default"  # as in the unit of Debian's etcd
READY = "ready to serve"


class Debian:
    """A Debian in a folder, whose programs are run by chroot."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.settings = root / "etc/etcd/etcd.conf"
        self.client, self.peer = (f"127.0.0.1:{port}" for port in free_ports(2))

    def make(self) -> None:
        """Raises Failed."""
        debootstrap(self.root, RELEASES[PYTHON], PYTHON)
        policy = self.root / "usr/sbin/policy-rc.d"  # no package starts a service in a chroot
        policy.write_text("#!/bin/sh\nexit 101\n")
        policy.chmod(0o755)

    def run(self, *words: str) -> str:
        """What it printed. Raises Failed."""
        return _run("chroot", str(self.root), *words)

    def install(self, package: Path) -> str:
        """By apt, which takes away what is in its way, and without a network."""
        shutil.copy(package, self.root / package.name)
        apt = ["apt-get", "-qq", "-y", "--reinstall", "install", f"/{package.name}"]
        return _run("unshare", "--net", "chroot", str(self.root), *apt)

    @contextmanager
    def member(self, *command: str) -> Iterator[str]:
        """Runs a member as the user etcd, until it serves or ends; gives what it logged."""
        words = ["chroot", "--userspec=etcd:etcd", str(self.root), *command]
        with subprocess.Popen(words, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as member:
            assert member.stderr is not None
            log = ""
            while READY not in log and (line := member.stderr.readline()):
                log += line
            try:
                yield log
            finally:
                member.terminate()
                member.communicate()

    def unit_command(self) -> tuple[str, ...]:
        """Return the unit's command. Like systemd, this method reads the settings as root."""
        return "sh", "-ac", f'{self.settings.read_text()}\nexec /usr/bin/etcd "$@"', "etcd"

    def etcdctl(self, *words: str) -> str:
        """What API 3 answers."""
        variables = ["env", "ETCDCTL_API=3", f"ETCDCTL_ENDPOINTS={self.client}"]
        return self.run(*variables, "etcdctl", *words)

    def serves_what_was_written(self, *flags: str) -> None:
        """Raises Failed."""
        with self.member(*self.unit_command(), *flags) as log:
            if READY not in log:
                raise Failed(f"the member did not become ready: {log}")
            check(self.etcdctl("get", "kept") == "kept\nhere\n", "the data has changed")


def _run(*command: str) -> str:
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    if done.returncode:
        said = (done.stderr or done.stdout).strip().rpartition("\n")[2]
        raise Failed(f"{' '.join(command)}: {said}")
    return done.stdout


def run(deb: Path, rpm: Path, folder: Path) -> None:
    """Tries both. Raises Failed."""
    debian = Debian(folder / "debian")
    with step(f"making a Debian {RELEASES[PYTHON]}, some minutes"):
        debian.make()
    with step("writing a key with Debian's etcd"):
        write_with_another_etcd(debian)
    with step("replacing Debian's etcd with petcd"):
        install_in_its_place(debian, deb)
    with step("taking over etcd's data directory on request"):
        with debian.member(*debian.unit_command()) as log:
            check(
                "--take-over" in log and READY not in log,
                "petcd started on etcd's data without a take-over",
            )
        debian.serves_what_was_written("--take-over")
    with step("upgrading, removing and reinstalling"):
        settings = debian.settings.read_text()
        debian.install(deb)
        debian.serves_what_was_written()
        debian.run("dpkg", "--remove", "petcd")
        check(not (debian.root / "usr/lib/petcd").exists(), "removal leaves /usr/lib/petcd")
        debian.install(deb)
        check(debian.settings.read_text() == settings, "the configuration was changed")
        debian.serves_what_was_written()
    with step("purging the .deb and running the contents of the .rpm"):
        debian.run("dpkg", "--purge", "petcd")
        check(not debian.settings.exists(), "the purge did not remove the configuration")
        unpack_rpm(debian, rpm)
        debian.settings.write_text(settings)
        debian.serves_what_was_written()


def write_with_another_etcd(debian: Debian) -> None:
    """The release's own, with the data where its unit has them."""
    debian.run("apt-get", "-qq", "-y", "install", "etcd-server", "etcd-client")
    flags = ["--name=host", f"--data-dir={OTHERS_DATA}"]
    flags.append(f"--initial-cluster=host=http://{debian.peer}")
    for side, address in (("client", debian.client), ("peer", debian.peer)):
        flags.append(f"--listen-{side}-urls=http://{address}")
    flags.append(f"--advertise-client-urls=http://{debian.client}")
    flags.append(f"--initial-advertise-peer-urls=http://{debian.peer}")
    with debian.member("etcd", *flags) as log:
        check(READY in log, f"Debian's etcd did not become ready: {log}")
        debian.etcdctl("put", "kept", "here")


def install_in_its_place(debian: Debian, deb: Path) -> None:
    """Then changes its settings, as an administrator would."""
    said = debian.install(deb)
    check(
        "do not purge the package etcd-server" in said,
        "the installation did not warn about purging etcd-server",
    )
    at_boot = debian.root / "etc/systemd/system/multi-user.target.wants/etcd.service"
    check(not at_boot.is_symlink(), "petcd would start at the next boot")
    text = debian.settings.read_text()
    text = text.replace("localhost:2379", debian.client).replace("localhost:2380", debian.peer)
    debian.settings.write_text(text)


def unpack_rpm(debian: Debian, rpm: Path) -> None:
    """As it would lie on a system with rpm."""
    _run("rpm2archive", str(rpm))
    _run("tar", "-xzf", f"{rpm}.tgz", "-C", str(debian.root), "--keep-directory-symlink")
    Path(f"{rpm}.tgz").unlink()
