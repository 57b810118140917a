"""`./dev package`: builds the .tar.gz, the .deb and the .rpm of a wheel, and can test them."""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

from devtools.output import DevError
from devtools.packaging import archive, deb, rpm, tree, trial
from devtools.packaging.steps import Failed, check, run, step
from testkit.hosts.image import CommandFailed, machine_obstacle, missing_tools

ROOT = Path(__file__).resolve().parents[2]
TOOLS = {"dpkg-deb": "dpkg", "rpmbuild": "rpm", "strip": "binutils"}
TOOLS_TO_TRY = {"debootstrap": "debootstrap"}


def main() -> None:
    """Raises Failed, DevError and CommandFailed."""
    parser = argparse.ArgumentParser(prog="./dev package", description=__doc__)
    parser.add_argument(
        "wheel",
        type=Path,
        nargs="?",
        help="wheel to package; if omitted, only checks for the required tools",
    )
    parser.add_argument(
        "--try",
        dest="tried",
        action="store_true",
        help="test the packages on fresh Debian hosts (requires root)",
    )
    arguments = parser.parse_args()
    check_tools(arguments.tried)
    if arguments.wheel is None:
        return
    into = ROOT / "dist"
    into.mkdir(exist_ok=True)
    date = date_of_sources()
    with tempfile.TemporaryDirectory(prefix="petcd-package-") as name:
        folder = Path(name)
        with step("collecting the package contents"):
            contents = tree.make(folder / "tree", arguments.wheel)
        with step("building the .tar.gz"):
            for_any = archive.build(contents, into, date)
        with step("building the .deb"):
            for_debian = deb.build(contents, into, date)
        with step("building the .rpm"):
            for_red_hat = rpm.build(contents, into, date)
        if arguments.tried:
            trial.try_packages(for_any, for_debian, for_red_hat, folder)
    print(for_any, for_debian, for_red_hat, sep="\n")


def check_tools(tried: bool) -> None:
    """Raises Failed before any work is done."""
    check(sys.platform == "linux", "the packages can be built only on Linux")
    needed = {**TOOLS, **(TOOLS_TO_TRY if tried else {})}
    missing = sorted({package for tool, package in needed.items() if shutil.which(tool) is None})
    if missing:
        raise Failed(
            f"required tools are missing; on Debian, run: apt-get install {' '.join(missing)}"
        )
    check(bool(shutil.which("micromamba")), "install micromamba, which downloads Python")
    if tried and (obstacle := machine_obstacle() or missing_tools()):
        raise Failed(f"--try cannot run: {obstacle}")


def date_of_sources() -> int:
    """The date of all files in the packages, in seconds: SOURCE_DATE_EPOCH or the last commit's."""
    command = ["git", "-C", str(ROOT), "log", "-1", "--format=%ct"]
    told = os.environ.get("SOURCE_DATE_EPOCH")
    return int(told or run(*command))


if __name__ == "__main__":
    try:
        main()
    except (Failed, DevError, CommandFailed) as error:
        sys.exit(f"dev: {error}")
