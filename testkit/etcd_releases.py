"""Builds current etcd releases from their Go modules, as peers for tests and benchmarks.

Each directory in `tests/etcd_releases` holds a Go module that pins one release. The binaries are
cached per user, so all checkouts share them. The first build of a release takes a few minutes and
needs the Go module proxy.

`python -m testkit.etcd_releases [SERIES ...]` builds releases and prints their directories.
"""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

MODULES = Path(__file__).resolve().parents[1] / "tests" / "etcd_releases"
SERIES = ("3.5", "3.6", "3.7")
PACKAGES = {
    "etcd": "go.etcd.io/etcd/server/v3",
    "etcdctl": "go.etcd.io/etcd/etcdctl/v3",
    "etcdutl": "go.etcd.io/etcd/etcdutl/v3",
}
# etcd's releases are built with Go 1.26. Go 1.27's new JSON library words its errors differently.
GO_EXPERIMENT = "nojsonv2"
_failures: dict[str, str] = {}  # by series, so that each test does not repeat a failed build


class Unavailable(Exception):
    """A release is not cached and cannot be built on this machine. The message says why."""


def pinned_version(series: str) -> str:
    """Returns the release that the Go module of `series` pins, such as `3.7.4` for `3.7`."""
    text = (MODULES / series / "go.mod").read_text()
    match = re.search(rf"{re.escape(PACKAGES['etcd'])} v(\S+)", text)
    assert match is not None, f"the go.mod of {series} does not require etcd's server"
    return match[1]


def serves_v2(version: str) -> bool:
    """Returns whether an etcd version such as `3.5.1` has the v2 API, which 3.6 removed."""
    return [int(part) for part in version.split(".")[:2]] < [3, 6]


def cache_directory(series: str) -> Path:
    """Returns where the binaries of `series` are cached. The name changes with its `go.mod`."""
    inputs = (MODULES / series / "go.mod").read_text() + GO_EXPERIMENT
    digest = hashlib.sha256(inputs.encode()).hexdigest()[:8]
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / "petcd" / f"etcd-{pinned_version(series)}-{digest}"


def build(series: str) -> Path:
    """Returns a directory with `etcd`, `etcdctl` and `etcdutl` of `series`, built if necessary.

    Concurrent callers wait for one build. Raises Unavailable if Go is missing or the build fails.
    """
    directory = cache_directory(series)
    if directory.exists():
        return directory
    if series in _failures:
        raise Unavailable(_failures[series])
    if shutil.which("go") is None:
        raise Unavailable(f"Go is not installed, and etcd {series} is built from source")
    directory.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{directory}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            partial = Path(f"{directory}.partial")
            for name, package in PACKAGES.items():
                go_build(series, package, partial / name)
            partial.rename(directory)
    return directory


def go_build(series: str, package: str, binary: Path) -> None:
    command = ["go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", str(binary), package]
    env = {**os.environ, "GOEXPERIMENT": GO_EXPERIMENT}
    done = subprocess.run(
        command, cwd=MODULES / series, env=env, capture_output=True, text=True, check=False
    )
    if done.returncode:
        reason = done.stderr.strip().rpartition("\n")[2][:300]
        _failures[series] = f"Go cannot build etcd {pinned_version(series)}: {reason}"
        raise Unavailable(_failures[series])


def main(arguments: list[str]) -> int:
    for series in arguments or SERIES:
        if series not in SERIES:
            print(f"unknown etcd series {series!r}; use {', '.join(SERIES)}", file=sys.stderr)
            return 2
        try:
            print(build(series), flush=True)
        except Unavailable as error:
            print(error, file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
