"""The files of earlier releases, taken from the repository's history."""

import fcntl
import io
import subprocess
import tarfile
from pathlib import Path

from external_tools import missing_tool, require_tool

ROOT = Path(__file__).resolve().parents[2]
CACHE = ROOT / ".cache" / "releases"
RELEASES = {"0.1.0": "37fcd43", "0.2.0": "e062f1f1", "0.3.0": "79013b06"}


def extract_release(*paths: str, version: str = "0.1.0") -> Path:
    """Returns a directory with the release's `paths`. Calls `missing_tool` in a shallow clone.

    Tests share the directory and its cached bytecode, so they must not change it.
    """
    commit = RELEASES.get(version, version)  # A build without its own version is named by commit.
    directory = CACHE / commit
    directory.mkdir(parents=True, exist_ok=True)
    with open(f"{directory}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for path in paths:
            if not (directory / path).exists():
                _extract(commit, path, directory / "partial")
                (directory / "partial" / path).rename(directory / path)
    return directory


def _extract(commit: str, path: str, directory: Path) -> None:
    # In a CI container, another user owns the checkout.
    git = [require_tool("git"), "-c", f"safe.directory={ROOT}", "-C", str(ROOT)]
    command = [*git, "archive", commit, path]
    ended = subprocess.run(command, capture_output=True, check=False)
    if ended.returncode:
        missing_tool(f"the checkout lacks commit {commit}; run `git fetch --unshallow`")
    with tarfile.open(fileobj=io.BytesIO(ended.stdout)) as archive:
        archive.extractall(directory, filter="data")
