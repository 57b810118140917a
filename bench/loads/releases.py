"""Compiled copies of earlier petcd releases, built from the repository's history."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from testkit.releases import RELEASES
from testkit.servers import ROOT, ServerFailed


def release_command(version: str) -> list[str]:
    """Return the `etcd` command of a release, after compiling it once. Raises ServerFailed."""
    copy = ROOT / ".cache" / "releases" / f"{version}-{sys.implementation.cache_tag}"
    if not copy.exists():
        print(f"bench: compiling petcd {version} (a few minutes)", file=sys.stderr)
        copy.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=copy.parent) as scratch:
            _compile(RELEASES[version], Path(scratch)).rename(copy)
    return ["env", f"PYTHONPATH={copy}", sys.executable, "-m", "petcd.cli.etcd"]


def _compile(commit: str, scratch: Path) -> Path:
    env = {**os.environ, "PYTHONPATH": str(scratch / "src")}
    for command in (
        ["git", "-C", str(ROOT), "archive", "--output", str(scratch / "src.tar"), commit, "src"],
        ["tar", "-xf", "src.tar"],
        [sys.executable, "-m", "petcd.cli.petcd", "compile", "--into", str(scratch / "compiled")],
    ):
        done = subprocess.run(command, cwd=scratch, env=env, capture_output=True, check=False)
        if done.returncode:
            reason = done.stderr.decode(errors="replace").strip()[-300:]
            raise ServerFailed(f"cannot build commit {commit} (--release none skips it): {reason}")
    return scratch / "compiled"
