"""Packs a compiled copy of petcd into a wheel, which pip installs over the pure-Python package.

Installing through pip makes pip track the compiled modules. A later upgrade or uninstall therefore
removes them, so stale compiled modules never remain next to the sources of another petcd version.
"""

import base64
import hashlib
import json
import os
import sys
import zipfile
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from importlib.util import find_spec
from pathlib import Path

from petcd.tools.compiling.build import CannotCompile, pip_install
from petcd.tools.compiling.platform_tag import platform_tag

# Metadata files that are not copied into the compiled wheel, because pip writes them during
# installation or because the compiled wheel needs its own version of the file.
NOT_COPIED = {"RECORD", "INSTALLER", "REQUESTED", "WHEEL", "direct_url.json"}


def installed() -> Distribution:
    """Returns the installed petcd distribution. Raises CannotCompile if pip cannot replace it."""
    try:
        found = distribution("petcd")
    except PackageNotFoundError:
        raise CannotCompile(
            "petcd was not installed with pip; use --into DIR to create a compiled copy"
        ) from None
    origin = json.loads(found.read_text("direct_url.json") or "{}")
    if origin.get("dir_info", {}).get("editable"):
        raise CannotCompile("petcd is running from a checkout; run ./dev compile there")
    place = str(found.locate_file("petcd"))
    if not os.access(place, os.W_OK):
        raise CannotCompile(f"cannot write to {place}; run this as the user who installed petcd")
    if find_spec("pip") is None:
        raise CannotCompile("pip is not installed; run python -m ensurepip to install it")
    return found


def description(origin: Distribution) -> dict[str, bytes]:
    """Returns the metadata files of an installed distribution, keyed by their paths in a wheel."""
    return {
        path.as_posix(): Path(str(origin.locate_file(path))).read_bytes()
        for path in origin.files or ()
        if path.parts[0].endswith(".dist-info") and path.name not in NOT_COPIED
    }


def description_in_wheel(wheel: Path) -> dict[str, bytes]:
    """Returns the metadata files of a wheel, keyed by their paths in the wheel."""
    with zipfile.ZipFile(wheel) as archive:
        return {
            name: archive.read(name)
            for name in archive.namelist()
            if ".dist-info/" in name and name.rpartition("/")[2] not in NOT_COPIED
        }


def pack(tree: Path, described: dict[str, bytes], folder: Path) -> Path:
    """Writes a wheel into `folder`, from the modules in `tree` and the metadata files in
    `described`."""
    info = next(iter(described)).partition("/")[0]
    tag = f"{python_tag()}-{platform_tag(list(tree.rglob('*.so')))}"
    kind = f"Wheel-Version: 1.0\nGenerator: petcd\nRoot-Is-Purelib: false\nTag: {tag}\n"
    modules = (path for pattern in ("petcd/**/*", "*__mypyc.*") for path in tree.glob(pattern))
    files = {
        **{
            path.relative_to(tree).as_posix(): path.read_bytes()
            for path in modules
            if belongs_in_wheel(path)
        },
        **described,
        f"{info}/WHEEL": kind.encode(),
    }
    wheel = folder / f"{info.removesuffix('.dist-info')}-{tag}.whl"
    write_wheel(wheel, files, f"{info}/RECORD")
    return wheel


def add_file(wheel: Path, path: str, data: bytes) -> None:
    """Rewrites `wheel` with one more file."""
    with zipfile.ZipFile(wheel) as archive:
        files = {path: data} | {name: archive.read(name) for name in archive.namelist()}
    [record_name] = (name for name in files if name.endswith(".dist-info/RECORD"))
    del files[record_name]
    write_wheel(wheel, files, record_name)


def write_wheel(wheel: Path, files: dict[str, bytes], record_name: str) -> None:
    """Writes the archive `wheel` with `files`, followed by their RECORD file."""
    with zipfile.ZipFile(wheel, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, data in files.items():
            archive.writestr(name, data)
        archive.writestr(record_name, record(files, record_name))


def belongs_in_wheel(path: Path) -> bool:
    """Returns whether `path` belongs in the wheel. pip regenerates bytecode on installation."""
    return path.is_file() and path.suffix != ".pyc"


def record(files: dict[str, bytes], own_name: str) -> str:
    """Returns the wheel's RECORD file, which lists every file with its hash.

    `own_name` is the path of the RECORD file in the wheel.
    """
    lines = []
    for name, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        lines.append(f"{name},sha256={digest},{len(data)}\n")
    return "".join([*lines, f"{own_name},,\n"])


def python_tag() -> str:
    """Returns the Python and ABI tags of this interpreter, such as `cp311-cp311`."""
    python = f"cp{sys.version_info.major}{sys.version_info.minor}"
    return f"{python}-{python}{sys.abiflags}"


def install(wheel: Path) -> None:
    """Replaces the installed petcd with `wheel`. Raises CannotCompile."""
    pip_install("--no-deps", "--force-reinstall", str(wheel))


def main(plain: str, tree: str) -> None:
    """Writes a wheel of the compiled copy in `tree` next to the pure-Python wheel `plain`."""
    print(pack(Path(tree), description_in_wheel(Path(plain)), Path(plain).parent))


if __name__ == "__main__":
    main(*sys.argv[1:])
