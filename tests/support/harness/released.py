"""The files of earlier releases, taken from the repository's history."""

from pathlib import Path

from testkit.releases import MissingCommit, extract_commit
from tests.support.harness.external_tools import missing_tool, require_tool

RELEASES = {
    "0.1.0": "37fcd43",
    "0.2.0": "e062f1f1",
    "0.3.0": "79013b06",
    "0.4.0": "c797d4ab",
    "0.5.0": "bd948adc",
    "0.6.0": "33b455f4",
}


def extract_release(*paths: str, version: str = "0.1.0") -> Path:
    """Returns a directory with the release's `paths`. Calls `missing_tool` in a shallow clone.

    Tests share the directory and its cached bytecode, so they must not change it.
    """
    commit = RELEASES.get(version, version)  # A build without its own version is named by commit.
    require_tool("git")
    try:
        return extract_commit(commit, *paths)
    except MissingCommit as error:
        missing_tool(str(error))
