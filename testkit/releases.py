"""Extracts the files of earlier petcd releases from the repository's history."""

import fcntl
import io
import subprocess
import tarfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
CACHE = ROOT / ".cache" / "releases"
LAST_RELEASE = "0.7.0"
RELEASES = {LAST_RELEASE: "83b14a28"}
"""The commit of each release whose members and clients work with this checkout's."""


class MissingCommit(Exception):
    """The checkout lacks a commit, as a shallow clone does."""


def extract_commit(commit: str, *paths: str) -> Path:
    """Returns a directory with the `paths` of `commit`. Raises MissingCommit.

    Callers share the directory and its cached bytecode, so they must not change it.
    """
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
    git = ["git", "-c", f"safe.directory={ROOT}", "-C", str(ROOT)]
    ended = subprocess.run([*git, "archive", commit, path], capture_output=True, check=False)
    if ended.returncode:
        raise MissingCommit(f"the checkout lacks commit {commit}; run `git fetch --unshallow`")
    with tarfile.open(fileobj=io.BytesIO(ended.stdout)) as archive:
        archive.extractall(directory)
