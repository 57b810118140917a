"""Builds uncompressed .deb packages for tests, without compiling and without a network.

The current package holds the petcd that this process imports: the checkout's sources, or the
compiled wheel when the tests run on it.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from importlib.metadata import distribution
from pathlib import Path

import petcd
from devtools.packaging import deb, scripts, tree
from devtools.packaging.environment import PYTHON
from petcd.tools.compiling.wheel import description, pack
from petcd.version import PETCD_VERSION
from testkit.releases import extract_commit

ROOT = Path(__file__).resolve().parents[2]
CACHE = ROOT / ".cache" / "packages"
DATE = 1_700_000_000
_BUILD_RELEASE = f"""
import pathlib, sys
from {{module}} import deb, tree
root, wheel, into = map(pathlib.Path, sys.argv[1:])
deb.build(tree.make(root, wheel, bytecode=False), into, {DATE}, "none")
"""
_BUILD_NEXT = f"""
dpkg-deb --raw-extract "$0" root
sed -i '/^Version:/s/$/+1/' root/DEBIAN/control
echo '# A new comment.' >> root{scripts.TEMPLATE_FILE}
dpkg-deb --root-owner-group -Znone --build root next.deb > /dev/null
mkdir -p "${{1%/*}}"; mv next.deb "$1"
"""


def current_deb() -> Path:
    """Returns the package of the imported petcd. It is cached until a source file changes."""
    modules = Path(petcd.__file__).parent
    digest = hashlib.sha256()
    for path in sorted([*modules.rglob("*"), *ROOT.glob("devtools/packaging/*")]):
        if path.is_file() and path.suffix != ".pyc":
            digest.update(path.name.encode() + path.read_bytes())

    def build(work: Path, into: Path) -> None:
        wheel = pack(modules.parent, description(distribution("petcd")), work)
        deb.build(tree.make(work / "tree", wheel), into, DATE, "none")

    return _cached("current", digest.hexdigest()[:16], build)


def wheel_deb(wheel: Path) -> Path:
    """Returns the package of a wheel."""

    def build(work: Path, into: Path) -> None:
        deb.build(tree.make(work / "tree", wheel), into, DATE, "none")

    return _cached("wheel", hashlib.sha256(wheel.read_bytes()).hexdigest()[:16], build)


def next_deb(package: Path) -> Path:
    """Returns a later version of `package`, with a changed comment in the settings' template."""
    result = package.with_name("next") / package.name
    with package.open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not result.exists():
            with tempfile.TemporaryDirectory(dir=package.parent) as work:
                subprocess.run(["sh", "-ec", _BUILD_NEXT, package, result], cwd=work, check=True)
    return result


def released_deb(version: str, commit: str) -> Path:
    """Returns the package that a release's own code builds. Raises releases.MissingCommit."""

    def build(work: Path, into: Path) -> None:
        # Releases up to 0.4.0 have their packaging code in `package/`.
        is_old = tuple(map(int, version.split("."))) <= (0, 4, 0)
        release = extract_commit(commit, "src", "package" if is_old else "devtools")
        program = _BUILD_RELEASE.format(module="package" if is_old else "devtools.packaging")
        metadata = {
            path.replace(PETCD_VERSION, version): text.replace(
                f"Version: {PETCD_VERSION}".encode(), f"Version: {version}".encode()
            )
            for path, text in description(distribution("petcd")).items()
        }
        paths = [work / "tree", pack(release / "src", metadata, work), into]
        env = {**os.environ, "PYTHONPATH": f"{release / 'src'}{os.pathsep}{release}"}
        subprocess.run([sys.executable, "-Pc", program, *paths], env=env, check=True)

    return _cached(version, commit, build)


def _cached(kind: str, stamp: str, build: Callable[[Path, Path], None]) -> Path:
    """Calls `build(work, into)` unless a package has this stamp. Keeps one package of each kind."""
    directory = CACHE / f"{kind}-{stamp}-{PYTHON}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{kind}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            for outdated in CACHE.glob(f"{kind}-*"):
                shutil.rmtree(outdated)
            with tempfile.TemporaryDirectory(dir=CACHE) as work:
                into = Path(work, "result")
                into.mkdir()
                build(Path(work), into)
                into.rename(directory)
    [package] = directory.glob("*.deb")
    return package
