"""Keeps the results of slow build steps in `.cache/packages`, one of each kind."""

import fcntl
import hashlib
import shutil
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from devtools.environment import CACHE

DIRECTORY = CACHE / "packages"


def cached(kind: str, inputs: Iterable[bytes], build: Callable[[Path, Path], None]) -> Path:
    """Returns the directory `into` that `build(work, into)` has filled for these inputs.

    `work` is a temporary directory. Concurrent callers wait for one build.
    """
    directory = DIRECTORY / f"{kind}-{hashlib.sha256(b''.join(inputs)).hexdigest()[:16]}"
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    with open(DIRECTORY / f"{kind}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            for outdated in DIRECTORY.glob(f"{kind}-*"):
                shutil.rmtree(outdated)
            with tempfile.TemporaryDirectory(dir=DIRECTORY) as work:
                into = Path(work, "result")
                into.mkdir()
                build(Path(work), into)
                into.rename(directory)
    return directory
