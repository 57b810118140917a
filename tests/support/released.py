"""The files of release 0.1.0, taken from the repository's history."""

import io
import subprocess
import tarfile
from pathlib import Path

from external_tools import missing_tool, require_tool

ROOT = Path(__file__).resolve().parents[2]
COMMIT = "37fcd43"


def extract_release(directory: Path, *paths: str) -> Path:
    """Writes the release's `paths` to `directory`. Calls `missing_tool` in a shallow clone."""
    # In a CI container, another user owns the checkout.
    git = [require_tool("git"), "-c", f"safe.directory={ROOT}", "-C", str(ROOT)]
    command = [*git, "archive", COMMIT, *paths]
    ended = subprocess.run(command, capture_output=True, check=False)
    if ended.returncode:
        missing_tool(f"the checkout lacks commit {COMMIT}; run `git fetch --unshallow`")
    with tarfile.open(fileobj=io.BytesIO(ended.stdout)) as archive:
        archive.extractall(directory, filter="data")
    return directory
