"""`./dev package`: builds a .deb and an .rpm from a wheel, and optionally tests them."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from devtools.packaging import deb, rpm, tree, trial
from devtools.packaging.environment import Unfit
from devtools.packaging.steps import Failed, step
from testkit.hosts.image import CommandFailed, machine_obstacle, missing_tools

ROOT = Path(__file__).resolve().parents[2]
TOOLS = {"dpkg-deb": "dpkg", "rpmbuild": "rpm"}
TOOLS_TO_TRY = {"debootstrap": "debootstrap", "rpm2archive": "rpm"}


def main() -> None:
    """Raises Failed, Unfit, or what a tool raises that fails."""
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
        help="test the packages on a fresh Debian host (requires root)",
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
        with step("building the .deb"):
            for_debian = deb.build(contents, into, date)
        with step("building the .rpm"):
            for_red_hat = rpm.build(contents, into, date)
        if arguments.tried:
            trial.run(for_debian, for_red_hat, folder)
    print(for_debian, for_red_hat, sep="\n")


def check_tools(tried: bool) -> None:
    """Raises Failed before any work is done."""
    needed = {**TOOLS, **(TOOLS_TO_TRY if tried else {})}
    missing = sorted({package for tool, package in needed.items() if shutil.which(tool) is None})
    if missing:
        raise Failed(
            f"required tools are missing; on Debian, run: apt-get install {' '.join(missing)}"
        )
    if tried and (obstacle := machine_obstacle() or missing_tools()):
        raise Failed(f"--try cannot run: {obstacle}")


def date_of_sources() -> int:
    """The date of all files in the packages, in seconds: SOURCE_DATE_EPOCH or the last commit's."""
    command = ["git", "-C", str(ROOT), "log", "-1", "--format=%ct"]
    told = os.environ.get("SOURCE_DATE_EPOCH")
    return int(told or subprocess.run(command, capture_output=True, text=True, check=True).stdout)


if __name__ == "__main__":
    try:
        main()
    except (Failed, Unfit, CommandFailed) as error:
        sys.exit(f"dev: {error}")
    except subprocess.CalledProcessError as error:
        sys.exit(f"dev: {error.cmd[0]}: {(error.stderr or '').strip()}")
