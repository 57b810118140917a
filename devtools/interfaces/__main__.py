"""Stores the list of a release's public interfaces."""

import argparse
import subprocess
import tempfile
from pathlib import Path

from devtools.interfaces import ROOT, STORED, list_interfaces
from devtools.interfaces.routes import candidate_paths


def main() -> None:
    """Write the list for the commit on the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the commit of the release")
    commit = parser.parse_args().commit
    archive = subprocess.check_output(["git", "archive", commit, "src"], cwd=ROOT)
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["tar", "x", "-C", directory], input=archive, check=True)
        source = Path(directory, "src")
        lines = list_interfaces(source, candidate_paths(source))
    (STORED / f"{commit}.txt").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
