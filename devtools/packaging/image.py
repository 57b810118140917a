"""`./dev image`: builds the Containerfile with Buildah, and tests the image with Podman.

No container registry is needed. The base image stands in for `python:VERSION-slim`: it is a Debian
system from debootstrap with a copy of the running Python, `python` and `pip` in /usr/local/bin, no
C compiler and no bytecode. Both images stay in root's container storage, and a later run reuses
the base.
"""

import argparse
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from devtools.packaging.runtime import PYTHON
from devtools.packaging.steps import Failed, check, run, step
from petcd.version import PETCD_VERSION
from testkit.hosts.image import CommandFailed, debootstrap
from testkit.polling import wait_until

ROOT = Path(__file__).resolve().parents[2]
BASE, IMAGE = f"localhost/petcd-test-base:{PYTHON}", "localhost/petcd-test"
TOOLS = ("buildah", "debootstrap", "podman", "runc")
PODMAN = ("podman", "--runtime=runc")  # unlike crun, runc supports the hybrid cgroup layout
RESTRICTIONS = (
    *("--read-only", "--read-only-tmpfs=false", "--cap-drop=all"),
    *("--security-opt=no-new-privileges", "--network=none", "--memory=1g"),
    # Podman's default limits exceed the hard limits of some machines.
    *("--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096"),
)
PASSWORD = "secret"
ETCDCTL = ("etcdctl", f"--user=root:{PASSWORD}")


def create_base(root: Path) -> None:
    """Create the base image, using the directory `root`."""
    prefix = Path(sys.base_prefix)
    check(prefix != Path("/usr"), "the base image needs a Python from outside /usr/bin")
    # Debian's Python provides the libraries that a Python built from source needs.
    debootstrap(root, "python3-venv", "libpython3-dev", "ca-certificates")
    copy = root / prefix.relative_to("/")
    copy.mkdir(parents=True, exist_ok=True)
    run("cp", "--archive", "--remove-destination", f"{prefix}/.", str(copy))
    run("chroot", str(root), "/sbin/ldconfig")
    for parent in prefix.parents:  # The prefix may be in root's home directory.
        run("chmod", "a+rx", str(root / parent.relative_to("/")))
    if prefix != Path("/usr/local"):
        run("chroot", str(root), f"{prefix}/bin/{PYTHON}", "-m", "venv", "/usr/local")
    for path in [*root.glob("**/__pycache__/*.pyc"), *root.glob("var/cache/apt/archives/*.deb")]:
        path.unlink()
    container = run("buildah", "from", "scratch")
    try:
        run("buildah", "add", container, str(root), "/")
        run("buildah", "config", "--env=PATH=/usr/local/bin:/usr/sbin:/usr/bin", container)
        run("buildah", "commit", container, BASE)
    finally:
        run("buildah", "rm", container)


def build(*, compiled: bool) -> None:
    """Build the image. During the build, pip trusts the same CAs as this machine."""
    options = ["--isolation=chroot", "--pull-never", "--layers", f"--build-arg=BASE={BASE}"]
    if not compiled:
        options.append("--build-arg=PETCD_COMPILE=0")
    if bundle := ssl.get_default_verify_paths().cafile:
        options.append(f"--volume={bundle}:/etc/ssl/certs/ca-certificates.crt:ro")
    run("buildah", "build", *options, f"--tag={IMAGE}", str(ROOT))


def succeeds(*command: str) -> bool:
    """Run a command, and return whether its exit code is 0."""
    return not subprocess.run(command, capture_output=True, check=False).returncode


@contextmanager
def member(volume: str) -> Iterator[tuple[str, ...]]:
    """Run the image's default command. Yield the words that execute a program in the container."""
    options = [f"--volume={volume}:/var/lib/etcd", f"--env=ETCD_ROOT_PASSWORD={PASSWORD}"]
    options += ["--env=ETCD_BACKUP_DIR=backup", "--env=ETCD_BACKUP_HOOK=sh -c 'touch hook-ran'"]
    container = run(*PODMAN, "create", *RESTRICTIONS, *options, IMAGE)
    inside = (*PODMAN, "exec", container)
    try:
        run(*PODMAN, "start", container)
        wait_until(lambda: succeeds(*inside, *ETCDCTL, "endpoint", "health"), "a healthy member")
        yield inside
        run(*PODMAN, "stop", "--time=30", container)
        code = run(*PODMAN, "wait", container)
        check(code in ("0", "143"), f"the member exited with code {code} after SIGTERM")
    except Exception:
        subprocess.run([*PODMAN, "logs", "--tail=20", container], check=False)
        raise
    finally:
        run(*PODMAN, "rm", "--force", container)


def try_image(volume: str, *, compiled: bool) -> None:
    """Check the image's contents, and that a second container serves the first one's data."""
    with member(volume) as inside:
        check(run(*inside, "stat", "-c", "%u:%g", "/proc/1") == "999:999", "the user is not 999")
        check(not succeeds(*inside, "touch", "/tmp/file"), "the root filesystem is writable")
        check(not succeeds(*inside, "gcc", "--version"), "the image contains a C compiler")
        library = run(*inside, "find", "/usr/local/lib", "-path", "*/petcd/*.so")
        check(bool(library) == compiled, f"wrong build: {run(*inside, 'petcd', 'version')}")
        check(not succeeds(*inside, "etcdctl", "get", "key"), "an anonymous request was served")
        run(*inside, *ETCDCTL, "put", "key", "value")
        wait_until(lambda: succeeds(*inside, "test", "-e", "hook-ran"), "the backup hook")
        run(*inside, *ETCDCTL, "defrag")
        run(*inside, *ETCDCTL, "snapshot", "save", "snapshot.db")
        run(*inside, "etcdutl", "snapshot", "restore", "snapshot.db", "--data-dir=restored")
    with member(volume) as inside:
        check(run(*inside, *ETCDCTL, "get", "key") == "key\nvalue", "the volume lost its data")


def main() -> None:
    """Build and test the image. Raises Failed."""
    parser = argparse.ArgumentParser(prog="./dev image", description=__doc__)
    parser.add_argument("--pure", action="store_true", help="do not compile petcd")
    parser.add_argument("--archive", help="save the image to this file, instead of testing it")
    options = parser.parse_args()
    compiled = not options.pure
    missing = " ".join(tool for tool in TOOLS if not shutil.which(tool))
    check(not missing, f"required tools are missing; on Debian, run: apt-get install {missing}")
    check(not os.geteuid(), "image requires root, because it bootstraps a Debian system")
    if not succeeds("buildah", "inspect", "--type=image", BASE):
        with step(f"creating {BASE} (some minutes)"), tempfile.TemporaryDirectory() as directory:
            create_base(Path(directory, "debian"))
    with step(f"building {IMAGE} (some minutes)"):
        build(compiled=compiled)
    if options.archive:
        run("buildah", "push", IMAGE, f"docker-archive:{options.archive}:petcd:{PETCD_VERSION}")
        return
    volume = run(*PODMAN, "volume", "create")
    try:
        with step("running a member as non-root on a read-only root filesystem"):
            try_image(volume, compiled=compiled)
    finally:
        run(*PODMAN, "volume", "rm", volume)


if __name__ == "__main__":
    try:
        main()
    except (Failed, CommandFailed) as error:
        sys.exit(f"dev: {error}")
