"""The files of earlier releases, taken from the repository's history."""

import io
import subprocess
import tarfile
from pathlib import Path

from external_tools import missing_tool, require_tool

ROOT = Path(__file__).resolve().parents[2]
RELEASES = {"0.1.0": "37fcd43", "0.2.0": "e062f1f1", "0.3.0": "79013b06"}


def extract_release(directory: Path, *paths: str, version: str = "0.1.0") -> Path:
    """Writes the release's `paths` to `directory`. Calls `missing_tool` in a shallow clone."""
    # In a CI container, another user owns the checkout.
    git = [require_tool("git"), "-c", f"safe.directory={ROOT}", "-C", str(ROOT)]
    commit = RELEASES.get(version, version)  # A build without its own version is named by commit.
    command = [*git, "archive", commit, *paths]
    ended = subprocess.run(command, capture_output=True, check=False)
    if ended.returncode:
        missing_tool(f"the checkout lacks commit {commit}; run `git fetch --unshallow`")
    with tarfile.open(fileobj=io.BytesIO(ended.stdout)) as archive:
        archive.extractall(directory, filter="data")
    return directory
