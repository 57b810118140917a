"""Builds the directory that all three packages contain: the runtime, petcd and its commands.

bin/        python, and the commands, which find that Python from any location
lib/        the shared libraries, the standard library and site-packages
licenses/   the licenses of the interpreter and the shared libraries
ssl/        links to the system's CAs
"""

import configparser
import shutil
import zipfile
from pathlib import Path

from packaging.tags import sys_tags
from packaging.utils import parse_wheel_filename

from devtools.packaging import runtime
from devtools.packaging.runtime import PYTHON, SITE_PACKAGES
from devtools.packaging.steps import check
from petcd.tools.compiling.platform_tag import needed_glibc

# To sh, the lines up to `exec` are commands. To Python, they are a string. With -I, Python ignores
# the PYTHON variables and the user's modules.
_FIND_PYTHON = f"""#!/bin/sh
''':'
set -- "$(readlink -f -- "$0")" "$@"
if [ ! -d "${{1%/*}}/../{SITE_PACKAGES}/petcd" ]; then
    echo "$0 needs the other files of petcd's archive; link to it instead of copying it" >&2
    exit 127
fi
exec "${{1%/*}}/{PYTHON}" -I "$@"
'''
"""
_PROGRAM = """import sys

from {module} import {function}

sys.exit({function}())
"""


def make(home: Path, wheel: Path) -> None:
    """Creates the directory `home`. Raises Failed and DevError."""
    is_compatible = not parse_wheel_filename(wheel.name)[3].isdisjoint(sys_tags())
    check(is_compatible, f"{wheel.name} is not compatible with this machine's {PYTHON}")
    shutil.copytree(runtime.directory(), home, symlinks=True)
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(home / SITE_PACKAGES)
    runtime.compile_bytecode(home, SITE_PACKAGES / "petcd")
    write_commands(home, home / "bin", _FIND_PYTHON)


def commands(home: Path) -> dict[str, str]:
    """Returns the entry point of each of the wheel's commands, as MODULE:FUNCTION."""
    points = configparser.ConfigParser()
    points.read_string(metadata(home).joinpath("entry_points.txt").read_text())
    return dict(points["console_scripts"])


def write_commands(home: Path, into: Path, header: str) -> None:
    """Writes a script for each command. `header` starts the interpreter."""
    for name, target in commands(home).items():
        module, _, function = target.partition(":")
        (into / name).write_text(header + _PROGRAM.format(module=module, function=function))
        (into / name).chmod(0o755)


def metadata(home: Path) -> Path:
    """Returns petcd's .dist-info directory."""
    [found] = (home / SITE_PACKAGES).glob("petcd-*.dist-info")
    return found


def glibc_minor(home: Path) -> int:
    """Returns the glibc 2.x that the files need. A wheel from a new system can raise it."""
    binaries = [home / "bin" / PYTHON, *filter(Path.is_file, home.rglob("*.so*"))]
    return max(runtime.GLIBC_MINOR, *(needed_glibc(path.read_bytes()) for path in binaries))
