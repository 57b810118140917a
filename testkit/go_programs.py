"""Builds the Go programs that drive a server through etcd's Go client."""

import fcntl
import shutil
import subprocess
from pathlib import Path

from testkit.servers import ROOT


class GoUnavailable(Exception):
    """A Go program cannot be built; the message says why."""


def build_go_program(source: Path) -> Path:
    """Build the Go module in `source`, and return the program's path. Raises GoUnavailable."""
    if shutil.which("go") is None:
        raise GoUnavailable("Go is not installed")
    binary = ROOT / ".cache" / "clients" / source.name
    binary.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{binary}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        command = ["go", "build", "-buildvcs=false", "-o", str(binary)]
        built = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
    if built.returncode:
        raise GoUnavailable(f"go build failed in {source}: {built.stderr.strip()[-500:]}")
    return binary
