"""The build backend (PEP 517) that pip and uv call: setuptools, followed by mypyc if possible.

    PETCD_COMPILE    the wheel
    not set          compiled if this machine can compile, otherwise plain Python with a notice
    1                compiled; the build fails if this machine cannot compile
    profile          as 1, with profile-guided optimization; the releases are built in this way
    0                plain Python

Installers hide the output of a successful build, so a wheel that falls back to plain Python also
contains the reason, which the installed petcd reports (see `fallback`). Editable installations and
source distributions are never compiled.

This module runs without petcd's runtime dependencies.
"""

import os
import shutil
import sys
import sysconfig
import tempfile
import tomllib
import zipfile
from pathlib import Path
from typing import Any

from setuptools import build_meta
from setuptools.build_meta import (
    build_editable,
    build_sdist,
    get_requires_for_build_editable,
    get_requires_for_build_sdist,
    prepare_metadata_for_build_editable,
    prepare_metadata_for_build_wheel,
)

from petcd.tools.compiling import fallback
from petcd.tools.compiling.build import (
    TOOLS,
    VARIABLE,
    WITH_PROFILE,
    CannotCompile,
    check_compiler,
    compile_copy,
    tools_installed,
)
from petcd.tools.compiling.wheel import add_file, description_in_wheel, pack

__all__ = [
    "build_editable",
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_editable",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_editable",
    "prepare_metadata_for_build_wheel",
]

REQUIRED = ("1", WITH_PROFILE)


def get_requires_for_build_wheel(config_settings: dict[str, Any] | None = None) -> list[str]:
    """Returns the build requirements, which include mypy only if the build will compile."""
    requirements: list[str] = build_meta.get_requires_for_build_wheel(config_settings)
    try:
        check_machine()
    except CannotCompile:
        return requirements
    if os.environ.get(VARIABLE) == WITH_PROFILE:  # the training runs petcd
        project = tomllib.loads(Path("pyproject.toml").read_text())["project"]
        requirements = [*requirements, *project["dependencies"]]
    return [*requirements, *TOOLS]


def build_wheel(
    wheel_directory: str,
    config_settings: dict[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Writes a wheel into `wheel_directory` and returns its file name."""
    choice = os.environ.get(VARIABLE)
    with tempfile.TemporaryDirectory(prefix="petcd-build-") as folder:
        wheel = Path(folder, build_meta.build_wheel(folder, config_settings, metadata_directory))
        try:
            if choice != "0":
                wheel = compile_wheel(wheel)
        except (CannotCompile, OSError) as error:
            if choice in REQUIRED:
                raise SystemExit(
                    f"petcd: {VARIABLE}={choice} requires compiling: {error}"
                ) from None
            print(f"petcd: {fallback.NOTICE}: {error}", file=sys.stderr)
            add_file(wheel, fallback.PATH_IN_WHEEL, f"{error}\n".encode())
        os.makedirs(wheel_directory, exist_ok=True)
        shutil.copy(wheel, wheel_directory)
    return wheel.name


def check_machine() -> None:
    """Raises CannotCompile if the build should not try to compile."""
    choice = os.environ.get(VARIABLE, "")
    if choice not in ("", *REQUIRED):
        raise CannotCompile(f"{VARIABLE} was set to {choice!r}; use 1, profile or 0, or unset it")
    is_usual = sys.implementation.name == "cpython" and not sysconfig.get_config_var(
        "Py_GIL_DISABLED"
    )
    if not is_usual and not choice:
        raise CannotCompile("the compiled modules are tested only on CPython with the GIL")
    check_compiler()


def compile_wheel(plain: Path) -> Path:
    """Writes the compiled version of the wheel `plain` next to it. Raises CannotCompile."""
    check_machine()
    if not tools_installed():
        raise CannotCompile(f"the build environment lacks {TOOLS[0]}; install it there")
    source, work = plain.with_name("source"), plain.with_name("work")
    with zipfile.ZipFile(plain) as archive:
        archive.extractall(source)
    work.mkdir()
    compile_copy(source / "petcd", work)
    return pack(work, description_in_wheel(plain), plain.parent)
