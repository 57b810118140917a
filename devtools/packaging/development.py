"""Builds uncompressed .deb packages for tests, without compiling.

The current package holds the petcd that this process imports: the checkout's sources, or the
compiled wheel when the tests run on it.
"""

import fcntl
import shutil
import subprocess
import tempfile
from importlib.metadata import distribution
from pathlib import Path

import petcd
from devtools.environment import LOCK, ROOT, pip
from devtools.packaging import deb, scripts, tree
from devtools.packaging.cache import cached
from devtools.packaging.steps import run
from petcd.tools.compiling.wheel import belongs_in_wheel, description, pack
from testkit.releases import LAST_RELEASE, RELEASES, extract_commit

PREVIOUS_COMMIT = RELEASES[LAST_RELEASE]
DEBIAN_PYTHON = Path("/usr/bin/python3")
DATE = 1_700_000_000
_BUILD_RELEASE = f"""
import pathlib, sys
from devtools.packaging import deb, tree
root, wheel, into = map(pathlib.Path, sys.argv[1:])
deb.build(tree.make(root, wheel), into, {DATE}, "none")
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
    files = sorted(filter(belongs_in_wheel, modules.rglob("*")))

    def build(work: Path, into: Path) -> None:
        wheel = pack(modules.parent, description(distribution("petcd")), work)
        deb.build(tree.make(work / "tree", wheel), into, DATE, "none")

    return _deb_in(cached("current", _inputs(*files), build))


def wheel_deb(wheel: Path) -> Path:
    """Returns the package of a wheel."""

    def build(work: Path, into: Path) -> None:
        deb.build(tree.make(work / "tree", wheel), into, DATE, "none")

    return _deb_in(cached("wheel", _inputs(wheel), build))


def next_deb(package: Path) -> Path:
    """Returns a later version of `package`, with a changed comment in the settings' template."""
    result = package.with_name("next") / package.name
    with package.open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not result.exists():
            with tempfile.TemporaryDirectory(dir=package.parent) as work:
                subprocess.run(["sh", "-ec", _BUILD_NEXT, package, result], cwd=work, check=True)
    return result


def previous_deb() -> Path:
    """Returns the package that the previous release's code builds. Raises releases.MissingCommit.

    That package needs the Python that built it, so this machine needs the hosts' Debian release.
    """

    def build(work: Path, into: Path) -> None:
        paths = ("src", "devtools", "pyproject.toml", LOCK.name, "README.md", "LICENSE", "NOTICE")
        release = shutil.copytree(extract_commit(PREVIOUS_COMMIT, *paths), work / "release")
        variables = {"PETCD_COMPILE": "0", "PIP_CONSTRAINT": (release / LOCK.name).as_uri()}
        arguments = ("--no-deps", f"--wheel-dir={work}", str(release))
        pip(*arguments, verb="wheel", variables=variables, is_locked=False)
        [wheel] = work.glob("*.whl")
        arguments = (f"--target={work / 'site'}", str(wheel), "packaging")
        pip("--no-compile", *arguments, python=DEBIAN_PYTHON, variables=variables, is_locked=False)
        command = (DEBIAN_PYTHON, "-PSc", _BUILD_RELEASE, work / "tree", wheel, into)
        run(*command, variables={"PYTHONPATH": f"{work / 'site'}:{release}"})

    return _deb_in(cached("previous", [PREVIOUS_COMMIT.encode()], build))


def _inputs(*files: Path) -> list[bytes]:
    """Returns everything that the package of `files` depends on."""
    paths = [*files, LOCK, *sorted(ROOT.glob("devtools/packaging/*.py"))]
    return [path.name.encode() + path.read_bytes() for path in paths]


def _deb_in(directory: Path) -> Path:
    [package] = directory.glob("*.deb")
    return package
