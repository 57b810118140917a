"""Builds /usr/lib/petcd, a virtual environment with petcd and its dependencies.

Dependencies are copied from the current environment. Their versions are therefore the tested ones,
and neither building nor installing a package needs a network. Extension modules work with only one
Python version, so the package depends on the version that built it, such as /usr/bin/python3.11.
"""

import configparser
import py_compile
import shutil
import sys
import zipfile
from compileall import compile_dir
from importlib.metadata import Distribution, distribution
from pathlib import Path

from packaging.requirements import Requirement
from packaging.tags import sys_tags
from packaging.utils import parse_wheel_filename

from petcd.tools.compiling.platform_tag import foreign_libraries, needed_glibc

HOME = Path("usr/lib/petcd")
PYTHON = f"python{sys.version_info.major}.{sys.version_info.minor}"
PACKAGES = HOME / "lib" / PYTHON / "site-packages"
NOT_COPIED = {"direct_url.json", "RECORD", "INSTALLER", "REQUESTED"}  # pip's own notes
COMMAND = """#!/{home}/bin/python -I
import sys

from {module} import {function}

sys.exit({function}())
"""


class Unfit(Exception):
    """A wheel that does not work here, as one line for the user."""


def fill(root: Path, wheel: Path) -> None:
    """Makes the environment below `root`. Raises Unfit."""
    if parse_wheel_filename(wheel.name)[3].isdisjoint(sys_tags()):
        raise Unfit(f"{wheel.name} is not compatible with this machine's {PYTHON}")
    packages = root / PACKAGES
    packages.mkdir(parents=True)
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(packages)
    for each in needed_by(distribution("petcd")).values():
        copy(each, packages)
    programs = root / HOME / "bin"
    programs.mkdir()
    (programs / "python").symlink_to(f"/usr/bin/{PYTHON}")
    (root / HOME / "pyvenv.cfg").write_text(
        "home = /usr/bin\ninclude-system-site-packages = false\n"
    )
    write_commands(packages, programs)


def needed_by(package: Distribution) -> dict[str, Distribution]:
    """All packages that it needs, and those that they need."""
    found: dict[str, Distribution] = {}
    for line in package.requires or ():
        wanted = Requirement(line)
        if wanted.marker is None or wanted.marker.evaluate({"extra": ""}):
            found[wanted.name] = distribution(wanted.name)
            found |= needed_by(found[wanted.name])
    return found


def copy(package: Distribution, into: Path) -> None:
    """Its modules, without bytecode and commands."""
    for path in package.files or ():
        if ".." in path.parts or path.suffix == ".pyc" or path.name in NOT_COPIED:
            continue
        (into / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(str(package.locate_file(path)), into / path)


def write_commands(packages: Path, programs: Path) -> None:
    """Those that the wheel names. They read no PYTHON... variables and no modules of users."""
    [listed] = packages.glob("petcd-*.dist-info/entry_points.txt")
    points = configparser.ConfigParser()
    points.read_string(listed.read_text())
    for name, target in points["console_scripts"].items():
        module, _, function = target.partition(":")
        command = programs / name
        command.write_text(COMMAND.format(home=HOME, module=module, function=function))
        command.chmod(0o755)


def compile_bytecode(root: Path) -> None:
    """Users cannot write it when they run the commands, and each start would take a second more."""
    sys.pycache_prefix = None  # ./dev may have set one, and they belong beside the modules
    unchecked = py_compile.PycInvalidationMode.UNCHECKED_HASH
    done = compile_dir(
        root / PACKAGES, quiet=1, stripdir=root, prependdir="/", invalidation_mode=unchecked
    )
    assert done, "a module failed to compile to bytecode"


def system_libraries(root: Path) -> tuple[int, set[str]]:
    """What extension modules need of the system: the 34 of glibc 2.34, and other libraries."""
    there = [path for path in (root / PACKAGES).rglob("*.so*") if path.is_file()]
    contents = [path.read_bytes() for path in there]
    needed = {name.decode() for content in contents for name in foreign_libraries(content)}
    # A wheel that brings a library puts a hash into its name: libcrc32c-7ebc40c5.so.1
    brought = {path.name.partition(".so")[0].partition("-")[0] for path in there}
    foreign = {name for name in needed if name.partition(".so")[0].partition("-")[0] not in brought}
    return max(map(needed_glibc, contents), default=0), foreign
