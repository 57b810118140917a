"""A program with the npm package `etcd3` does not notice that members are restarted in turn.

The package is installed in `.cache/clients/node` on first use. The script beside the Python ones in
`clients/` says what it noticed.
"""

import asyncio
import contextlib
import fcntl
import json
import os
import subprocess
from pathlib import Path

import pytest

from testkit.clusters import Cluster, fresh_members
from testkit.servers import ROOT
from tests.support.harness.external_tools import missing_tool, require_tool

SCRIPT = Path(__file__).parent / "clients" / "node_etcd3_script.js"
PACKAGE = "etcd3@1.1.2"
PUBLISHED_BEFORE = "2027-01-01"  # fixes the versions of the package's dependencies
INSTALL_TIMEOUT_S = 180
NODE_MAJOR_MIN = 26
SCRIPT_TIMEOUT_S = 30


def modules() -> Path:
    """Installs the client if necessary, and returns its `node_modules` directory."""
    version = subprocess.check_output([require_tool("node"), "--version"], text=True).strip()
    if int(version[1:].partition(".")[0]) < NODE_MAJOR_MIN:
        missing_tool(f"Node.js {NODE_MAJOR_MIN} is not installed, only {version}")
    require_tool("npm")
    folder = ROOT / ".cache" / "clients" / "node"
    folder.mkdir(parents=True, exist_ok=True)
    stamp = folder / "installed"
    with open(folder / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != PACKAGE:
            quiet = ("--no-audit", "--no-fund", "--ignore-scripts", "--prefix", str(folder))
            ended = subprocess.run(
                ["npm", "install", *quiet, f"--before={PUBLISHED_BEFORE}", PACKAGE],
                capture_output=True,
                text=True,
                timeout=INSTALL_TIMEOUT_S,
                check=False,
            )
            if ended.returncode != 0:
                missing_tool(f"{PACKAGE} cannot be installed: {ended.stderr.strip()[:300]}")
            stamp.write_text(PACKAGE)
    return folder / "node_modules"


@pytest.mark.timeout(300)
def test_node_clients_do_not_notice_restarts() -> None:
    """Two of three: this client stays away from a member for five seconds after it failed."""
    env = {**os.environ, "NODE_PATH": str(modules())}
    cluster = Cluster(fresh_members(["petcd"] * 3))
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.close)
        asyncio.run(cluster.start())
        endpoints = ",".join(f"127.0.0.1:{member.port}" for member in cluster.members)
        script = subprocess.Popen(
            ["node", str(SCRIPT), endpoints],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=env,
            text=True,
        )
        stack.callback(script.kill)
        assert script.stdout is not None and script.stdout.readline() == "ready\n"
        leader, follower = asyncio.run(cluster.leader()), asyncio.run(cluster.follower())
        for member in (leader, follower):
            member.stop()
            asyncio.run(member.start())
        seen = json.loads(script.communicate(timeout=SCRIPT_TIMEOUT_S)[0])
    revisions, puts = seen.pop("revisions"), seen.pop("puts")
    assert seen == {"failed": [], "lost": [], "deleted": 0}
    assert len(revisions) >= puts > 10
    assert revisions == list(range(revisions[0], revisions[-1] + 1))
