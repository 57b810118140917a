"""Stores the list of a release's public interfaces."""

import argparse

from devtools.interfaces import STORED, documented, list_interfaces
from devtools.interfaces.routes import candidate_paths
from testkit.releases import RELEASES, extract_commit


def main() -> None:
    """Write the list for the release on the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", choices=RELEASES)
    version = parser.parse_args().version
    release = extract_commit(RELEASES[version], "src", "docs")
    manual = "".join(page.read_text() for page in (release / "docs").rglob("*.md"))
    lines = list_interfaces(release / "src", candidate_paths(release / "src"))
    (STORED / f"{version}.txt").write_text("\n".join(documented(lines, manual)) + "\n")


if __name__ == "__main__":
    main()
