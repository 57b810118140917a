"""Builds uncompressed .deb packages for tests, without compiling and without a network.

A package holds the petcd that this process imports: the checkout's sources, or the compiled wheel
when the tests run on it.
"""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import tempfile
from importlib.metadata import distribution
from pathlib import Path

import petcd
from package import deb, tree
from petcd.tools.compiling.wheel import description, pack

ROOT = Path(__file__).resolve().parents[1]
CACHE = ROOT / ".cache" / "packages"
DATE = 1_700_000_000


def current_deb() -> Path:
    """Returns the package of the imported petcd. It is cached until a source file changes."""
    modules = Path(petcd.__file__).parent
    digest = hashlib.sha256()
    for path in sorted([*modules.rglob("*"), *ROOT.glob("package/*")]):
        if path.is_file() and path.suffix != ".pyc":
            digest.update(path.name.encode() + path.read_bytes())
    directory = CACHE / f"current-{digest.hexdigest()[:16]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "current.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            for outdated in CACHE.glob("current-*"):
                shutil.rmtree(outdated)
            with tempfile.TemporaryDirectory(dir=CACHE) as name:
                work = Path(name)
                wheel = pack(modules.parent, description(distribution("petcd")), work)
                (work / "deb-file").mkdir()
                deb.build(tree.make(work / "tree", wheel), work / "deb-file", DATE, "none")
                (work / "deb-file").rename(directory)
    [package] = directory.glob("*.deb")
    return package
