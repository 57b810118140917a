"""The files of earlier releases, taken from the repository's history."""

from pathlib import Path

from testkit.releases import LAST_RELEASE, RELEASES, MissingCommit, extract_commit
from tests.support.harness.external_tools import missing_tool, require_tool


def extract_release(*paths: str, version: str = LAST_RELEASE) -> Path:
    """Returns a directory with the release's `paths`, as `commit_files` does."""
    return commit_files(RELEASES[version], *paths)


def commit_files(commit: str, *paths: str) -> Path:
    """Returns a directory with the commit's `paths`. Calls `missing_tool` in a shallow clone.

    Tests share the directory and its cached bytecode, so they must not change it.
    """
    require_tool("git")
    try:
        return extract_commit(commit, *paths)
    except MissingCommit as error:
        missing_tool(str(error))
